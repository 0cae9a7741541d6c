//! Replaces voters on request, for other storage, or to vacate a host or node. `changes::moves` has the steps.

use std::time::Duration;

use crate::{
    changes::{
        departure::{self, Purpose},
        majority,
        moves::{self, Move},
        outgoing::{self, Cause, Outgoing},
        roll,
    },
    configuration,
    decision::{Decision, Operation, OperationKind, WaitingOn},
    evidence,
    view::{ListedMember, View},
    world::{Member, Process, elapsed},
};

/// How long a drained voter waits for its promoted successor to serve. After that, it gets its clients back, and the
/// successor is removed instead.
const HANDOVER_TIMEOUT: Duration = Duration::from_secs(30);

/// Removes the outgoing voter once its successor serves as a voter.
pub(crate) fn finish(view: &View<'_>) -> Option<Decision> {
    let world = view.world;
    if view.managed_voters().count() != world.desired_size() + 1 {
        return None;
    }

    let outgoing = outgoing::next(view)?;
    if waits_for_closed_voter(view, outgoing) {
        return None;
    }

    let Some(unhealthy) = view.unhealthy_managed().next() else {
        let reason = outgoing.reason(world);
        return Some(departure::decide_after_comparison(view, &outgoing.entry, Purpose::Move, &reason));
    };

    // A member needs a moment after its promotion until it serves.
    if !view.unhealthy_managed().all(may_recover) {
        return None;
    }

    let drained = view
        .healthy()
        .filter_map(|entry| Outgoing::from_voter(view, entry))
        .find(|voter| {
            let drained_at = voter.member.draining_since();
            drained_at.is_some_and(|since| elapsed(since, view.now) < HANDOVER_TIMEOUT)
        })?;
    let operation = Operation::on_draining(OperationKind::Replace, Some(drained.member));
    let reason = format!("{}; waiting for {} to serve", drained.reason(world), unhealthy.label());
    Some(Decision::wait(WaitingOn::Member, operation, reason))
}

/// Returns whether the outgoing voter keeps its clients, because another voter takes none for an indefinite time. The
/// scale-in then removes that other voter, and the move starts over.
fn waits_for_closed_voter(view: &View<'_>, outgoing: Outgoing<'_>) -> bool {
    let has_clients = outgoing.member.draining.is_none() && outgoing.member.closed.is_none();
    has_clients
        && view
            .managed_voters()
            .filter_map(|entry| entry.member)
            .any(configuration::is_shut_off)
}

fn may_recover(entry: &ListedMember<'_>) -> bool {
    entry.member.is_some_and(Member::running) && entry.data_loss_evidence().is_none()
}

/// Replaces an unhealthy voter on request. It is removed at once, unless its move has already begun.
pub(crate) fn replace_unhealthy(view: &View<'_>) -> Option<Decision> {
    let outgoing = requested(view, view.unhealthy_managed())?;
    if moves::has_successor(view) {
        moves::replace_down(view, outgoing)
    } else {
        Some(remove(view, outgoing))
    }
}

/// Replaces a voter that cannot run where it is: it is crash looping on a volume that is due for replacement, its
/// Pod cannot return to a drained node, or it has stopped serving from a PVC that is being deleted.
///
/// Does nothing while the members' data diverges, because this voter may hold the correct copy. Also does
/// nothing if the spec may be the cause of the crash, because the replacement would fail too.
pub(crate) fn replace_stranded(view: &View<'_>) -> Option<Decision> {
    if view.data_differs() {
        return None;
    }

    let stranded = view
        .voters
        .iter()
        .filter_map(|entry| Outgoing::from_voter(view, entry))
        .find(|voter| is_stranded(view, voter))?;
    moves::replace_down(view, stranded)
}

fn is_stranded(view: &View<'_>, voter: &Outgoing<'_>) -> bool {
    let world = view.world;
    let member = voter.member;

    if outgoing::is_misplaced(world, member)
        && let Some(log) = member.crash_loop_log()
    {
        let is_volume_at_fault = evidence::reports_full_disk(log) || !roll::is_unproven(view, member);
        if is_volume_at_fault {
            return true;
        }
    }

    let is_evicted =
        matches!(member.process, Process::Blocked { .. }) && world.unreachable_reason(member).is_none();
    if is_evicted && outgoing::is_on_drained_node(world, member) {
        return true;
    }

    voter.cause == Cause::Rescue && !voter.entry.is_healthy(world)
}

/// Moves a healthy voter on request, or off a drained node or a terminating PVC.
///
/// While the members' data differs, a request names the voter with the wrong data. That voter is removed first, so that
/// no successor copies from it.
pub(crate) fn replace_healthy(view: &View<'_>) -> Option<Decision> {
    if view.data_differs() {
        return wrong_by_request(view).map(|outgoing| remove(view, outgoing));
    }

    moves::begin(view, &[Cause::Rescue, Cause::Request, Cause::Drain])?.advancing()
}

/// Returns a voter that the administrator has declared to be wrong. A request may be older than the finding, so it
/// overrules a clear majority only if that whole majority is to be replaced, and Quorate does not decide by itself.
fn wrong_by_request<'a>(view: &View<'a>) -> Option<Outgoing<'a>> {
    let (outvoted, rest): (Vec<_>, Vec<_>) =
        view.voters.iter().partition(|entry| majority::is_outvoted(view, entry));
    let is_requested =
        |entry: &&ListedMember<'_>| entry.member.is_some_and(|member| member.replace_requested);
    let is_overruled = !view.world.may_outvote() && rest.iter().all(is_requested);

    let candidates = if outvoted.is_empty() || (is_overruled && !outvoted.iter().any(is_requested)) {
        rest
    } else {
        outvoted
    };
    requested(view, candidates.into_iter().filter(|entry| entry.is_healthy(view.world)))
}

/// Moves the next misplaced voter.
pub(crate) fn replace_misplaced(view: &View<'_>) -> Option<Decision> {
    moves::begin(view, &[Cause::Misplaced])?.advancing()
}

/// Reports a move that has stalled.
pub(crate) fn wait(view: &View<'_>) -> Option<Decision> {
    match moves::begin(view, &[Cause::Rescue, Cause::Request, Cause::Drain, Cause::Misplaced])? {
        Move::Stalled(decision) => Some(decision),
        Move::Advancing(_) => None,
    }
}

fn requested<'v, 'a: 'v>(
    view: &View<'a>,
    voters: impl Iterator<Item = &'v ListedMember<'a>>,
) -> Option<Outgoing<'a>> {
    voters
        .filter_map(|entry| Outgoing::from_voter(view, entry))
        .filter(|voter| voter.member.replace_requested)
        .min_by_key(|voter| !voter.entry.is_drained())
}

fn remove(view: &View<'_>, outgoing: Outgoing<'_>) -> Decision {
    departure::decide(view, &outgoing.entry, Purpose::Replace, &outgoing.reason(view.world))
}
