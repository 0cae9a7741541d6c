//! Selects the voters to remove when scaling in.

use std::cmp::Reverse;

use super::outgoing;
use crate::view::{ListedMember, View};

/// Returns the surplus voters, in the order of their removal.
pub(crate) fn surplus<'v, 'a>(view: &'v View<'a>) -> Vec<&'v ListedMember<'a>> {
    let mut staying: Vec<_> = view.managed_voters().collect();
    let mut departing = Vec::new();

    while staying.len() > view.world.desired_size() {
        let Some(next) = next_to_remove(view, &staying) else {
            break;
        };
        staying.retain(|entry| entry.listed.id != next.listed.id);
        departing.push(next);
    }

    departing
}

/// Selects the next voter to remove. In order of preference, that is a voter that is unhealthy, unable to restart on its data,
/// already drained, closed to clients, due for replacement, in the most crowded zone, on the most crowded node, or the youngest.
fn next_to_remove<'v, 'a>(view: &View<'a>, voters: &[&'v ListedMember<'a>]) -> Option<&'v ListedMember<'a>> {
    let members = || voters.iter().filter_map(|entry| entry.member);
    voters.iter().copied().min_by_key(|entry| {
        let member = entry.member;
        (
            entry.is_healthy(view.world),
            member.is_none_or(|member| member.data.risk().is_none()),
            // Drained comes before closed, so that a removal that has begun is finished.
            !entry.is_drained(),
            // While a closed member stays, its clients never reconnect, which blocks the removal of any other
            // member.
            member.is_none_or(|member| member.closed.is_none()),
            Reverse(member.is_some_and(|member| outgoing::cause(view.world, member).is_some())),
            Reverse(member.map(|member| view.world.neighbors(member, members()))),
            Reverse(member.map(|member| member.created)),
        )
    })
}
