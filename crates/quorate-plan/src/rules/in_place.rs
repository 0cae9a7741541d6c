//! Chooses the next member for a [change without a restart](crate::changes::in_place).

use jiff::Timestamp;

use crate::{
    changes::{
        in_place::{Unproven, changed_at, serves, stopped, unfinished, unproven},
        roll::progress,
    },
    configuration,
    decision::{Decision, Operation, OperationKind, WaitingOn},
    step::Step,
    view::View,
    world::{InPlaceChange, Member, World},
};

/// Updates a member that has nothing to lose, and adds resources to a degraded cluster. Neither needs a quorum.
pub(crate) fn update_early(world: &World, now: Timestamp) -> Option<Decision> {
    if configuration::is_rejected(world) {
        return None;
    }

    let member = world
        .members
        .iter()
        .filter(|member| may_update_early(world, member, now))
        .min_by_key(|member| (serves(member), member.unready_since))
        .or_else(|| due_restored_member(world))?;

    Some(update(member, "the change may help a member to serve"))
}

/// Returns the member that a restore prepares, if it has a change due. That member is not yet part of the cluster.
fn due_restored_member(world: &World) -> Option<&Member> {
    let member = world.successor.as_ref()?.member.as_ref()?;
    member.in_place.due.is_some().then_some(member)
}

fn may_update_early(world: &World, member: &Member, now: Timestamp) -> bool {
    match member.in_place.due {
        None => false,
        Some(_) if !member.data.started => true,
        Some(InPlaceChange::MoreResources) => world.members.iter().any(is_degraded),
        Some(change) => has_nothing_to_lose(world, member, change, now),
    }
}

fn is_degraded(member: &Member) -> bool {
    member.data.started && (!serves(member) || !member.resources.shortages.is_empty())
}

/// A member that fails after another member got the change may only have lost its quorum, and must be able to return.
fn has_nothing_to_lose(world: &World, member: &Member, change: InPlaceChange, now: Timestamp) -> bool {
    if serves(member) {
        return false;
    }

    let down_since = match member.unready_since {
        Some(since) => since,
        None if !member.running() => Timestamp::MIN,
        // The missing label may be what keeps the reconciler from reaching the member.
        None if change == InPlaceChange::Metadata && !member.supervisor_responded => now,
        None => return false,
    };

    !world.members.iter().any(|other| {
        let was_changed_before_failure =
            changed_at(other).is_some_and(|at| Some(at) > changed_at(member) && at <= down_since);
        was_changed_before_failure && unproven(world, other, change, now).is_some()
    })
}

/// Updates the next healthy voter, the leader last.
pub(crate) fn next(view: &View<'_>) -> Option<Decision> {
    if configuration::is_rejected(view.world) {
        return None;
    }

    let due = view
        .voters
        .iter()
        .filter_map(|entry| Some((entry, entry.member?, entry.member?.in_place.due?)));
    let (entry, member, change) = due.min_by_key(|(entry, member, change)| {
        (*change, view.leader() == Some(entry.listed.id), member.created)
    })?;

    let blocker = view
        .voters
        .iter()
        .filter_map(|other| other.member)
        .filter(|other| other.name != member.name)
        .find_map(|other| Some((other, unproven(view.world, other, change, view.now)?)));
    if let Some((other, cause)) = blocker {
        // Other changes come before a wait that has no bound.
        let is_bounded = cause == Unproven::TooRecent && other.supervisor_responded;
        if !is_bounded {
            return None;
        }

        let reason = format!(
            "checking that {} keeps serving after its update in place; {}",
            other.name,
            progress(view)
        );
        return Some(Decision::wait(WaitingOn::Evidence, Operation::on_cluster(OperationKind::Roll), reason));
    }

    if change != InPlaceChange::MoreResources && view.may_lose(entry).is_err() {
        return None;
    }

    Some(update(member, &progress(view)))
}

/// Reports an update that cannot go on yet.
pub(crate) fn wait(view: &View<'_>) -> Option<Decision> {
    if let Some(reason) = stopped(view) {
        return Some(Decision::wait(WaitingOn::Administrator, None, reason));
    }

    let reason = unfinished(view.world)?;
    Some(Decision::wait(WaitingOn::Member, Operation::on_cluster(OperationKind::Roll), reason))
}

fn update(member: &Member, detail: &str) -> Decision {
    Decision::act(
        Operation::on_draining(OperationKind::Roll, Some(member)),
        vec![Step::UpdateInPlace { name: member.name.clone() }],
        format!("applying spec.podTemplate to {} without a restart; {detail}", member.name),
    )
}
