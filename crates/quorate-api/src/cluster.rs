//! `EtcdCluster`: what a person asks for.

use kube::{CustomResource, KubeSchema};
use serde::{Deserialize, Serialize};

use super::{
    backup::{BackupPolicy, BackupSource},
    join::{self, JoinSpec},
    maintenance::MaintenanceSpec,
    option_rules,
    options::EtcdSpec,
    rules, scalars,
    storage::Storage,
    template::Template,
    tls::Tls,
    user::Auth,
};

/// What the cluster shall be.
#[derive(CustomResource, KubeSchema, Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[kube(
    group = "quorate.dev",
    version = "v1alpha1",
    kind = "EtcdCluster",
    plural = "etcdclusters",
    shortname = "etcd",
    category = "quorate",
    namespaced,
    status = "quorate_plan::status::ClusterStatus",
    derive = "PartialEq",
    doc = "An etcd cluster: what it shall be, and what it is.",
    scale(
        spec_replicas_path = ".spec.size",
        status_replicas_path = ".status.size",
        label_selector_path = ".status.selector"
    ),
    printcolumn(
        name = "Ready",
        type_ = "string",
        json_path = ".status.ready",
        description = "How many members serve, of how many that are wanted."
    ),
    printcolumn(
        name = "Size",
        type_ = "integer",
        json_path = ".spec.size",
        priority = 1,
        description = "How many members are wanted."
    ),
    printcolumn(
        name = "Version",
        type_ = "string",
        json_path = ".status.version",
        description = "The lowest version of etcd among the members."
    ),
    printcolumn(
        name = "Leader",
        type_ = "string",
        json_path = ".status.leader",
        description = "The member that leads."
    ),
    printcolumn(
        name = "Status",
        type_ = "string",
        json_path = r#".status.conditions[?(@.type=="Ready")].reason"#,
        description = "Why the cluster is ready, or why not."
    ),
    printcolumn(
        name = "DB",
        type_ = "string",
        json_path = ".status.db",
        description = "The size of the largest database among the members."
    ),
    printcolumn(name = "Age", type_ = "date", json_path = ".metadata.creationTimestamp"),
    validation = rules::name_shape(),
    validation = rules::name_length(),
    validation = rules::name_stays(),
    validation = rules::claim_does_not_shrink()
)]
#[x_kube(
    validation = rules::token_stays(),
    validation = rules::sleep_keeps_data(),
    validation = option_rules::options_of_version(),
    validation = rules::storage_is_not_added_or_removed(),
    validation = rules::tls_goes_through_plain_text("peer"),
    validation = rules::tls_goes_through_plain_text("client")
)]
#[serde(rename_all = "camelCase")]
pub struct EtcdClusterSpec {
    /// How many members: 3, 5, 7 or 9. Each further pair lets the cluster survive the loss of one more member, and makes
    /// every write wait for one more disk. `kubectl scale` changes it.
    #[serde(deserialize_with = "scalars::Scalar::read")]
    #[x_kube(
        validation = rules::size_not_too_small(),
        validation = rules::size_not_too_large(),
        validation = rules::size_odd()
    )]
    pub size: i64,

    /// The version of etcd, without a leading v: a release of 3.5 (from 3.5.11 on), 3.6 or 3.7. A change reaches the members
    /// one by one. It goes one minor version at a time, up or down, between 3.5 and 3.6 from 3.5.32 on, between 3.6 and 3.7
    /// from 3.6.11 on. When absent, a new cluster gets the one that Quorate chooses, and a cluster that is there keeps its
    /// own.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = rules::VERSION_LENGTH))]
    #[x_kube(
        validation = rules::version_known(),
        validation = rules::version_works(),
        validation = rules::version_skips_no_minor(),
        validation = rules::version_floor_3_6(),
        validation = rules::version_floor_3_7()
    )]
    pub version: Option<String>,

    /// Where the members keep their data: claims of persistent volumes, or emptyDir volumes. It cannot be added, removed
    /// or exchanged for the other kind later. When absent, the platform chooses.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub storage: Option<Storage>,

    /// The image of etcd; quay.io/coreos/etcd:v<version> when absent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = rules::IMAGE_LENGTH))]
    #[x_kube(validation = rules::image())]
    pub image: Option<String>,

    /// When the image is pulled: Always, IfNotPresent or Never, as in a Pod.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = rules::WORD_LENGTH))]
    #[x_kube(validation = rules::one_of(&rules::PULL_POLICIES))]
    pub image_pull_policy: Option<String>,

    /// What the members' Pods have beside the operator's own: metadata and spec of a Pod, merged strategically.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Option<Template>")]
    pub pod_template: Option<serde_json::Value>,

    /// What the Services have beside the operator's own.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub services: Option<Services>,

    /// Whether the volumes are deleted with the cluster: Retain (when absent) or Delete.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = rules::WORD_LENGTH))]
    #[x_kube(validation = rules::one_of(&rules::DELETION_POLICIES))]
    pub deletion_policy: Option<String>,

    /// Options of etcd. An absent option leaves etcd's own default.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub etcd: Option<EtcdSpec>,

    /// Whether members and clients talk under TLS.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tls: Option<Tls>,

    /// Whether clients have to be users of etcd.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub auth: Option<Auth>,

    /// What is done for the database without a person; everything when absent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub maintenance: Option<MaintenanceSpec>,

    /// Backups that are taken regularly.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub backup: Option<BackupPolicy>,

    /// How the cluster comes into being. It has no effect once the cluster formed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub bootstrap: Option<Bootstrap>,

    /// Whether the operator only looks and reports, and touches nothing.
    #[serde(default, deserialize_with = "scalars::flag", skip_serializing_if = "std::ops::Not::not")]
    #[schemars(extend("nullable" = true))]
    pub paused: bool,

    /// Whether all members are stopped. They keep their data, names and certificates.
    #[serde(default, deserialize_with = "scalars::flag", skip_serializing_if = "std::ops::Not::not")]
    #[schemars(extend("nullable" = true))]
    pub asleep: bool,
}

/// How the cluster comes into being.
#[derive(KubeSchema, Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[x_kube(validation = join::one_way())]
#[serde(rename_all = "camelCase")]
pub struct Bootstrap {
    /// The text before the UID in etcd's --initial-cluster-token, which keeps members of different clusters apart; the
    /// name of the cluster when absent. Letters, digits, dots, underscores and dashes, at most 64. It cannot be changed,
    /// added or removed later.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = rules::TOKEN_LENGTH))]
    #[x_kube(validation = rules::token_shape())]
    pub token: Option<String>,
    /// Whether the volumes that a deleted cluster of this name left are taken up: the cluster comes back with their data. On hosts:
    /// whether an etcd that was started there by hand is taken in.
    #[serde(default, deserialize_with = "scalars::flag", skip_serializing_if = "std::ops::Not::not")]
    #[schemars(extend("nullable" = true))]
    pub adopt: bool,
    /// The backup that the cluster begins with. Its first member gets the data, and the others join it. Users, passwords and
    /// leases come with the data, and revisions go on a billion later. On one machine `quorate restore` does it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub from: Option<BackupSource>,
    /// An etcd that runs elsewhere, and becomes this cluster without stopping. Its members stay until `quorate join finish`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub join: Option<Box<JoinSpec>>,
}

/// What the Services have beside the operator's own.
#[derive(KubeSchema, Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Services {
    /// The Service for clients: metadata (labels, annotations) and spec, merged strategically.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Option<Template>")]
    pub client: Option<serde_json::Value>,
}

impl EtcdClusterSpec {
    /// A spec with a size and otherwise defaults.
    pub fn new(size: i64) -> Self {
        Self {
            size,
            version: None,
            storage: None,
            image: None,
            image_pull_policy: None,
            pod_template: None,
            services: None,
            deletion_policy: None,
            etcd: None,
            tls: None,
            auth: None,
            maintenance: None,
            backup: None,
            bootstrap: None,
            paused: false,
            asleep: false,
        }
    }

    /// The etcd that is joined, if any.
    pub fn join(&self) -> Option<&JoinSpec> {
        self.bootstrap.as_ref()?.join.as_deref()
    }

    /// The token, if the spec has one.
    pub fn token(&self) -> Option<&str> {
        self.bootstrap.as_ref().and_then(|bootstrap| bootstrap.token.as_deref())
    }
}
