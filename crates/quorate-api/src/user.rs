//! `EtcdUser` and `spec.auth`: who may do what with which keys.

use kube::{CustomResource, KubeSchema};
use quorate_plan::{
    auth::{May, Permission},
    status::Condition,
};
use serde::{Deserialize, Serialize};

use super::{rules, scalars, user_rules};

/// etcd's authentication.
#[derive(KubeSchema, Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Auth {
    /// Enabled: a client may do what its user may, known by a certificate or, in plain text, a password. Disabled: every client
    /// may do everything. When absent it stays as it is, and is off in a new cluster.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = rules::WORD_LENGTH))]
    #[x_kube(validation = rules::one_of(&user_rules::MODES))]
    pub mode: Option<String>,
    /// Other namespaces whose EtcdUsers this cluster takes. Whoever may make one there can get at all keys.
    #[serde(default, deserialize_with = "scalars::null_is_default", skip_serializing_if = "Vec::is_empty")]
    #[schemars(extend("nullable" = true))]
    pub allowed_namespaces: Vec<String>,
}

/// What the user shall be.
#[derive(CustomResource, KubeSchema, Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[kube(
    group = "quorate.dev",
    version = "v1alpha1",
    kind = "EtcdUser",
    plural = "etcdusers",
    category = "quorate",
    namespaced,
    status = "EtcdUserStatus",
    derive = "PartialEq",
    doc = "A user of an etcd cluster. All that its clients need is in the Secret <name>-etcd.",
    printcolumn(name = "Cluster", type_ = "string", json_path = ".spec.cluster"),
    printcolumn(name = "Ready", type_ = "string", json_path = r#".status.conditions[?(@.type=="Ready")].status"#),
    printcolumn(name = "Status", type_ = "string", json_path = r#".status.conditions[?(@.type=="Ready")].reason"#),
    printcolumn(name = "Expires", type_ = "string", json_path = ".status.expires", priority = 1),
    printcolumn(name = "Age", type_ = "date", json_path = ".metadata.creationTimestamp"),
    validation = user_rules::name_shape(),
    validation = user_rules::name_is_free()
)]
#[x_kube(validation = user_rules::cluster_stays())]
#[serde(rename_all = "camelCase")]
pub struct EtcdUserSpec {
    /// The EtcdCluster.
    #[schemars(length(max = rules::NAME_LENGTH))]
    #[x_kube(validation = rules::object_name())]
    pub cluster: String,
    /// Its namespace, where that is another one. Its spec.auth.allowedNamespaces has to name this one then, and etcd knows the user
    /// as <namespace>/<name>.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = rules::NAME_LENGTH))]
    pub cluster_namespace: Option<String>,
    /// The keys that the user may use: 1 to 32 prefixes or ranges.
    #[schemars(length(min = 1, max = user_rules::ENTRIES))]
    #[x_kube(validation = user_rules::no_overlap())]
    pub access: Vec<Access>,
}

/// Keys, and what may be done with them.
#[derive(KubeSchema, Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[x_kube(validation = user_rules::prefix_or_range(), validation = user_rules::range_ascends())]
pub struct Access {
    /// All keys that begin with this; all keys if it is empty.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = user_rules::KEY_LENGTH))]
    pub prefix: Option<String>,
    /// The first key of a range.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = user_rules::KEY_LENGTH))]
    pub from: Option<String>,
    /// The first key after it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = user_rules::KEY_LENGTH))]
    pub to: Option<String>,
    /// Read, Write or ReadWrite.
    pub may: May,
}

/// What became of a user.
#[derive(KubeSchema, Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct EtcdUserStatus {
    /// When its certificate ends. It is renewed after two thirds of its time.
    #[serde(default)]
    pub expires: Option<String>,
    /// Ready.
    #[serde(default)]
    pub conditions: Vec<Condition>,
}

impl Access {
    /// The same as etcd has it.
    fn permission(&self) -> Permission {
        // For etcd the least key is a single zero, and as an end that means none.
        let key = |text: Option<&String>| {
            text.filter(|text| !text.is_empty()).map_or(vec![0], |text| text.clone().into())
        };
        let from = key(self.prefix.as_ref().or(self.from.as_ref()));
        let mut to = key(self.prefix.as_ref().or(self.to.as_ref()));
        if let Some(last) =
            to.last_mut().filter(|_| self.prefix.as_ref().is_some_and(|prefix| !prefix.is_empty()))
        {
            // UTF-8 has no byte 255.
            *last += 1;
        }
        Permission { from, to, may: self.may }
    }
}

/// The same for all entries of a user. etcd keeps one permission for a range, so a prefix and a range that mean the same are joined.
pub fn permissions(access: &[Access]) -> Vec<Permission> {
    let mut all = Vec::<Permission>::with_capacity(access.len());
    for new in access.iter().map(Access::permission) {
        match all.iter_mut().find(|one| one.has_range_of(&new)) {
            Some(one) if one.may != new.may => one.may = May::ReadWrite,
            Some(_) => {}
            None => all.push(new),
        }
    }
    all
}
