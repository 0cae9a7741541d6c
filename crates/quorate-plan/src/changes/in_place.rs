//! Changes that need no restart, but can still keep a member from serving: CPU, memory, labels and annotations.
//!
//! Such a change reaches one member. The next member follows when the first has served with it for long enough.

use std::time::Duration;

use jiff::Timestamp;

use super::roll::progress;
use crate::{
    configuration,
    view::View,
    world::{DriftCause, InPlaceChange, Member, Process, Shortage, World, waited},
};

/// How long a guard needs to report a shortage: four samples of 5 s, and a margin.
const SHORTAGE_DELAY: Duration = Duration::from_secs(25);
/// How long a guard keeps reporting a shortage that has ended: seven samples, and a margin.
const RECOVERY_DELAY: Duration = Duration::from_secs(40);

/// Why a member is no proof yet that its last change works.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Unproven {
    NotServing,
    /// The platform is still applying the change, in place or with a new Pod.
    Unapplied,
    /// A failure could still show.
    TooRecent,
}

/// Returns why `member` holds up this change of another member.
pub(crate) fn unproven(
    world: &World,
    member: &Member,
    next: InPlaceChange,
    now: Timestamp,
) -> Option<Unproven> {
    let needs_new_pod = member
        .drift
        .as_ref()
        .is_some_and(|drift| drift.cause == DriftCause::InPlaceUpdate);
    if needs_new_pod && member.in_place.due.is_none() && serves(member) {
        return Some(Unproven::Unapplied);
    }

    let period = match next {
        InPlaceChange::MoreResources => Duration::ZERO,
        InPlaceChange::Metadata => world.policy.settle_delay,
        InPlaceChange::FewerResources => SHORTAGE_DELAY,
    };
    let is_recent = waited(changed_at(member)?, now) < period;

    let has_earlier_edit = member.in_place.due.is_some();
    if has_earlier_edit {
        return if is_recent && serves(member) {
            Some(Unproven::TooRecent)
        } else {
            None
        };
    }

    if !serves(member) {
        return Some(Unproven::NotServing);
    }
    if member.resources.pending_resize.is_some() {
        return Some(Unproven::Unapplied);
    }

    let awaits_measurement = next == InPlaceChange::FewerResources && !is_measured(world, member, now);
    if is_recent || awaits_measurement {
        return Some(Unproven::TooRecent);
    }

    None
}

/// Returns whether [`harm`] would have shown by now. A restart resets the guard's measurements, and the guard may itself
/// be too throttled to respond.
fn is_measured(world: &World, member: &Member, now: Timestamp) -> bool {
    let has_run_long_enough =
        matches!(member.process, Process::Running { since } if waited(since, now) >= SHORTAGE_DELAY);
    let is_undecided = reached_limit(world, member).is_some() && may_report_old_shortage(member, now);

    has_run_long_enough && member.supervisor_responded && !is_undecided
}

/// The correction of an edit raises the limit of the first member, while it lowers that of the others.
fn may_report_old_shortage(member: &Member, now: Timestamp) -> bool {
    member.resources.has_raised_limit
        && member.in_place.changed.is_some_and(|at| waited(at, now) < RECOVERY_DELAY)
}

/// Returns the evidence that a lower limit hurts `member`, while other members have yet to get that limit.
///
/// A restart of the member erases this evidence, so the caller has to store it.
pub(crate) fn harm(world: &World, member: &Member, now: Timestamp) -> Option<String> {
    let resources = &member.resources;
    let lacks_change = member.in_place.due.is_some()
        || resources.awaits_lower_cpu_limit
        || resources.awaits_lower_memory_limit;
    if lacks_change {
        return None;
    }

    // A lower limit can kill etcd before the platform confirms the resize.
    let requested_at = resources.resized.or(member.in_place.changed)?;
    let was_killed = resources
        .oom_killed
        .is_some_and(|at| at.as_second() >= requested_at.as_second());
    if was_killed && is_lowering_memory_limit(world) {
        return Some("it ran out of memory with the lower resources.limits.memory".into());
    }

    if may_report_old_shortage(member, now) {
        return None;
    }

    reached_limit(world, member).map(|limit| format!("it reaches the lower {limit}"))
}

/// Names a limit that `member` reaches, and that is about to be lowered for another member.
fn reached_limit(world: &World, member: &Member) -> Option<&'static str> {
    let shortages = &member.resources.shortages;
    if shortages.contains(&Shortage::NearMemoryLimit) && is_lowering_memory_limit(world) {
        return Some("resources.limits.memory");
    }
    if shortages.contains(&Shortage::Throttled) && is_lowering_cpu_limit(world) {
        return Some("resources.limits.cpu");
    }

    None
}

fn is_lowering_memory_limit(world: &World) -> bool {
    world.members.iter().any(|member| member.resources.awaits_lower_memory_limit)
}

fn is_lowering_cpu_limit(world: &World) -> bool {
    world.members.iter().any(|member| member.resources.awaits_lower_cpu_limit)
}

/// Returns when a member last got new settings. A recreated member stays drained until it serves.
pub(crate) fn changed_at(member: &Member) -> Option<Timestamp> {
    if serves(member) {
        member.in_place.changed
    } else {
        member.in_place.changed.max(member.draining_since())
    }
}

/// Returns whether a member serves. Unlike the health of a listed member, this needs no member list.
pub(crate) fn serves(member: &Member) -> bool {
    member.running() && member.report.as_ref().is_some_and(|report| report.ready)
}

/// Returns why the change does not go on to the remaining members, if an updated member fails with it.
pub(crate) fn stopped(view: &View<'_>) -> Option<String> {
    if configuration::is_rejected(view.world) {
        return None;
    }

    let members = || view.voters.iter().filter_map(|entry| entry.member);
    let (next, previous) = members()
        .filter_map(|member| Some((member.in_place.due?, member.in_place.changed)))
        .max()?;
    let failing = members()
        .filter(|member| member.in_place.changed > previous && member.draining.is_none())
        .find(|member| unproven(view.world, member, next, view.now) == Some(Unproven::NotServing))?;

    Some(format!(
        "the update in place stopped at {}: it is not serving; {}, the others are unchanged; fix or revert spec.podTemplate",
        failing.name,
        progress(view)
    ))
}

/// Names a member that does not have these settings of the spec yet. A member that holds up the others comes first.
pub(crate) fn unfinished(world: &World) -> Option<String> {
    if configuration::is_rejected(world) {
        return None;
    }

    let (due, updated): (Vec<_>, Vec<_>) =
        world.members.iter().partition(|member| member.in_place.due.is_some());
    for member in updated {
        if member.drift.is_none()
            && let Some(cause) = &member.resources.pending_resize
        {
            return Some(format!("{} is not resized yet: {cause}", member.name));
        }
    }

    due.first()
        .map(|member| format!("{} is still to be updated in place", member.name))
}
