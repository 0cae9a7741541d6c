//! Rolling updates and rolling restarts, one member at a time.
//!
//! Each member keeps its template until the rolling update reaches it, even if it restarts in the meantime,
//! so a bad spec never affects more than one member. The update stops at a member that does not become
//! healthy. Unhealthy members are updated first, so that member is the first to get a corrected spec.

use crate::{
    changes::{
        departure::{self, Purpose},
        obstacles, outgoing,
        roll::{lagging, may_update_next, operation, progress, recreate_reason},
        stall::{blocking_voter, stopped, unready_reason},
        template::{self, difference},
        upgrade,
    },
    configuration,
    decision::{Decision, Operation, WaitingOn},
    view::{ListedMember, View},
    world::World,
};

/// Updates a running but unhealthy voter before any healthy voter, because the update may fix it.
pub(crate) fn update_unhealthy(view: &View<'_>) -> Option<Decision> {
    let entry = view
        .voters
        .iter()
        .filter(|entry| is_running_but_unhealthy(view.world, entry))
        .find(|entry| can_change(view, entry) && may_update_next(view, entry))?;

    obstacles::missing_trials(view, entry).or_else(|| change(view, entry))
}

fn is_running_but_unhealthy(world: &World, entry: &ListedMember<'_>) -> bool {
    let is_running = entry
        .member
        .is_some_and(|member| member.running() && world.unreachable_reason(member).is_none());
    is_running && !entry.is_healthy(world)
}

/// Waits for an updated voter to become healthy while other members still have to be updated.
pub(crate) fn wait(view: &View<'_>) -> Option<Decision> {
    let outdated_member = view
        .listed_members()
        .filter_map(|entry| entry.member)
        .find(|member| difference(view.world, member).is_some())?;
    let entry = blocking_voter(view)?;
    let member = entry.member?;

    let reason = stopped(view).unwrap_or_else(|| {
        format!(
            "waiting for {} to become healthy: {}; {}",
            member.name,
            unready_reason(member, "not ready yet"),
            progress(view)
        )
    });
    let operation = Operation {
        kind: template::kind(view.world, Some(outdated_member)),
        member: Some(member.name.clone()),
        since: member.draining_since(),
    };
    Some(Decision::wait(WaitingOn::Member, operation, reason))
}

/// Updates or restarts the next healthy voter, the leader last.
pub(crate) fn next(view: &View<'_>) -> Option<Decision> {
    let leader = view.leader();
    let entry = view.voters.iter().filter(|entry| can_change(view, entry)).min_by_key(|entry| {
        let member = entry.member;
        let is_open = member.is_none_or(|member| member.closed.is_none());
        // A member on a drained node cannot restart, and must not hold up the others.
        let must_wait = member.is_some_and(|member| outgoing::is_on_drained_node(view.world, member));
        (
            must_wait,
            !entry.is_drained(),
            is_open,
            leader == Some(entry.listed.id),
            member.map(|member| member.created),
        )
    })?;

    // The trials also precede the preparation of a minor version change.
    if let Some(trials) = obstacles::missing_trials(view, entry) {
        return Some(trials);
    }
    if let Some(reason) = lagging(view) {
        return Some(Decision::wait(WaitingOn::CatchUp, operation(view, entry), reason));
    }

    change(view, entry)
}

/// Reports an update or restart that does not begin, because a member could not start again.
pub(crate) fn wait_for_preparation(view: &View<'_>) -> Option<Decision> {
    let mut due = view.voters.iter().filter(|entry| is_due(view, entry));
    let Some(obstacle) = due.find_map(|entry| obstacles::to_restart(view, entry)) else {
        let rejection = configuration::rejection_by_failure(view.world, view.now)?;
        return Some(Decision::wait(WaitingOn::Preparation, None, rejection));
    };

    let reason = stopped(view).unwrap_or_else(|| format!("the requested restart waits, because {obstacle}"));
    Some(Decision::wait(WaitingOn::Preparation, None, reason))
}

fn can_change(view: &View<'_>, entry: &ListedMember<'_>) -> bool {
    is_due(view, entry) && obstacles::to_restart(view, entry).is_none()
}

/// Returns whether a voter has a pending restart, or an update that it can receive.
fn is_due(view: &View<'_>, entry: &ListedMember<'_>) -> bool {
    entry
        .member
        .is_some_and(|member| member.restart_due(view.now) || template::next(view.world, member).is_some())
}

fn change(view: &View<'_>, entry: &ListedMember<'_>) -> Option<Decision> {
    let member = entry.member?;
    let config = template::next(view.world, member);
    if let Some(config) = &config
        && let Some(preparation) = upgrade::prepare(view, entry, config.version)
    {
        return Some(preparation);
    }

    let reason = match config {
        Some(_) => recreate_reason(view, member),
        None => format!("restarting {} on request", member.name),
    };
    Some(departure::decide(view, entry, Purpose::Change, &reason))
}
