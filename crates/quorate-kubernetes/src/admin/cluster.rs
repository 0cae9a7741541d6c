//! An EtcdCluster as the commands read it.

use kube::core::Object;
use quorate_api::{BackupPolicy, CommonMetadata};
use quorate_plan::status::ClusterStatus;
use serde_json::Value;

/// An EtcdCluster with an untyped spec, so that its status is readable even if the spec is invalid.
pub type Cluster = Object<Value, ClusterStatus>;

/// Returns the cluster's `spec.backup`, if it is present and valid.
pub fn backup_policy(cluster: &Cluster) -> Option<BackupPolicy> {
    serde_json::from_value(cluster.spec.get("backup")?.clone()).ok()
}

/// Returns the cluster's `spec.commonMetadata`.
pub(super) fn desired_metadata(cluster: &Cluster) -> CommonMetadata {
    let field = cluster.spec.get("commonMetadata").cloned().unwrap_or_default();
    serde_json::from_value(field).unwrap_or_default()
}

/// Returns whether the cluster's data is in emptyDir volumes.
pub fn has_empty_dirs(cluster: &Cluster) -> bool {
    cluster.spec.pointer("/storage/emptyDir").is_some_and(|dir| !dir.is_null())
}
