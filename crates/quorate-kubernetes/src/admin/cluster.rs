//! An EtcdCluster as the commands read it.

use kube::{ResourceExt, core::Object};
use quorate_api::BackupPolicy;
use quorate_plan::status::{ClusterStatus, ConditionType, Reason};
use serde_json::Value;

use crate::{labels, platform::decision::PublishedDecision};

/// An EtcdCluster with an untyped spec, so that its status is readable even if the spec is invalid.
pub type Cluster = Object<Value, ClusterStatus>;

/// Returns the cluster's `spec.backup`, if it is present and valid.
pub fn backup_policy(cluster: &Cluster) -> Option<BackupPolicy> {
    serde_json::from_value(cluster.spec.get("backup")?.clone()).ok()
}

/// Returns whether the cluster's data is in emptyDir volumes.
pub fn has_empty_dirs(cluster: &Cluster) -> bool {
    cluster.spec.pointer("/storage/emptyDir").is_some_and(|dir| !dir.is_null())
}

/// Returns the operator's decision if it belongs to the cluster's status. The two are written separately, a failed
/// reconcile pass updates only the status, and an operator of release 08effe3 publishes no decision.
pub fn decision(cluster: &Cluster) -> Option<PublishedDecision> {
    let status = cluster.status.as_ref()?;
    let decision: PublishedDecision =
        serde_json::from_str(cluster.annotations().get(labels::DECISION)?).ok()?;
    let is_current = decision.operation.as_ref()
        == status.operation.as_ref().map(|operation| &operation.kind)
        && !matches!(status.reason(ConditionType::Progressing), Some(Reason::Settled | Reason::NotObserved));
    is_current.then_some(decision)
}
