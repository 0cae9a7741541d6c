//! Replaces misplaced members one at a time, if the spec allows it. A member is misplaced when only a new
//! member can fix its placement, for example because its volume is too small or its host is being removed.

use super::{
    departure::{self, Purpose},
    roll,
};
use crate::{
    decision::{Decision, Operation, OperationKind},
    evidence, hosts,
    view::{ListedMember, View},
    world::{Incarnation, World},
};

/// Returns why a misplaced member must be replaced, or `None` if it is not misplaced or the spec keeps it.
pub fn due<'a>(world: &World, member: &'a Incarnation) -> Option<&'a str> {
    member.misplaced.as_deref().filter(|_| world.desired.replaces_misplaced)
}

/// Replaces a misplaced voter that is crash looping, for example on a full volume. A new volume may fix the
/// crash, and no healthy voter has to be taken down.
///
/// Does nothing while the members' data diverges, because this voter may hold the correct copy. Also does
/// nothing if the spec may be the cause of the crash, because the replacement would fail too.
pub fn next_failing(view: &View<'_>) -> Option<Decision> {
    if view.data_differs() {
        return None;
    }
    let helps = |member: &Incarnation| {
        let for_its_place = |log: &str| evidence::reports_full_disk(log) || !roll::is_unproven(view, member);
        due(view.world, member).is_some() && member.crash_loop_log().is_some_and(for_its_place)
    };
    let entry = view.voters.iter().find(|entry| entry.incarnation.is_some_and(helps))?;
    replace(view, entry)
}

/// Replaces the next misplaced voter, the leader last. Does nothing while any voter is unhealthy.
pub fn next(view: &View<'_>) -> Option<Decision> {
    if view.healthy().count() < view.managed_voters().count() {
        return None;
    }
    let leader = view.leader();
    let wrong =
        |entry: &&ListedMember<'_>| entry.incarnation.is_some_and(|member| due(view.world, member).is_some());
    let entry = view.voters.iter().filter(wrong).min_by_key(|entry| {
        (!entry.is_drained(), leader == Some(entry.listed.id), entry.incarnation.map(|member| member.created))
    })?;
    if let Some(reason) = roll::lagging(view) {
        let member = entry.incarnation.map(|member| member.name.clone());
        let operation = Operation { kind: OperationKind::Replace, member, since: None };
        return Some(Decision::wait(operation, reason));
    }
    replace(view, entry)
}

fn replace(view: &View<'_>, entry: &ListedMember<'_>) -> Option<Decision> {
    let reason = due(view.world, entry.incarnation?)?;
    let reason = format!("replacing {} because {reason} ({})", entry.label(), progress(view.world));
    // If the replacement cannot run on the same host, it needs a spare host.
    let host = view.world.host_of(entry.incarnation?).filter(|_| view.world.assigns_hosts());
    if host.is_some_and(|host| host.leaving || host.trouble.is_some())
        && let Err(none) = hosts::choose(&view.world.hosts)
    {
        return Some(Decision::wait(None, format!("{reason}, but {none}")));
    }
    Some(departure::decide_after_comparison(view, entry, Purpose::Replace, &reason))
}

/// Returns the `SpecApplied` message about misplaced members, or `None` if there are none.
pub fn pending(world: &World) -> Option<String> {
    world.record.cluster_id?;
    let wrong: Vec<_> = world
        .incarnations
        .iter()
        .filter_map(|member| Some(format!("{}: {}", member.name, member.misplaced.as_ref()?)))
        .collect();
    if wrong.is_empty() {
        return None;
    }
    let wrong = wrong.join("; ");
    Some(match world.desired.replaces_misplaced {
        true => format!("{}; still to be replaced: {wrong}", progress(world)),
        false => format!(
            "spec.storage is not applied to existing members, which keep their volumes ({wrong}); set \
             spec.storage.resizePolicy to Replace to replace them one at a time"
        ),
    })
}

fn progress(world: &World) -> String {
    let right = world.incarnations.iter().filter(|member| member.misplaced.is_none()).count();
    let description = if world.assigns_hosts() { "stay on their hosts" } else { "have the desired storage" };
    format!("{right} of {} members {description}", world.incarnations.len())
}
