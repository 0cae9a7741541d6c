//! Changes that need no restart, but can still keep a member from serving: CPU, memory, labels and annotations.
//!
//! Such a change reaches one member. The next member follows when the first has served with it for long enough.

use std::time::Duration;

use jiff::Timestamp;

use super::roll::progress;
use crate::{
    view::View,
    world::{InPlaceChange, Incarnation, Shortage, World, waited},
};

/// How long a guard needs to report a shortage: four samples of 5 s, and a margin.
const SHORTAGE_DELAY: Duration = Duration::from_secs(25);

/// Why a member is no proof yet that its last change works.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Doubt {
    NotServing,
    /// The member reaches its new limit of CPU or memory.
    AtLimit,
    /// The platform is still applying the change.
    Unapplied,
    /// A failure could still show.
    TooRecent,
}

/// Returns why `member` holds up this change of another member.
pub fn doubt(world: &World, member: &Incarnation, next: InPlaceChange, now: Timestamp) -> Option<Doubt> {
    let age = waited(changed(member)?, now);
    let (period, takes_away) = match next {
        InPlaceChange::MoreResources => (Duration::ZERO, false),
        InPlaceChange::Metadata => (world.policy.settle, false),
        InPlaceChange::FewerResources => (SHORTAGE_DELAY, true),
    };
    let limits = [Shortage::Throttled, Shortage::NearMemoryLimit];
    let is_at_limit = takes_away && limits.iter().any(|limit| member.resources.shortages.contains(limit));
    match member.in_place.due {
        None if !serves(member) => Some(Doubt::NotServing),
        None if member.resources.pending_resize.is_some() => Some(Doubt::Unapplied),
        None if is_at_limit => Some(Doubt::AtLimit),
        // The guard reports a shortage, and may itself be too throttled to respond.
        None => (age < period || (takes_away && !member.supervisor_responded)).then_some(Doubt::TooRecent),
        // The member has an earlier edit of the spec.
        Some(_) => (age < period && serves(member)).then_some(Doubt::TooRecent),
    }
}

/// Returns when a member last got new settings. A recreated member stays drained until it serves.
pub fn changed(member: &Incarnation) -> Option<Timestamp> {
    member.in_place.changed.max(member.draining_since().filter(|_| !serves(member)))
}

/// Returns whether a member serves. Unlike the health of a listed member, this needs no member list.
pub fn serves(member: &Incarnation) -> bool {
    member.running() && member.report.as_ref().is_some_and(|report| report.ready)
}

/// Returns why the change does not go on to the remaining members, if an updated member fails with it.
pub fn stopped(view: &View<'_>) -> Option<String> {
    let members = || view.voters.iter().filter_map(|entry| entry.incarnation);
    let (next, previous) =
        members().filter_map(|member| Some((member.in_place.due?, member.in_place.changed))).max()?;
    members().filter(|member| member.in_place.changed > previous && member.draining.is_none()).find_map(|member| {
        let failure = match doubt(view.world, member, next, view.now)? {
            Doubt::NotServing => "it is not serving",
            Doubt::AtLimit => "it reaches its new limit of CPU or memory",
            Doubt::Unapplied | Doubt::TooRecent => return None,
        };
        Some(format!(
            "the update in place stopped at {}: {failure}; {}, the others are unchanged; fix or revert spec.podTemplate",
            member.name,
            progress(view)
        ))
    })
}

/// Names a member that does not have these settings of the spec yet. A member that holds up the others comes first.
pub fn unfinished(world: &World) -> Option<String> {
    let (due, updated): (Vec<_>, Vec<_>) =
        world.incarnations.iter().partition(|member| member.in_place.due.is_some());
    let resize = updated.iter().filter(|member| member.drift.is_none()).find_map(|member| {
        Some(format!("{} is not resized yet: {}", member.name, member.resources.pending_resize.as_ref()?))
    });
    resize.or_else(|| Some(format!("{} is still to be updated in place", due.first()?.name)))
}
