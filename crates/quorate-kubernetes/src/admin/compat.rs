//! Reads the added fields of the status, and derives them if the status lacks them: an older operator does not publish
//! them, and an older CRD drops them. An operator of 7304d5e or later annotates its decision, and an earlier one has
//! only conditions and messages.

use kube::ResourceExt;
use quorate_backup::pod::REFUSED;
use quorate_plan::{
    MemberName,
    status::{
        AddedStatus, ClusterStatus, ConditionType, DecisionStatus, LossesStatus, MemberStatus, Reason,
        RestoreStatus, Survivor,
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
    if status.added.decision.is_some() && (annotated.is_none() || annotated == AnnotatedDecision::of(&status))
    {
        return status.added;
    }
    let operation = status.operation.as_ref();
    // The annotation is written separately, and not at all by a failed reconcile pass.
    let is_current = |annotated: &AnnotatedDecision| {
        annotated.operation.as_ref() == operation.map(|operation| &operation.kind)
            && progressing != Some(Reason::NotObserved)
    };
    let (decision, losses, refusal) = match annotated.filter(is_current) {
        Some(AnnotatedDecision { rule, steps, losses, restore_refused, .. }) => {
            let losses = if has_lost_majority(&status) { losses } else { None };
            (DecisionStatus { rule: Some(rule), steps, waiting_on: None }, losses, restore_refused)
        }
        None => {
            let reason = operation.map(|operation| operation.reason.clone());
            (DecisionStatus::default(), None, reason.filter(|reason| reason.contains(REFUSED)))
        }
    };
    let request = RestoreRequest::of(cluster).and_then(Result::ok);
    AddedStatus {
        decision: Some(decision),
        losses: losses.map(|losses| LossesStatus {
            survivors: losses
                .survivors
                .into_iter()
                .map(|(name, revision)| Survivor { name, revision })
                .collect(),
            lost: losses.lost,
        }),
        restore: request
            .map(|request| RestoreStatus::requested(&request.asked, status.cluster_id.clone(), refusal)),
        ..AddedStatus::default()
    }
}

fn has_lost_majority(status: &ClusterStatus) -> bool {
    status.reason(ConditionType::QuorumLost) == Some(Reason::MajorityDataLost)
}

/// Counts the members that respond as survivors, if a majority has lost its data. Any other member has to be `named`.
pub(super) fn losses(status: &ClusterStatus, named: Option<&str>) -> Option<LossesStatus> {
    let survives = |member: &&MemberStatus| member.raft_index.is_some() || named == Some(&member.name);
    let (survivors, lost): (Vec<_>, Vec<_>) = status.members.iter().partition(survives);
    let survivor = |member: &MemberStatus| Survivor { name: MemberName(member.name.clone()), revision: None };
    has_lost_majority(status).then(|| LossesStatus {
        survivors: survivors.into_iter().map(survivor).collect(),
        lost: lost
            .into_iter()
            .map(|member| member.message.as_ref().unwrap_or(&member.name).clone())
            .collect(),
    })
}

/// Returns `status.restore` for the request that was made at `asked`. If the status misses the end of that request,
/// compares the annotations with those from `before` the request.
pub(super) fn restore_status(asked: &str, before: &Cluster, now: &Cluster) -> RestoreStatus {
    let exists = RestoreRequest::of(now)
        .is_some_and(|request| request.ok().is_none_or(|request| request.asked == asked));
    let cluster_id = |cluster: &Cluster| {
        let in_status = || cluster.status.as_ref()?.cluster_id.clone();
        let formed = cluster.annotations().get(labels::FORMED);
        formed
            .and_then(|formed| Some(formed.strip_prefix(&format!("{}/", cluster.uid()?))?.to_owned()))
            .or_else(in_status)
    };
    let unreported = RestoreStatus::requested(asked, cluster_id(before), None);
    match added_status(now).restore {
        Some(restore) if restore.asked == asked && (exists || restore.has_ended()) => restore,
        _ if exists => unreported,
        _ => {
            unreported.ended(cluster_id(now).as_deref(), now.annotations().get(labels::REPLACE_DATA_REFUSED))
        }
    }
}
