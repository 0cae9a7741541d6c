//! Who goes when there are too many voters.

use std::{cmp::Reverse, collections::BTreeMap};

use super::storage_replacement;
use crate::{
    view::{Seat, View},
    world::Incarnation,
};

/// The voters that are too many, in the order in which they go.
pub fn surplus<'v, 'a>(view: &'v View<'a>) -> Vec<&'v Seat<'a>> {
    let mut staying: Vec<_> = view.own_voters().collect();
    let mut going = Vec::new();
    while staying.len() > view.world.wanted() {
        let Some(next) = victim(view, &staying) else { break };
        staying.retain(|seat| seat.listed.id != next.listed.id);
        going.push(next);
    }
    going
}

/// Who goes next: unhealthy first, then one that clients were already told to leave, then one that they are not sent to, then
/// one that would be replaced anyway, then from the most crowded zone or node, then the youngest.
fn victim<'v, 'a>(view: &View<'a>, voters: &[&'v Seat<'a>]) -> Option<&'v Seat<'a>> {
    // A host has one member, so only its zone can be crowded.
    let place = |one: &'a Incarnation| {
        view.world.hosts.iter().find(|host| host.name == one.node).map_or(&*one.node, |host| &*host.zone)
    };
    let mut crowd: BTreeMap<&str, usize> = BTreeMap::new();
    for one in voters.iter().filter_map(|seat| seat.incarnation) {
        *crowd.entry(place(one)).or_default() += 1;
    }
    let next = voters.iter().min_by_key(|seat| {
        let one = seat.incarnation;
        let neighbours = one.and_then(|one| crowd.get(place(one))).copied().unwrap_or_default();
        (
            seat.healthy(view.world),
            // Before those that are closed: once it is told, a member is not closed any more, and would stay after all.
            !seat.begun(),
            // While it stays, its clients are never back, and nobody else may go.
            one.is_none_or(|one| one.closed.is_none()),
            Reverse(one.is_some_and(|one| storage_replacement::due(view.world, one).is_some())),
            Reverse(neighbours),
            Reverse(one.map(|one| one.created)),
        )
    })?;
    Some(next)
}
