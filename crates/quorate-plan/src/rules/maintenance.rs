//! Defragmentation and recovery from the NOSPACE alarm. Neither deletes keys, or history that the spec
//! retains.

use std::time::Duration;

use crate::{
    changes::{
        departure::{self, Purpose},
        recreate,
        roll::lagging,
    },
    configuration::options_in_effect,
    decision::{Decision, Operation, OperationKind, WaitingOn},
    defragmentation::{is_near_quota, is_routine_due, may_reclaim_space, unused_percent},
    step::Step,
    view::{ListedMember, View},
    world::{Member, Report, waited},
};

/// How long a snapshot may delay the end of a NOSPACE alarm. A backup that is interrupted is tried again.
const SNAPSHOT_GRACE_PERIOD: Duration = Duration::from_secs(30);

/// Waits for a running defragmentation. A second request would make the member start over.
pub(crate) fn wait(view: &View<'_>) -> Option<Decision> {
    let name = view.world.findings.defragmenting.as_ref()?;
    let member = view
        .world
        .members
        .iter()
        .find(|member| member.name == *name && member.running())?;

    let operation = Operation::on_draining(OperationKind::Defragment, Some(member));
    let reason = format!("waiting for the defragmentation of {name}");
    Some(Decision::wait(WaitingOn::Maintenance, operation, reason))
}

/// Compacts, defragments and then disarms NOSPACE. In any other order, the next put would raise the alarm
/// again.
pub(crate) fn reclaim_space(view: &View<'_>) -> Option<Decision> {
    let world = view.world;
    if !world.desired.maintenance.make_space || !world.is_full() {
        return None;
    }

    let operation = Operation::on_cluster(OperationKind::MakeSpace);
    if !members(view).any(|(_, member, report)| is_near_quota(member, report)) {
        let reason = "disarming the NOSPACE alarm: every member has free space";
        return Some(Decision::act(operation, vec![Step::DisarmNospace], reason));
    }

    let newest = members(view).map(|(.., report)| report.revision).min()?;
    let compactable = world.findings.compactable_revision(&options_in_effect(world), newest, view.now);
    if let Some(revision) = compactable
        && let Some(compacted) = world.findings.compacted
        && revision > compacted.max(0)
        && !view.voters.iter().any(ListedMember::is_drained)
    {
        let reason = format!(
            "the database is full; compacting to revision {revision}, as the retention in the spec allows"
        );
        return Some(Decision::act(operation, vec![Step::Compact { revision }], reason));
    }

    next(view, |member, report| may_reclaim_space(world, member, report, view.now))
        .or_else(|| abort_snapshot(view))
}

/// Handles snapshots that are the only remaining reason why writes are rejected. etcd has no call to cancel a
/// snapshot, so a member that does not finish in time is restarted.
fn abort_snapshot(view: &View<'_>) -> Option<Decision> {
    let mut senders = Vec::new();
    for (entry, member, report) in members(view) {
        if is_near_quota(member, report) {
            // A full member that sends no snapshot would keep the alarm raised anyway.
            let since = view.world.findings.postponed(&member.name)?;
            senders.push((entry, member, since));
        }
    }
    let (entry, member, since) = senders.into_iter().min_by_key(|(.., since)| *since)?;

    // If no defragmentation has freed space yet, the interruption may achieve nothing.
    let may_help = members(view).any(|(_, other, report)| !is_near_quota(other, report));
    if !may_help || waited(since, view.now) < SNAPSHOT_GRACE_PERIOD || recreate::loses_data(member) {
        let reason =
            format!("waiting for {} to finish sending a snapshot before it is defragmented", member.name);
        let operation = Operation::on_cluster(OperationKind::MakeSpace);
        return Some(Decision::wait(WaitingOn::Maintenance, operation, reason));
    }

    let reason = format!(
        "restarting {} to end a snapshot that keeps the NOSPACE alarm from being cleared",
        member.name
    );
    Some(departure::decide(view, entry, Purpose::Change, &reason))
}

/// Defragments the next member that has enough free space to reclaim.
pub(crate) fn defragment(view: &View<'_>) -> Option<Decision> {
    next(view, |member, report| is_routine_due(view.world, member, report, view.now))
}

fn next(view: &View<'_>, is_due: impl Fn(&Member, &Report) -> bool) -> Option<Decision> {
    let leader = view.leader();
    let (entry, member, report) = members(view)
        .filter(|(_, member, report)| {
            is_due(member, report) && view.world.findings.postponed(&member.name).is_none()
        })
        .min_by_key(|(entry, member, _)| {
            (!entry.is_drained(), leader == Some(entry.listed.id), member.created)
        })?;

    if let Some(reason) = lagging(view) {
        let operation = Operation::on_draining(OperationKind::Defragment, Some(member));
        return Some(Decision::wait(WaitingOn::CatchUp, operation, reason));
    }

    let reason = format!(
        "defragmenting {}: {}% of its {} MB database is free",
        member.name,
        unused_percent(report),
        report.db_size / 1_000_000
    );
    Some(departure::decide(view, entry, Purpose::Defragment, &reason))
}

fn members<'v>(view: &'v View<'v>) -> impl Iterator<Item = (&'v ListedMember<'v>, &'v Member, &'v Report)> {
    view.voters
        .iter()
        .filter_map(|entry| Some((entry, entry.member?, entry.member?.report.as_ref()?)))
}
