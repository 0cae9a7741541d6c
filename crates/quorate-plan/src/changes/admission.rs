//! What a member that joins is told of the cluster.

use crate::{
    view::{Seat, View},
    world::{Admission, ClusterState, Incarnation, Listed, Peer},
};

/// Whether it would start with a member list that is not true any more: etcd refuses that, and its place is wasted.
pub fn untold(view: &View<'_>, seat: &Seat<'_>) -> bool {
    seat.listed.learner && seat.incarnation.is_some_and(|one| admission_due(view, seat, one).is_some())
}

/// What the learner has to be told: at first, and again when the membership changed before it ever started.
pub fn admission_due(view: &View<'_>, seat: &Seat<'_>, one: &Incarnation) -> Option<Admission> {
    let mut initial_cluster: Vec<Peer> = view.seats().flat_map(entries).collect();
    initial_cluster.sort();
    let told = one.admission.as_ref();
    if told.is_some_and(|told| one.data.started || told.initial_cluster == initial_cluster) {
        return None;
    }
    Some(Admission {
        state: ClusterState::Existing,
        initial_cluster,
        token: format!("{}-{}", view.world.cluster, view.world.uid),
        id: Some(seat.listed.id),
    })
}

/// A member may be reached under two URLs; etcd compares those in its list, and wants any name beside them that no other has.
fn entries(seat: &Seat<'_>) -> Vec<Peer> {
    let Listed { id, name, peer_urls, .. } = seat.listed;
    let name = seat.incarnation.map_or(name, |one| &one.name.0);
    let name = if name.is_empty() || seat.old.is_some() { id.to_string() } else { name.clone() };
    peer_urls.iter().map(|url| Peer { name: name.clone(), url: url.clone() }).collect()
}
