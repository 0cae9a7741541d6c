//! The `EtcdMember` resource: one member on Kubernetes. The operator manages it, and users only read it.

use kube::{CustomResource, KubeSchema};
use quorate_plan::{Admission, EtcdOptions, EtcdVersion, Transport};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::{backup::BackupSource, storage::Storage, template::Open};

/// The member template, from which the member's Pod and PVC are created. The operator copies it from the
/// EtcdCluster when the member is created or restarted. Do not edit it.
#[allow(clippy::duplicated_attributes, reason = "two printer columns have the same type")]
#[derive(CustomResource, KubeSchema, Debug, Clone, PartialEq, Serialize, Deserialize)]
#[allow(clippy::duplicated_attributes, reason = "each printer column has its own type and path")]
#[kube(
    group = "quorate.dev",
    version = "v1alpha1",
    kind = "EtcdMember",
    plural = "etcdmembers",
    category = "quorate",
    namespaced,
    status = "EtcdMemberStatus",
    derive = "PartialEq",
    doc = "EtcdMember represents one member of an etcd cluster. The operator creates, updates and deletes \
           these objects.",
    printcolumn(name = "Cluster", type_ = "string", json_path = ".spec.cluster"),
    printcolumn(name = "Version", type_ = "string", json_path = ".spec.version"),
    printcolumn(name = "Age", type_ = "date", json_path = ".metadata.creationTimestamp")
)]
#[serde(rename_all = "camelCase")]
pub struct EtcdMemberSpec {
    /// Name of the EtcdCluster that the member belongs to.
    pub cluster: String,
    /// UID of the EtcdCluster that the member belongs to.
    pub cluster_uid: String,
    /// Sequence number from which the member's name is derived. Numbers are assigned in order and never
    /// reused.
    pub serial: i64,
    /// etcd version that the member is configured for.
    #[schemars(with = "String")]
    pub version: EtcdVersion,
    /// Container image of etcd.
    pub image: String,
    /// Pull policy of the etcd image.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub image_pull_policy: Option<String>,
    /// etcd configuration, from spec.etcd of the EtcdCluster.
    #[serde(default)]
    #[schemars(with = "Open")]
    pub options: EtcdOptions,
    /// Whether the member uses TLS or plaintext for peers and clients, and which CAs it trusts.
    #[serde(default, skip_serializing_if = "Transport::is_default")]
    #[schemars(with = "Open")]
    pub transport: Transport,
    /// Storage for the member's data. If unset, the member gets a PVC of the default StorageClass.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Option<Open>")]
    pub storage: Option<Storage>,
    /// Controls whether the member's PVC is deleted with the cluster: Retain (the default) or Delete.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub deletion_policy: Option<String>,
    /// Customization of the member's Pod, from spec.podTemplate of the EtcdCluster.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Option<Open>")]
    pub pod_template: Option<Value>,
    /// Initial cluster state and member list that etcd starts with. Unset while the member is only reserved
    /// and has not been admitted to the cluster.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Option<Open>")]
    pub admission: Option<Admission>,
    /// Backup that the member restores. Set only on the first member of a restored cluster.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Option<Open>")]
    pub restores: Option<BackupSource>,
    /// Highest known revision of the data that the backup replaces. The restored cluster starts at a higher
    /// revision.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub seen_revision: Option<i64>,
    /// Time at which admission was set.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub admitted: Option<String>,
    /// Time at which the operator began to drain clients from the member. Unset if the member is not
    /// draining.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub draining: Option<String>,
    /// Time at which the member was last reopened to clients after draining.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub returned: Option<String>,
    /// True if the member is being deleted together with its data. Its Pod and PVC are not recreated.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub discarded: bool,
}

/// The recorded state of the member.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct EtcdMemberStatus {
    /// True if etcd has ever been started on the member's volume. From then on, an empty volume means that
    /// the data is lost, and a missing PVC is not recreated.
    pub started: bool,
}
