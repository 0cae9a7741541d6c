//! Reads the added fields of the status, and derives them if the status lacks them: an older operator does not publish
//! them, and an older CRD drops them. An operator of 7304d5e or later annotates its decision, and an earlier one has
//! only conditions and messages.

use kube::ResourceExt;
use quorate_backup::pod::REFUSED;
use quorate_plan::{
    MemberName,
    status::{
        AddedStatus, ClusterStatus, ConditionType, DecisionStatus, LossesStatus, Reason, RestoreStatus,
        Survivor,
    },
};

use super::cluster::Cluster;
use crate::{labels, platform::compat::AnnotatedDecision, render::RestoreRequest};

/// Returns the added fields of a cluster's status.
pub fn added_status(cluster: &Cluster) -> AddedStatus {
    let status = cluster.status.clone().unwrap_or_default();
    let progressing = status.reason(ConditionType::Progressing);

    // After a downgrade, the older operator leaves the added fields as they were, but updates everything else.
    if progressing == Some(Reason::Settled) {
        return AddedStatus { decision: None, losses: None, rejections: Vec::new(), ..status.added };
    }

    let annotated: Option<AnnotatedDecision> = cluster
        .annotations()
        .get(labels::DECISION)
        .and_then(|text| serde_json::from_str(text).ok());
    if status.added.decision.is_some() {
        let is_contradicted = annotated.is_some() && annotated != AnnotatedDecision::from_status(&status);
        if !is_contradicted {
            return status.added;
        }
    }

    let operation = status.operation.as_ref();
    // The annotation is written separately, and not at all by a failed reconcile pass.
    let current = annotated.filter(|annotated| {
        let has_same_operation = annotated.operation.as_ref() == operation.map(|operation| &operation.kind);
        has_same_operation && progressing != Some(Reason::NotObserved)
    });
    let (decision, losses, refusal) = match current {
        Some(AnnotatedDecision { rule, steps, losses, restore_refused, .. }) => {
            let losses = if has_lost_majority(&status) { losses } else { None };
            (DecisionStatus { rule: Some(rule), steps, waiting_on: None }, losses, restore_refused)
        }
        None => {
            let reason = operation.map(|operation| operation.reason.clone());
            (DecisionStatus::default(), None, reason.filter(|reason| reason.contains(REFUSED)))
        }
    };

    let losses = losses.map(|losses| {
        let survivors = losses.survivors.into_iter().map(|(name, revision)| Survivor { name, revision });
        LossesStatus { survivors: survivors.collect(), lost: losses.lost }
    });
    let restore = RestoreRequest::from_cluster(cluster)
        .and_then(Result::ok)
        .map(|request| RestoreStatus::requested(&request.asked, status.cluster_id.clone(), refusal));

    AddedStatus { decision: Some(decision), losses, restore, ..AddedStatus::default() }
}

fn has_lost_majority(status: &ClusterStatus) -> bool {
    status.reason(ConditionType::QuorumLost) == Some(Reason::MajorityDataLost)
}

/// Counts the members that respond as survivors, if a majority has lost its data. Any other member has to be `named`.
pub(super) fn losses(status: &ClusterStatus, named: Option<&str>) -> Option<LossesStatus> {
    if !has_lost_majority(status) {
        return None;
    }

    let mut survivors = Vec::new();
    let mut lost = Vec::new();
    for member in &status.members {
        if member.raft_index.is_some() || named == Some(&member.name) {
            survivors.push(Survivor { name: MemberName(member.name.clone()), revision: None });
        } else {
            lost.push(member.message.as_ref().unwrap_or(&member.name).clone());
        }
    }

    Some(LossesStatus { survivors, lost })
}

/// Returns `status.restore` for the request that was made at `asked`. If the status misses the end of that request,
/// compares the annotations with those from `before` the request.
pub(super) fn restore_status(asked: &str, before: &Cluster, now: &Cluster) -> RestoreStatus {
    let is_still_requested = match RestoreRequest::from_cluster(now) {
        Some(Ok(request)) => request.asked == asked,
        Some(Err(_)) => true,
        None => false,
    };

    if let Some(restore) = added_status(now).restore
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
