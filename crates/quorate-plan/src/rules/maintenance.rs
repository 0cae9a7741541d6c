//! Defragmentation and recovery from the NOSPACE alarm. Neither deletes keys, or history that the spec
//! retains.

use std::time::Duration;

use crate::{
    changes::{
        departure::{self, Purpose},
        roll::lagging,
    },
    decision::{Decision, Operation, OperationKind},
    maintenance::quota,
    step::Step,
    view::{Seat, View},
    world::{Incarnation, Report, waited},
};

/// The minimum database file size for defragmentation, in bytes. This is OpenShift's threshold.
const MIN_FILE_SIZE: i64 = 100_000_000;
/// The minimum percentage of free space for defragmentation. This is OpenShift's threshold.
const MIN_FREE_PERCENT: i64 = 45;
/// The minimum percentage of free space for another defragmentation while NOSPACE is raised.
const MIN_FREE_PERCENT_WHEN_FULL: i64 = 5;
/// The minimum interval between routine defragmentations of a member, and before retrying a failed one.
const PAUSE: Duration = Duration::from_secs(600);

/// Waits for a running defragmentation. A second request would make the member start over.
pub fn wait(view: &View<'_>) -> Option<Decision> {
    let name = view.world.findings.defragmenting.as_ref()?;
    let member = view.world.incarnations.iter().find(|member| member.name == *name && member.running())?;
    let operation = Operation::on_draining(OperationKind::Defragment, Some(member));
    Some(Decision::wait(operation, format!("waiting for the defragmentation of {name}")))
}

/// Compacts, defragments and then disarms NOSPACE. In any other order, the next put would raise the alarm
/// again.
pub fn make_space(view: &View<'_>) -> Option<Decision> {
    let world = view.world;
    if !world.desired.maintenance.make_space || !world.is_full() {
        return None;
    }
    let act = |step, reason: String| {
        Decision::act(Operation::on_cluster(OperationKind::MakeSpace), vec![step], reason)
    };
    if !members(view).any(|(_, member, report)| is_near_quota(member, report)) {
        return Some(act(
            Step::DisarmNospace,
            "disarming the NOSPACE alarm: every member has free space".into(),
        ));
    }
    let newest = members(view).map(|(.., report)| report.revision).min()?;
    let expendable = world.findings.expendable(&world.desired.options, newest, view.now);
    if let Some((revision, compacted)) = expendable.zip(world.findings.compacted)
        && revision > compacted.max(0)
        && !view.voters.iter().any(Seat::is_drained)
    {
        let reason = format!(
            "the database is full; compacting to revision {revision}, as the retention in the spec allows"
        );
        return Some(act(Step::Compact { revision }, reason));
    }
    next(view, |member, report| {
        let may_help = match world.findings.defragmented.get(&member.name) {
            // etcd counts pages as free only after a later write, and writes are blocked, so defragment
            // regardless.
            None => true,
            Some((_, Some(_failure))) => is_past_cooldown(view, member),
            Some((_, None)) => free(report) >= MIN_FREE_PERCENT_WHEN_FULL,
        };
        is_near_quota(member, report) && may_help
    })
}

/// Defragments the next member that has enough free space to reclaim.
pub fn defragment(view: &View<'_>) -> Option<Decision> {
    let allowed = view.world.desired.maintenance.defragment;
    next(view, |member, report| {
        allowed
            && report.db_size >= MIN_FILE_SIZE
            && free(report) >= MIN_FREE_PERCENT
            && is_past_cooldown(view, member)
    })
}

fn next(view: &View<'_>, due: impl Fn(&Incarnation, &Report) -> bool) -> Option<Decision> {
    let leader = view.leader();
    let (seat, member, report) =
        members(view).filter(|(_, member, report)| due(member, report)).min_by_key(|(seat, member, _)| {
            (!seat.is_drained(), leader == Some(seat.listed.id), member.created)
        })?;
    if let Some(reason) = lagging(view) {
        return Some(Decision::wait(Operation::on_draining(OperationKind::Defragment, Some(member)), reason));
    }
    let why = format!(
        "defragmenting {}: {}% of its {} MB database is free",
        member.name,
        free(report),
        report.db_size / 1_000_000
    );
    Some(departure::decide(view, seat, Purpose::Defragment, &why))
}

fn members<'v>(view: &'v View<'v>) -> impl Iterator<Item = (&'v Seat<'v>, &'v Incarnation, &'v Report)> {
    view.voters.iter().filter_map(|seat| Some((seat, seat.incarnation?, seat.incarnation?.report.as_ref()?)))
}

/// Returns the percentage of the database file that is not in use.
fn free(report: &Report) -> i64 {
    ((report.db_size - report.db_size_in_use) * 100).checked_div(report.db_size).unwrap_or_default()
}

/// Returns whether the database file has reached 90% of the member's quota.
fn is_near_quota(member: &Incarnation, report: &Report) -> bool {
    quota(&member.options).is_some_and(|quota| report.db_size >= quota / 10 * 9)
}

fn is_past_cooldown(view: &View<'_>, member: &Incarnation) -> bool {
    view.world.findings.defragmented.get(&member.name).is_none_or(|(at, _)| waited(*at, view.now) >= PAUSE)
}
