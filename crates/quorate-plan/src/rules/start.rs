//! Starts stopped members with their existing data.

use jiff::Timestamp;

use crate::{
    changes::{admission, start},
    decision::Decision,
    view::View,
    world::World,
};

/// Starts the stopped members that are in etcd's member list.
pub(crate) fn listed(view: &View<'_>) -> Option<Decision> {
    let listed: Vec<_> = view
        .listed_members()
        .filter(|entry| !admission::needs_admission(view, entry))
        .filter_map(|entry| entry.member)
        .collect();
    start::decide(view.world, &listed, view.now)
}

/// Starts all stopped members that were admitted, because no confirmed member list is available.
pub(crate) fn without_quorum(world: &World, now: Timestamp) -> Option<Decision> {
    start::decide(world, &world.members.iter().collect::<Vec<_>>(), now)
}
