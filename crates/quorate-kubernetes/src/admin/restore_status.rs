//! The progress of one request to replace a cluster's data, even if the status has skipped or not yet reached it.

use kube::ResourceExt;
use quorate_plan::status::RestoreStatus;

use super::cluster::Cluster;
use crate::{labels, render::RestoreRequest};

/// Returns `status.restore` for the request that was made at `asked`. If the status misses the end of that request,
/// compares the annotations with those from `before` the request.
pub(super) fn restore_status(asked: &str, before: &Cluster, now: &Cluster) -> RestoreStatus {
    let is_still_requested = match RestoreRequest::from_cluster(now) {
        Some(Ok(request)) => request.asked == asked,
        Some(Err(_)) => true,
        None => false,
    };

    if let Some(restore) = now.status.as_ref().and_then(|status| status.restore.clone())
        && restore.asked == asked
        && (is_still_requested || restore.has_ended())
    {
        return restore;
    }

    let unreported = RestoreStatus::requested(asked, cluster_id(before), None);
    if is_still_requested {
        return unreported;
    }

    let refusal = now.annotations().get(labels::REPLACE_DATA_REFUSED);
    unreported.ended(cluster_id(now).as_deref(), refusal)
}

fn cluster_id(cluster: &Cluster) -> Option<String> {
    annotated_cluster_id(cluster).or_else(|| cluster.status.as_ref()?.cluster_id.clone())
}

fn annotated_cluster_id(cluster: &Cluster) -> Option<String> {
    let annotation = cluster.annotations().get(labels::FORMED)?;
    let prefix = format!("{}/", cluster.uid()?);
    annotation.strip_prefix(&prefix).map(str::to_owned)
}
