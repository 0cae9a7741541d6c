//! The first members of a cluster: their names, what they are made from, and what they are told.

use super::{timing, tls_migration};
use crate::{
    name::MemberName,
    step::Step,
    transport::{Listen, PeerDomain, Scheme},
    world::{Admission, ClusterState, Peer, Recipe, World},
};

/// How many members form the cluster.
pub fn founders(world: &World) -> usize {
    if world.desired.restores { 1 } else { world.desired.size.get() }
}

/// Where addresses are known beforehand, the first members are told everything when their places are made.
pub fn found(world: &World, domain: &PeerDomain) -> Vec<Step> {
    let founders: Vec<_> = names(world).take(founders(world)).collect();
    let scheme = match recipe(world).transport.peer.listen {
        Listen::Plain => Scheme::Http,
        Listen::Both | Listen::Tls => Scheme::Https,
    };
    let admission = Admission {
        state: ClusterState::New,
        initial_cluster: founders
            .iter()
            .map(|(_, name)| Peer { name: name.0.clone(), url: domain.peer_url(name, scheme) })
            .collect(),
        token: token(world, founders.first().map(|(_, name)| name)),
        id: None,
    };
    founders.into_iter().map(|founder| reserve(world, founder, Some(&admission))).collect()
}

/// The names that are given out next, each with its serial.
pub fn names(world: &World) -> impl Iterator<Item = (u64, MemberName)> {
    let serials = (1..).map(|n| world.record.serial + n);
    serials.map(|serial| (serial, MemberName::nth(&world.cluster, &world.uid, serial)))
}

/// The step that makes one of them.
pub fn reserve(world: &World, (serial, name): (u64, MemberName), admission: Option<&Admission>) -> Step {
    Step::Reserve { name, serial, recipe: recipe(world), admission: admission.cloned() }
}

/// The first members are made from the spec as it is; those that are made later than others, with times that go with
/// theirs.
fn recipe(world: &World) -> Box<Recipe> {
    let others = world.incarnations.iter().map(|one| &one.options);
    let options = timing::joining(others, &world.desired.options);
    // Where certificates went away after the first place was made, the rest is made like that one.
    let transport = tls_migration::founding(world)
        .or_else(|| world.incarnations.first().map(|one| one.transport.clone()))
        .unwrap_or_default();
    Box::new(Recipe { version: world.desired.version, options, transport })
}

/// A token no other attempt has: IDs are made from it, so a straggler of another attempt is never taken for a member.
pub fn token(world: &World, first: Option<&MemberName>) -> String {
    let attempt = first.map_or("", MemberName::suffix);
    format!("{}-{}-{attempt}", world.desired.token.as_ref().unwrap_or(&world.cluster), world.uid)
}
