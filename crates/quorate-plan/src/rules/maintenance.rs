//! Defragmenting, and the way out of the alarm NOSPACE. No key is ever deleted, nor history that the spec keeps.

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

/// Defragmenting pays from a file of this size on, of which so many percent are free. Both are OpenShift's.
const LEAST_FILE: i64 = 100_000_000;
const LEAST_FREE: i64 = 45;
/// The same percentage under NOSPACE.
const LEAST_FREE_WHEN_FULL: i64 = 5;
/// How long a member is left to its work after that.
const PAUSE: Duration = Duration::from_secs(600);

/// Waits for the member that defragments: a second call would have it begin again.
pub fn wait(view: &View<'_>) -> Option<Decision> {
    let name = view.world.findings.defragmenting.as_ref()?;
    let one = view.world.incarnations.iter().find(|one| one.name == *name && one.running())?;
    let operation = Operation::on_draining(OperationKind::Defragment, Some(one));
    Some(Decision::wait(operation, format!("{name} is being defragmented")))
}

/// Compacts, defragments, disarms: in any other order the next put raises the alarm again.
pub fn make_space(view: &View<'_>) -> Option<Decision> {
    let world = view.world;
    if !world.desired.maintenance.make_space || !world.is_full() {
        return None;
    }
    let act = |step, reason: String| {
        Decision::act(Operation::on_cluster(OperationKind::MakeSpace), vec![step], reason)
    };
    if !members(view).any(|(_, one, report)| is_tight(one, report)) {
        return Some(act(Step::DisarmNospace, "every member has room, so writes are let in again".into()));
    }
    let newest = members(view).map(|(.., report)| report.revision).min()?;
    let expendable = world.findings.expendable(&world.desired.options, newest, view.now);
    if let Some((revision, compacted)) = expendable.zip(world.findings.compacted)
        && revision > compacted.max(0)
        && !view.voters.iter().any(Seat::begun)
    {
        let reason =
            format!("the database is full, and the spec keeps no history before revision {revision}");
        return Some(act(Step::Compact { revision }, reason));
    }
    next(view, |one, report| {
        let may_help = match world.findings.defragmented.get(&one.name) {
            // etcd counts pages as free only after a later write, and there is none now: it has to be tried.
            None => true,
            Some((_, Some(_failure))) => is_rested(view, one),
            Some((_, None)) => free(report) >= LEAST_FREE_WHEN_FULL,
        };
        is_tight(one, report) && may_help
    })
}

/// Defragments the next member for which that pays.
pub fn defragment(view: &View<'_>) -> Option<Decision> {
    let allowed = view.world.desired.maintenance.defragment;
    next(view, |one, report| {
        allowed && report.db_size >= LEAST_FILE && free(report) >= LEAST_FREE && is_rested(view, one)
    })
}

fn next(view: &View<'_>, due: impl Fn(&Incarnation, &Report) -> bool) -> Option<Decision> {
    let leader = view.leader();
    let (seat, one, report) = members(view)
        .filter(|(_, one, report)| due(one, report))
        .min_by_key(|(seat, one, _)| (!seat.begun(), leader == Some(seat.listed.id), one.created))?;
    if let Some(reason) = lagging(view) {
        return Some(Decision::wait(Operation::on_draining(OperationKind::Defragment, Some(one)), reason));
    }
    let why = format!(
        "{} is defragmented: {} % of {} MB are free",
        one.name,
        free(report),
        report.db_size / 1_000_000
    );
    Some(departure::decide(view, seat, Purpose::Defragment, &why))
}

fn members<'v>(view: &'v View<'v>) -> impl Iterator<Item = (&'v Seat<'v>, &'v Incarnation, &'v Report)> {
    view.voters.iter().filter_map(|seat| Some((seat, seat.incarnation?, seat.incarnation?.report.as_ref()?)))
}

/// How many percent of the file are not in use.
fn free(report: &Report) -> i64 {
    ((report.db_size - report.db_size_in_use) * 100).checked_div(report.db_size).unwrap_or_default()
}

/// Whether the file has nine tenths of the quota that the member runs with.
fn is_tight(one: &Incarnation, report: &Report) -> bool {
    quota(&one.options).is_some_and(|quota| report.db_size >= quota / 10 * 9)
}

fn is_rested(view: &View<'_>, one: &Incarnation) -> bool {
    view.world.findings.defragmented.get(&one.name).is_none_or(|(at, _)| waited(*at, view.now) >= PAUSE)
}
