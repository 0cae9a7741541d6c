//! Members that do not run are started on the data they have.

use jiff::Timestamp;

use crate::{
    changes::{admission, start},
    decision::Decision,
    view::{Seat, View},
    world::World,
};

/// Every member that etcd knows may run, on the data it has.
pub fn listed(view: &View<'_>) -> Option<Decision> {
    let untold = |seat: &&Seat<'_>| admission::untold(view, seat);
    let listed: Vec<_> =
        view.seats().filter(|seat| !untold(seat)).filter_map(|seat| seat.incarnation).collect();
    start::decide(view.world, &listed, view.now)
}

/// While nobody confirms the member list, every member that was told how to enter the cluster.
pub fn without_quorum(world: &World, now: Timestamp) -> Option<Decision> {
    start::decide(world, &world.incarnations.iter().collect::<Vec<_>>(), now)
}
