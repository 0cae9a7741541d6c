//! The `EtcdCluster` resource.

use kube::{CustomResource, KubeSchema};
use serde::{Deserialize, Serialize};

use super::{
    backup::{BackupPolicy, BackupSource},
    common_metadata::CommonMetadata,
    join::{self, JoinSpec},
    maintenance::MaintenanceSpec,
    option_rules,
    options::EtcdSpec,
    rules, scalars,
    storage::{DEFAULT_VOLUME_SIZE, Storage},
    template::Template,
    tls::Tls,
    user::Auth,
    user_rules,
};

/// The desired state of the cluster.
#[derive(CustomResource, KubeSchema, Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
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
    doc = "EtcdCluster describes an etcd cluster that Quorate manages.",
    scale(
        spec_replicas_path = ".spec.size",
        status_replicas_path = ".status.size",
        label_selector_path = ".status.selector"
    ),
    printcolumn(
        name = "Ready",
        type_ = "string",
        json_path = ".status.ready",
        description = "The number of members that are serving, out of the desired number."
    ),
    printcolumn(
        name = "Size",
        type_ = "integer",
        json_path = ".spec.size",
        priority = 1,
        description = "The desired number of members."
    ),
    printcolumn(
        name = "Version",
        type_ = "string",
        json_path = ".status.version",
        description = "The lowest etcd version among the members."
    ),
    printcolumn(
        name = "Leader",
        type_ = "string",
        json_path = ".status.leader",
        description = "The member that is the leader."
    ),
    printcolumn(
        name = "Status",
        type_ = "string",
        json_path = r#".status.conditions[?(@.type=="Ready")].reason"#,
        description = "The reason of the Ready condition."
    ),
    printcolumn(
        name = "DB",
        type_ = "string",
        json_path = ".status.db",
        description = "The size of the largest database among the members."
    ),
    printcolumn(
        name = "Backup",
        type_ = "string",
        json_path = r#".status.conditions[?(@.type=="BackedUp")].reason"#,
        description = "The reason of the BackedUp condition."
    ),
    printcolumn(
        name = "Last Backup",
        type_ = "date",
        json_path = ".status.backup.time",
        priority = 1,
        description = "The age of the newest verified backup."
    ),
    printcolumn(name = "Age", type_ = "date", json_path = ".metadata.creationTimestamp"),
    validation = rules::name_format(),
    validation = rules::name_length(),
    validation = rules::name_immutable(),
    validation = rules::pvc_does_not_shrink(DEFAULT_VOLUME_SIZE)
)]
#[x_kube(
    validation = rules::token_immutable(),
    validation = rules::asleep_needs_persistent_storage(),
    validation = user_rules::server_only_needs_auth(),
    validation = option_rules::options_of_version(),
    validation = rules::storage_kind_immutable(),
    validation = rules::tls_mode_transition("peer"),
    validation = rules::tls_mode_transition("client")
)]
#[serde(rename_all = "camelCase")]
pub struct EtcdClusterSpec {
    /// Number of members: 3, 5, 7 or 9. Every two additional members let the cluster tolerate one more
    /// failure, and make each write wait for one more disk. Members are added or removed one at a time. You
    /// can change this field with `kubectl scale`.
    #[serde(deserialize_with = "scalars::Scalar::read")]
    #[x_kube(
        validation = rules::size_not_too_small(),
        validation = rules::size_not_too_large(),
        validation = rules::size_odd()
    )]
    pub size: i64,

    /// etcd version, without a leading "v": a release of 3.5 (3.5.11 or later), 3.6 or 3.7. If unset, a new
    /// cluster gets Quorate's default version and an existing cluster keeps its version. Changing this field
    /// starts a rolling update. You can upgrade or downgrade by one minor version at a time. Moving between
    /// 3.5 and 3.6 requires 3.5.32 or later, and moving between 3.6 and 3.7 requires 3.6.11 or later.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = rules::VERSION_LENGTH))]
    #[x_kube(
        validation = rules::version_supported(),
        validation = rules::version_has_readyz(),
        validation = rules::version_skips_no_minor(),
        validation = rules::version_floor_3_6(),
        validation = rules::version_floor_3_7()
    )]
    pub version: Option<String>,

    /// Storage for the members' data: a PVC for each member, or emptyDir volumes. After the cluster is
    /// created, you cannot switch between the two kinds. If unset, each member gets a 10Gi PVC of the default
    /// StorageClass. Kubernetes only.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub storage: Option<Storage>,

    /// Container image of etcd. Defaults to quay.io/coreos/etcd:v<version>. Changing this field starts a
    /// rolling update. Kubernetes only.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = rules::IMAGE_LENGTH))]
    #[x_kube(validation = rules::image())]
    pub image: Option<String>,

    /// Pull policy of the etcd image, as in a Pod: Always, IfNotPresent or Never. Changing this field starts
    /// a rolling update. Kubernetes only.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = rules::WORD_LENGTH))]
    #[x_kube(validation = rules::one_of(&rules::PULL_POLICIES))]
    pub image_pull_policy: Option<String>,

    /// Customizes the members' Pods. The metadata and spec are applied to the generated Pods as a strategic
    /// merge patch. The etcd container is named "etcd". Changes to labels, annotations, CPU and memory are
    /// applied to running Pods where possible. Other changes start a rolling update. Kubernetes only.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Option<Template>")]
    pub pod_template: Option<serde_json::Value>,

    /// Customizes the cluster's Services. Changing this field does not restart members. Kubernetes only.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub services: Option<Services>,

    /// Labels and annotations for every object that Quorate creates for the cluster, including its Pods, PVCs,
    /// Services, Secrets and backups. An entry in a template, such as podTemplate, takes precedence. Changing this
    /// field does not restart members. Kubernetes only.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub common_metadata: Option<CommonMetadata>,

    /// Controls what happens to the members' PVCs, and to the Secrets with the CAs and the administrator's
    /// certificate, when the EtcdCluster is deleted. Retain keeps them, and Delete deletes them, including the
    /// data. The Secret with the administrator's password always stays, because backups need it. Defaults to Retain. Kubernetes only.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = rules::WORD_LENGTH))]
    #[x_kube(validation = rules::one_of(&rules::DELETION_POLICIES))]
    pub deletion_policy: Option<String>,

    /// What happens to a member when its node is drained. With Evict (the default), Kubernetes evicts the
    /// Pod, and a member on a local volume waits for its node. With Replace, the PodDisruptionBudget holds
    /// the eviction, and Quorate replaces the member with a new member on another node. A cordon alone starts
    /// that replacement too. Kubernetes only.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = rules::WORD_LENGTH))]
    #[x_kube(validation = rules::one_of(&rules::DRAIN_POLICIES))]
    pub drain_policy: Option<String>,

    /// etcd configuration. An unset option keeps etcd's default, except that a new cluster gets periodic
    /// auto-compaction with a retention of 1h and the initial corruption check is enabled. Changing an option
    /// starts a rolling update.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub etcd: Option<EtcdSpec>,

    /// TLS configuration for peer and client connections. A new cluster uses TLS for both by default, with
    /// certificates that Quorate manages.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tls: Option<Tls>,

    /// Configuration of etcd authentication.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub auth: Option<Auth>,

    /// Automatic database maintenance. All tasks are enabled by default.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub maintenance: Option<MaintenanceSpec>,

    /// Scheduled backups and point-in-time recovery. If unset, no backups are scheduled.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub backup: Option<BackupPolicy>,

    /// Controls how the cluster is first created: empty, from retained PVCs, from a backup, or by migration.
    /// Has no effect after the cluster has formed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub bootstrap: Option<Bootstrap>,

    /// Pauses reconciliation. The operator keeps observing the cluster and reporting its status, but makes no
    /// changes, not even to recreate a deleted Pod. Defaults to false.
    #[serde(default, deserialize_with = "scalars::flag", skip_serializing_if = "std::ops::Not::not")]
    #[schemars(extend("nullable" = true))]
    pub paused: bool,

    /// Hibernates the cluster by stopping all members. The members keep their data, names and certificates,
    /// and start again when this field is unset. Not allowed with emptyDir storage. Defaults to false.
    #[serde(default, deserialize_with = "scalars::flag", skip_serializing_if = "std::ops::Not::not")]
    #[schemars(extend("nullable" = true))]
    pub asleep: bool,
}

/// Controls how the cluster is first created.
#[derive(KubeSchema, Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[x_kube(validation = join::exclusive_bootstrap())]
#[serde(rename_all = "camelCase")]
pub struct Bootstrap {
    /// Prefix of etcd's --initial-cluster-token, which keeps the members of different clusters apart. The
    /// cluster's UID is appended. Defaults to the cluster name. Must be 1 to 64 letters, digits, dots,
    /// underscores or dashes. Cannot be changed, added or removed after the cluster is created.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = rules::TOKEN_LENGTH))]
    #[x_kube(validation = rules::token_format())]
    pub token: Option<String>,
    /// Adopts the PVCs left by a deleted cluster of the same name, so that the cluster starts with their
    /// data. They take precedence over from, unless the cluster's backups are newer, in which case it waits.
    /// On hosts, adopts etcd members that were started manually on those hosts. Defaults to false.
    #[serde(default, deserialize_with = "scalars::flag", skip_serializing_if = "std::ops::Not::not")]
    #[schemars(extend("nullable" = true))]
    pub adopt: bool,
    /// Restores the new cluster from a backup. The first member restores the data and the other members join
    /// it. Users, passwords and leases are restored too, and the revision is advanced by at least one
    /// billion.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub from: Option<BackupSource>,
    /// Migrates an existing etcd cluster to Quorate without downtime. New members join the existing cluster,
    /// and the source members remain until you run `quorate join finish`. Cannot be combined with adopt or
    /// from.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub join: Option<Box<JoinSpec>>,
}

/// Customizations of the cluster's Services.
#[derive(KubeSchema, Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Services {
    /// Customizes the client Service. The metadata (labels and annotations) and spec are applied to the
    /// generated Service as a strategic merge patch.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Option<Template>")]
    pub client: Option<serde_json::Value>,
}

impl EtcdClusterSpec {
    /// Returns a spec with the given size and all other fields unset.
    pub fn new(size: i64) -> Self {
        Self { size, ..Self::default() }
    }

    /// Returns whether etcd's initial corruption check has to run even after a clean stop.
    pub fn requires_initial_check(&self) -> bool {
        self.etcd
            .as_ref()
            .is_some_and(|etcd| etcd.0.initial_corruption_check == Some(true))
    }

    /// Returns whether a member is replaced when its node is drained.
    pub fn replaces_on_drain(&self) -> bool {
        self.drain_policy.as_deref() == Some("Replace")
    }

    /// Returns `spec.bootstrap.from`, if set.
    pub fn source(&self) -> Option<&BackupSource> {
        self.bootstrap.as_ref()?.from.as_ref()
    }

    /// Returns `spec.bootstrap.join`, if set.
    pub fn join(&self) -> Option<&JoinSpec> {
        self.bootstrap.as_ref()?.join.as_deref()
    }

    /// Returns whether `spec.backup` writes to the store that `spec.bootstrap.from` restores.
    pub fn backs_up_to_source(&self) -> bool {
        self.backup
            .as_ref()
            .zip(self.source())
            .is_some_and(|(policy, source)| policy.store.overlaps(&source.store))
    }

    /// Returns `spec.bootstrap.token`, if set.
    pub fn token(&self) -> Option<&str> {
        self.bootstrap.as_ref().and_then(|bootstrap| bootstrap.token.as_deref())
    }
}
