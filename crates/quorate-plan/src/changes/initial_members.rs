//! The initial members of a cluster: their names, member template and bootstrap configuration.

use crate::{
    configuration::{self, Subject},
    name::MemberName,
    step::Step,
    timing, tls_migration,
    transport::{Listen, PeerDomain, Scheme},
    world::{Admission, ClusterState, MemberConfig, Peer, World},
};

/// Returns the number of initial members.
pub(crate) fn initial_size(world: &World) -> usize {
    if world.desired.restores {
        1
    } else {
        world.desired.size.get()
    }
}

/// Returns the steps that reserve the initial members with their full bootstrap configuration. This is for
/// platforms where member addresses are known in advance.
pub(crate) fn reserve_all(world: &World, domain: &PeerDomain) -> Vec<Step> {
    let initial_members: Vec<_> = names(world).take(initial_size(world)).collect();

    let scheme = match member_config(world).transport.peer.listen {
        Listen::Plain => Scheme::Http,
        Listen::Both | Listen::Tls => Scheme::Https,
    };
    let admission = Admission {
        state: ClusterState::New,
        initial_cluster: initial_members
            .iter()
            .map(|(_, name)| Peer { name: name.0.clone(), url: domain.peer_url(name, scheme) })
            .collect(),
        token: token(world, initial_members.first().map(|(_, name)| name)),
        id: None,
    };

    initial_members
        .into_iter()
        .map(|initial_member| reserve(world, initial_member, Some(&admission)))
        .collect()
}

/// Returns the next member names to allocate, each with its serial.
pub(crate) fn names(world: &World) -> impl Iterator<Item = (u64, MemberName)> {
    let serials = (1..).map(|n| world.record.serial + n);
    serials.map(|serial| (serial, MemberName::nth(&world.cluster, &world.uid, serial)))
}

/// Returns the step that reserves an initial member.
pub(crate) fn reserve(
    world: &World,
    (serial, name): (u64, MemberName),
    admission: Option<&Admission>,
) -> Step {
    Step::Reserve {
        name,
        serial,
        config: member_config(world),
        admission: admission.cloned(),
        predecessor: None,
    }
}

/// Returns what an initial member is built from. Its heartbeat interval and
/// election timeout must be compatible with those of members that already exist.
fn member_config(world: &World) -> Box<MemberConfig> {
    let others = world.members.iter().map(|member| &member.options);
    let mut chosen = configuration::choose(world, Subject::Founding).configuration;
    chosen.options = timing::joining(others, &chosen.options);

    // `serverOnly` stays off, because authentication may be disabled in restored data.
    Box::new(configuration::build(world, chosen, tls_migration::founding(world), false))
}

/// Returns a cluster token that is unique to this bootstrap attempt. etcd derives IDs from the token, so a
/// leftover process of another attempt is never mistaken for a member.
pub(crate) fn token(world: &World, first: Option<&MemberName>) -> String {
    let attempt = first.map_or("", MemberName::suffix);
    format!("{}-{}-{attempt}", world.desired.token.as_ref().unwrap_or(&world.cluster), world.uid)
}
