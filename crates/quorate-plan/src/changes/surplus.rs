//! Selects the voters to remove when scaling in.

use std::{cmp::Reverse, collections::BTreeMap};

use super::storage_replacement;
use crate::{
    view::{Seat, View},
    world::Incarnation,
};

/// Returns the surplus voters, in the order of their removal.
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

/// Selects the next voter to remove. In order of preference, that is a voter that is unhealthy, already
/// drained, closed to clients, due for replacement, in the most crowded zone or node, or the youngest.
fn victim<'v, 'a>(view: &View<'a>, voters: &[&'v Seat<'a>]) -> Option<&'v Seat<'a>> {
    // Each host runs one member, so on hosts only a zone can be crowded.
    let place = |member: &'a Incarnation| {
        view.world
            .hosts
            .iter()
            .find(|host| host.name == member.node)
            .map_or(&*member.node, |host| &*host.zone)
    };
    let mut crowd: BTreeMap<&str, usize> = BTreeMap::new();
    for member in voters.iter().filter_map(|seat| seat.incarnation) {
        *crowd.entry(place(member)).or_default() += 1;
    }
    let next = voters.iter().min_by_key(|seat| {
        let member = seat.incarnation;
        let neighbours = member.and_then(|member| crowd.get(place(member))).copied().unwrap_or_default();
        (
            seat.healthy(view.world),
            // Drained comes before closed. A drained member no longer counts as closed, and would otherwise
            // be kept after all.
            !seat.is_drained(),
            // While a closed member stays, its clients never reconnect, which blocks the removal of any other
            // member.
            member.is_none_or(|member| member.closed.is_none()),
            Reverse(member.is_some_and(|member| storage_replacement::due(view.world, member).is_some())),
            Reverse(neighbours),
            Reverse(member.map(|member| member.created)),
        )
    })?;
    Some(next)
}
