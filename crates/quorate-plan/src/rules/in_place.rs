//! Chooses the next member for a [change without a restart](crate::changes::in_place).

use jiff::Timestamp;

use crate::{
    changes::{
        in_place::{Unproven, changed, serves, stopped, unfinished, unproven},
        roll::progress,
    },
    configuration,
    decision::{Decision, Operation, OperationKind, WaitingOn},
    step::Step,
    view::View,
    world::{InPlaceChange, Incarnation, World},
};

/// Updates a member that has nothing to lose, and adds resources to a cluster in trouble. Neither needs a quorum.
pub fn relieve(world: &World, now: Timestamp) -> Option<Decision> {
    if configuration::is_rejected(world) {
        return None;
    }

    let restored = world.successor.as_ref().and_then(|successor| successor.member.as_ref());
    let is_in_trouble = |member: &Incarnation| {
        member.data.started && (!serves(member) || !member.resources.shortages.is_empty())
    };
    let may_update = |member: &&Incarnation| match member.in_place.due {
        None => false,
        Some(_) if !member.data.started => true,
        Some(InPlaceChange::MoreResources) => world.incarnations.iter().any(is_in_trouble),
        Some(change) => has_nothing_to_lose(world, member, change, now),
    };
    let member = (world.incarnations.iter().filter(may_update))
        .min_by_key(|member| (serves(member), member.unready_since))
        .or(restored.filter(|member| member.in_place.due.is_some()))?;
    Some(update(member, "the change may help a member to serve"))
}

/// A member that fails after another member got the change may only have lost its quorum, and must be able to return.
fn has_nothing_to_lose(world: &World, member: &Incarnation, change: InPlaceChange, now: Timestamp) -> bool {
    let down_since = match member.unready_since {
        _ if serves(member) => return false,
        Some(since) => since,
        None if !member.running() => Timestamp::MIN,
        // The missing label may be what keeps the reconciler from reaching the member.
        None if change == InPlaceChange::Metadata && !member.supervisor_responded => now,
        None => return false,
    };
    !world.incarnations.iter().any(|other| {
        changed(other).is_some_and(|at| Some(at) > changed(member) && at <= down_since)
            && unproven(world, other, change, now).is_some()
    })
}

/// Updates the next healthy voter, the leader last.
pub fn next(view: &View<'_>) -> Option<Decision> {
    if configuration::is_rejected(view.world) {
        return None;
    }

    let due = view
        .voters
        .iter()
        .filter_map(|entry| Some((entry, entry.incarnation?, entry.incarnation?.in_place.due?)));
    let (entry, member, change) = due.min_by_key(|(entry, member, change)| {
        (*change, view.leader() == Some(entry.listed.id), member.created)
    })?;

    let others = view
        .voters
        .iter()
        .filter_map(|other| other.incarnation)
        .filter(|other| other.name != member.name);
    let mut blocking =
        others.filter_map(|other| Some((other, unproven(view.world, other, change, view.now)?)));
    match blocking.next() {
        None => (change == InPlaceChange::MoreResources || view.may_lose(entry).is_ok())
            .then(|| update(member, &progress(view))),
        Some((other, Unproven::TooRecent)) if other.supervisor_responded => Some(Decision::wait(
            WaitingOn::Evidence,
            Operation::on_cluster(OperationKind::Roll),
            format!(
                "checking that {} keeps serving after its update in place; {}",
                other.name,
                progress(view)
            ),
        )),
        // These waits have no bound, so other changes come first.
        Some(_) => None,
    }
}

/// Reports an update that cannot go on yet.
pub fn wait(view: &View<'_>) -> Option<Decision> {
    if let Some(reason) = stopped(view) {
        return Some(Decision::wait(WaitingOn::Administrator, None, reason));
    }
    Some(Decision::wait(
        WaitingOn::Member,
        Operation::on_cluster(OperationKind::Roll),
        unfinished(view.world)?,
    ))
}

fn update(member: &Incarnation, detail: &str) -> Decision {
    Decision::act(
        Operation::on_draining(OperationKind::Roll, Some(member)),
        vec![Step::UpdateInPlace { name: member.name.clone() }],
        format!("applying spec.podTemplate to {} without a restart; {detail}", member.name),
    )
}
