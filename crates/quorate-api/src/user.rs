//! The `EtcdUser` resource and `spec.auth`: authentication and key permissions.

use std::collections::BTreeMap;

use kube::{CustomResource, KubeSchema};
use quorate_plan::{
    auth::{AccessLevel, Permission},
    status::Condition,
};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::{common_metadata, rules, scalars, user_rules};

/// Configuration of etcd authentication.
#[derive(KubeSchema, Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Auth {
    /// Turns etcd authentication on or off. Enabled: a client authenticates with a certificate or a
    /// password, and has the permissions of its user. Disabled: every client has
    /// full access. If unset, a new cluster has authentication off and an existing cluster keeps its current
    /// setting. New users get no credentials while it is unset and authentication is off.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = rules::WORD_LENGTH))]
    #[x_kube(validation = rules::one_of(&user_rules::MODES))]
    pub mode: Option<String>,
    /// Other namespaces whose EtcdUsers may refer to this cluster. Anyone who can create an EtcdUser in one
    /// of these namespaces can gain access to all keys.
    #[serde(default, deserialize_with = "scalars::null_is_default", skip_serializing_if = "Vec::is_empty")]
    #[schemars(extend("nullable" = true))]
    pub allowed_namespaces: Vec<String>,
}

impl Auth {
    /// Returns whether `mode` enables authentication, or `None` if it is unset.
    pub fn is_enabled(&self) -> Option<bool> {
        self.mode.as_deref().map(|mode| mode == "Enabled")
    }
}

/// The desired state of the user.
#[derive(CustomResource, KubeSchema, Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[kube(
    group = "quorate.dev",
    version = "v1alpha1",
    kind = "EtcdUser",
    plural = "etcdusers",
    category = "quorate",
    namespaced,
    status = "EtcdUserStatus",
    derive = "PartialEq",
    doc = "EtcdUser describes a user of an etcd cluster and its permissions. The Secret <name>-etcd holds \
           the user's credentials and the cluster's endpoints.",
    printcolumn(name = "Cluster", type_ = "string", json_path = ".spec.cluster"),
    printcolumn(name = "Ready", type_ = "string", json_path = r#".status.conditions[?(@.type=="Ready")].status"#),
    printcolumn(name = "Status", type_ = "string", json_path = r#".status.conditions[?(@.type=="Ready")].reason"#),
    printcolumn(name = "Expires", type_ = "string", json_path = ".status.expires", priority = 1),
    printcolumn(name = "Age", type_ = "date", json_path = ".metadata.creationTimestamp"),
    validation = user_rules::name_format(),
    validation = user_rules::name_not_reserved()
)]
#[x_kube(validation = user_rules::cluster_immutable())]
#[serde(rename_all = "camelCase")]
pub struct EtcdUserSpec {
    /// Name of the EtcdCluster to create the user in. Immutable.
    #[schemars(length(max = rules::NAME_LENGTH))]
    #[x_kube(validation = rules::object_name())]
    pub cluster: String,
    /// Namespace of the EtcdCluster. Defaults to the namespace of the EtcdUser. A cluster in another
    /// namespace must list the user's namespace in spec.auth.allowedNamespaces, and the user's name in etcd
    /// is then <namespace>/<name>. Immutable.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = rules::NAME_LENGTH))]
    pub cluster_namespace: Option<String>,
    /// Permissions of the user: 1 to 32 key prefixes or key ranges. No prefix may begin with another prefix
    /// in the list.
    #[schemars(length(min = 1, max = user_rules::ENTRIES))]
    #[x_kube(validation = user_rules::no_overlap())]
    pub access: Vec<Access>,
    /// Makes the user log in with a password even if the cluster has client TLS. Clients of etcd's JSON gateway,
    /// such as Patroni and APISIX, need this. Use {} for a generated password. The user's certificate then has no
    /// common name, and grants no access without the password.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub password: Option<UserPassword>,
    /// Name, keys and metadata of the Secret with the user's credentials.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub secret: Option<UserSecret>,
}

/// The source of a user's password. The password is generated unless secretName or file is set.
#[derive(KubeSchema, Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[x_kube(validation = user_rules::key_needs_secret(), validation = user_rules::no_password_file())]
#[serde(rename_all = "camelCase")]
pub struct UserPassword {
    /// Absolute path of a file that holds the password, on the machine that runs `quorate up`. Not supported on
    /// Kubernetes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub file: Option<String>,
    /// Name of a Secret in the user's namespace that holds the password. Kubernetes only.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = rules::NAME_LENGTH))]
    #[x_kube(validation = rules::object_name())]
    pub secret_name: Option<String>,
    /// Key of the password in that Secret. Defaults to password.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = rules::NAME_LENGTH), regex(pattern = user_rules::KEY_PATTERN))]
    pub key: Option<String>,
}

/// The form of the Secret with a user's credentials.
#[derive(KubeSchema, Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct UserSecret {
    /// Name of the Secret. Defaults to <name>-etcd. If you change the name, the previous Secret is no longer
    /// renewed, and is deleted with the EtcdUser. Kubernetes only.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = rules::NAME_LENGTH))]
    #[x_kube(validation = rules::object_name())]
    pub name: Option<String>,
    /// Other names for the keys ca.crt, tls.crt, tls.key, endpoints, hosts, username and password, such as
    /// {tls.crt: etcd-client.crt}. In local mode and on hosts, these are the names of the files.
    #[serde(
        default,
        deserialize_with = "scalars::null_is_default",
        skip_serializing_if = "BTreeMap::is_empty"
    )]
    #[schemars(extend("nullable" = true, "maxProperties" = user_rules::FILES.len()), transform = user_rules::bound_key_names)]
    #[x_kube(validation = user_rules::known_keys(), validation = user_rules::distinct_keys())]
    pub keys: BTreeMap<String, String>,
    /// Labels to add to the Secret. They take precedence over the cluster's spec.commonMetadata. Kubernetes only.
    #[serde(
        default,
        deserialize_with = "scalars::null_is_default",
        skip_serializing_if = "BTreeMap::is_empty"
    )]
    #[schemars(transform = common_metadata::bound_entries)]
    #[x_kube(
        validation = common_metadata::key_format(),
        validation = common_metadata::no_own_key(),
        validation = common_metadata::value_format()
    )]
    pub labels: BTreeMap<String, String>,
    /// Annotations to add to the Secret, for example for a tool that copies it to other namespaces. They take
    /// precedence over the cluster's spec.commonMetadata. Kubernetes only.
    #[serde(
        default,
        deserialize_with = "scalars::null_is_default",
        skip_serializing_if = "BTreeMap::is_empty"
    )]
    #[schemars(transform = common_metadata::bound_entries)]
    #[x_kube(validation = common_metadata::key_format(), validation = common_metadata::no_own_key())]
    pub annotations: BTreeMap<String, String>,
}

/// A permission on a key prefix or a key range. Set either prefix, or both from and to.
#[derive(KubeSchema, Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[x_kube(validation = user_rules::prefix_or_range(), validation = user_rules::range_ascends())]
pub struct Access {
    /// Grants access to all keys that begin with this prefix. An empty string matches every key. At most 256
    /// characters. Cannot be combined with from and to.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = user_rules::KEY_LENGTH))]
    pub prefix: Option<String>,
    /// Start of a key range (inclusive). At most 256 characters. Requires to.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = user_rules::KEY_LENGTH))]
    pub from: Option<String>,
    /// End of the key range (exclusive). At most 256 characters. Must sort after from.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = user_rules::KEY_LENGTH))]
    pub to: Option<String>,
    /// Type of access: Read, Write or ReadWrite.
    pub may: AccessLevel,
}

/// The observed state of the user.
#[derive(KubeSchema, Debug, Clone, Default, PartialEq, Eq, Deserialize)]
#[schemars(transform = add_observed_generation)]
pub struct EtcdUserStatus {
    /// Expiry time of the user's certificate. The certificate is renewed after two thirds of its lifetime.
    #[serde(default)]
    pub expires: Option<String>,
    /// Conditions of the user. The only type is Ready.
    #[serde(default)]
    pub conditions: Vec<Condition>,
}

/// Repeats the generation of the Ready condition as `observedGeneration`, where kstatus looks for it.
impl Serialize for EtcdUserStatus {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let Self { expires, conditions } = self;
        let generation = conditions.first().and_then(|ready| ready.observed_generation);
        json!({ "observedGeneration": generation, "expires": expires, "conditions": conditions })
            .serialize(serializer)
    }
}

fn add_observed_generation(schema: &mut schemars::Schema) {
    if let Some(Value::Object(properties)) = schema.get_mut("properties") {
        let description = "Generation of the resource that this status describes.";
        let property =
            json!({ "description": description, "type": "integer", "format": "int64", "nullable": true });
        properties.insert("observedGeneration".into(), property);
    }
}

impl Access {
    /// Converts the entry to an etcd permission.
    fn permission(&self) -> Permission {
        let from = range_bound(self.prefix.as_deref().or(self.from.as_deref()));
        let mut to = range_bound(self.prefix.as_deref().or(self.to.as_deref()));

        let has_prefix = self.prefix.as_ref().is_some_and(|prefix| !prefix.is_empty());
        if has_prefix && let Some(last) = to.last_mut() {
            // This cannot overflow, because UTF-8 never contains the byte 255.
            *last += 1;
        }

        Permission { from, to, may: self.may }
    }
}

/// In etcd, a single zero byte is the smallest key. As a range end, it means that the range is unbounded.
fn range_bound(key: Option<&str>) -> Vec<u8> {
    match key {
        None | Some("") => vec![0],
        Some(key) => key.into(),
    }
}

/// Converts a user's access entries to etcd permissions. etcd stores one permission per range, so entries
/// that cover the same range are merged.
pub fn permissions(access: &[Access]) -> Vec<Permission> {
    let mut all = Vec::<Permission>::with_capacity(access.len());
    for new in access.iter().map(Access::permission) {
        match all.iter_mut().find(|existing| existing.has_range_of(&new)) {
            Some(existing) if existing.may != new.may => existing.may = AccessLevel::ReadWrite,
            Some(_) => {}
            None => all.push(new),
        }
    }
    all
}
