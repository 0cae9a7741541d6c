//! How far a roll is, and whether it can go on.

use super::{
    recipe::{self, difference},
    recreate::{fails, touched},
};
use crate::{
    decision::Operation,
    view::{Seat, View},
    world::Incarnation,
};

/// How far the roll is, such as `1 of 3 members changed`.
pub fn progress(view: &View<'_>) -> String {
    let members: Vec<_> = view.seats().filter_map(|seat| seat.incarnation).collect();
    let changed = members.iter().filter(|one| difference(view.world, one).is_none()).count();
    format!("{changed} of {} members changed", members.len())
}

/// Why a member is recreated, in words.
pub fn words(view: &View<'_>, one: &Incarnation) -> String {
    let difference = difference(view.world, one).unwrap_or_default();
    format!("made anew, since the spec changed ({difference}; {})", progress(view))
}

/// The change of a member as the status shows it.
pub fn operation(view: &View<'_>, seat: &Seat<'_>) -> Operation {
    Operation::on_draining(recipe::kind(view.world, seat.incarnation), seat.incarnation)
}

/// Whether a member may fail for what it was made from: no other one serves with the same.
pub fn on_trial(view: &View<'_>, one: &Incarnation) -> bool {
    let same = |other: &Incarnation| {
        (other.version, &other.options, &other.transport, &other.behind)
            == (one.version, &one.options, &one.transport, &one.behind)
    };
    !view.healthy().any(|seat| seat.incarnation.is_some_and(same))
}

/// Whether no other voter that was changed is still to come back.
pub fn unhindered(view: &View<'_>, seat: &Seat<'_>) -> bool {
    let out = |other: &&Seat<'_>| {
        let touched = other.incarnation.is_some_and(|one| touched(view.world, one));
        !other.healthy(view.world) && other.data_fault().is_none() && touched
    };
    // One that was only told to drain, for another reason, comes after one that has what the spec says or fails.
    let order = |other: &&Seat<'_>| {
        let one = other.incarnation;
        (one.is_some_and(|one| difference(view.world, one).is_some()), !one.is_some_and(fails))
    };
    view.voters.iter().filter(out).min_by_key(order).is_none_or(|other| other.listed.id == seat.listed.id)
}

/// A member that came back has the writes of the others before the next one goes.
pub fn lagging(view: &View<'_>) -> Option<String> {
    let reports = || view.healthy().filter_map(|seat| Some((seat, seat.incarnation?.report.as_ref()?)));
    let newest = reports().map(|(_, report)| report.raft_index).max()?;
    let (seat, behind) = reports()
        .map(|(seat, report)| (seat, newest.saturating_sub(report.applied_index)))
        .max_by_key(|(_, behind)| *behind)?;
    (behind > view.world.policy.catch_up)
        .then(|| format!("waiting for {} to catch up: {behind} of {newest} entries behind", seat.label()))
}
