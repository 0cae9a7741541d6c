//! Renders a backup Pod for a caller that has only the status of the cluster.

use k8s_openapi::api::core::v1::Pod;
use quorate_api::{BackupPolicy, EtcdBackup, EtcdMember};
use quorate_backup::compat::lineage_in_message;
use quorate_kubernetes::{
    error::RenderError,
    render::{RenderContext, backup_pod_with_lineage},
};
use quorate_plan::status::{ClusterStatus, ConditionType};

/// Renders the Pod that takes a backup of the etcd cluster that `status` describes, with the compression and
/// encryption of that cluster's `policy`. Returns `None` if there are no members.
///
/// # Errors
/// Fails if `podTemplate` is not a valid Pod template, or if the store is a directory without a volume.
pub fn backup_pod_with_status(
    backup: &EtcdBackup,
    status: Option<&ClusterStatus>,
    policy: Option<&BackupPolicy>,
    members: &[&EtcdMember],
    context: &RenderContext,
) -> Option<Result<Pod, RenderError>> {
    let restored = status.and_then(|status| status.get(ConditionType::Restored));
    let lineage = restored
        .map(|restored| lineage_in_message(&restored.message))
        .unwrap_or_default();
    backup_pod_with_lineage(backup, status, lineage.into(), policy, members, context)
}
