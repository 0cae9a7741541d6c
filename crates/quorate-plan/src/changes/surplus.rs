//! Selects the voters to remove when scaling in.

use std::cmp::Reverse;

use super::storage_replacement;
use crate::{
    view::{ListedMember, View},
    world::Incarnation,
};

/// Returns the surplus voters, in the order of their removal.
pub fn surplus<'v, 'a>(view: &'v View<'a>) -> Vec<&'v ListedMember<'a>> {
    let mut staying: Vec<_> = view.managed_voters().collect();
    let mut departing = Vec::new();
    while staying.len() > view.world.desired_size() {
        let Some(next) = victim(view, &staying) else { break };
        staying.retain(|entry| entry.listed.id != next.listed.id);
        departing.push(next);
    }
    departing
}

/// Selects the next voter to remove. In order of preference, that is a voter that is unhealthy, already
/// drained, closed to clients, due for replacement, in the most crowded zone, on the most crowded node, or the youngest.
fn victim<'v, 'a>(view: &View<'a>, voters: &[&'v ListedMember<'a>]) -> Option<&'v ListedMember<'a>> {
    let zone = |member: &Incarnation| view.world.host_of(member).map(|host| host.zone.as_str());
    let members = || voters.iter().filter_map(|entry| entry.incarnation);
    let next = voters.iter().min_by_key(|entry| {
        let member = entry.incarnation;
        let neighbours = member.map(|member| {
            let in_zone = members().filter(|other| zone(other) == zone(member)).count();
            (in_zone, members().filter(|other| other.node == member.node).count())
        });
        (
            entry.healthy(view.world),
            // Drained comes before closed. A drained member no longer counts as closed, and would otherwise
            // be kept after all.
            !entry.is_drained(),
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
