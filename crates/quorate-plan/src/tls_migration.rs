//! Switches members between plaintext and TLS, or between sets of trusted CAs, one member at a time and
//! without breaking connectivity.
//!
//! Enabling TLS takes three rounds: every member listens on both plaintext and TLS, each peer URL in etcd's
//! member list is changed to `https`, and every member drops its plaintext listener. Disabling TLS runs the
//! rounds in reverse. Two invariants always hold, however the spec changes in between:
//!
//! * While any peer URL in the member list is `https`, no listed member listens only on plaintext.
//! * While any peer URL is `http`, no listed member listens only on TLS.
//!
//! A member's next stage depends only on the observed state, so reverting the spec reverses the switch from
//! wherever it is.

use super::{lockout, trust};
use crate::{
    name::MemberName,
    security::desired_listeners,
    transport::{Channel, Listen, Scheme, Side, Transport},
    view::member_for,
    world::{Member, Membership, World},
};

/// Returns the final peer or client settings for all members, or `None` while a certificate problem blocks
/// changes to them.
fn goal(world: &World, side: Side) -> Option<Channel> {
    let listen = desired_listen(world, side);
    if listen == Listen::Plain {
        return Some(Channel::default());
    }
    if trust::obstacle(world, side).is_some() {
        return None;
    }

    Some(Channel { listen, trust: world.certificates.get(side).trusted() })
}

fn desired_listen(world: &World, side: Side) -> Listen {
    desired_listeners(&world.desired).get(side).listen
}

/// Returns the final scheme of the peer URLs, or `None` while a certificate problem blocks changes to them.
pub(crate) fn peer_scheme(world: &World) -> Option<Scheme> {
    Some(scheme(goal(world, Side::Peer)?.listen))
}

/// Returns the transport of a new cluster's initial members, or `None` while the certificates are not
/// available. It follows the spec directly, because there are no existing members to stay compatible with.
pub(crate) fn initial_transport(world: &World) -> Option<Transport> {
    Some(Transport { peer: goal(world, Side::Peer)?, client: goal(world, Side::Client)? })
}

/// Returns the transport of an initial member. During a certificate problem, it is that of an existing member. Without
/// one, the member gets the listeners of the spec, and cannot start until it has certificates.
pub(crate) fn founding(world: &World) -> Transport {
    initial_transport(world)
        .or_else(|| world.members.first().map(|member| member.transport.clone()))
        .unwrap_or_else(|| desired_listeners(&world.desired))
}

/// Returns the transport of the member on an adopted volume. The stored member list can have its `http` URL only if it
/// has accepted peers in plaintext before.
pub(crate) fn returning(world: &World, volume: &MemberName) -> Transport {
    let mut transport = founding(world);
    if transport.peer.listen == Listen::Plain {
        return transport;
    }

    let was_plaintext = world.plaintext_volumes.contains(volume);
    transport.peer.listen = if was_plaintext { Listen::Both } else { Listen::Tls };
    transport
}

/// Returns the side on which a member accepts plaintext although an initial member would not.
pub(crate) fn excess_plaintext(world: &World, member: &Member) -> Option<Side> {
    let initial = initial_transport(world)?;
    let accepts_plaintext = |transport: &Transport, side| transport.get(side).listen.has(Scheme::Http);

    Side::ALL
        .into_iter()
        .find(|side| accepts_plaintext(&member.transport, *side) && !accepts_plaintext(&initial, *side))
}

/// Returns a member's next transport on the way to the spec, or its current transport if it must wait.
pub(crate) fn next(world: &World, member: &Member) -> Transport {
    if world.record.cluster_id.is_none() {
        return initial_transport(world).unwrap_or_else(|| member.transport.clone());
    }

    let listed_members = ListedMembers::new(world);
    let current = &member.transport;

    let peer_goal = goal(world, Side::Peer);
    let peer = match &peer_goal {
        Some(goal) => stage(&current.peer, goal, listed_members.urls_are(scheme(goal.listen))),
        None => current.peer.clone(),
    };

    // Peer and client TLS change in the same round.
    let has_peer_goal = peer_goal.is_none_or(|goal| goal.listen == peer.listen);
    let client = match goal(world, Side::Client) {
        Some(goal) => {
            let is_old_scheme_unused = has_peer_goal && listed_members.clients_have(scheme(goal.listen));
            stage(&current.client, &goal, is_old_scheme_unused)
        }
        None => current.client.clone(),
    };

    Transport { peer, client: without_lockout(world, &current.client, client) }
}

/// Returns the client settings `next`, but with the current listeners while a change of those could lock Quorate out.
fn without_lockout(world: &World, current: &Channel, next: Channel) -> Channel {
    let is_held = lockout::leads_to_plaintext(current.listen, next.listen)
        && lockout::obstacle_to_plaintext(world).is_some();
    if !is_held {
        return next;
    }

    let trust = if next.listen == Listen::Plain {
        current.trust.clone()
    } else {
        next.trust
    };
    Channel { listen: current.listen, trust }
}

/// Returns the next stage of the peer or client settings.
fn stage(current: &Channel, goal: &Channel, is_old_scheme_unused: bool) -> Channel {
    let listen = match (current.listen, goal.listen) {
        (_, Listen::Both) => Listen::Both,
        (from, to) if from == to => to,
        (Listen::Both, to) if is_old_scheme_unused => to,
        _ => Listen::Both,
    };

    let trust = match (listen, goal.listen) {
        (Listen::Plain, _) => Default::default(),
        // The trusted CAs stay unchanged while TLS is being disabled.
        (_, Listen::Plain) => current.trust.clone(),
        _ => goal.trust.clone(),
    };

    Channel { listen, trust }
}

/// Returns the transport of a joining member. It listens like the existing members if they all match the
/// spec, and otherwise on both plaintext and TLS. It trusts the CAs that the spec selects, or else the CAs
/// that the existing members trust.
pub(crate) fn joining(world: &World) -> Transport {
    let listed_members = ListedMembers::new(world);
    let Transport { peer, client } =
        Transport::each(|side| joining_channel(world, &listed_members.members, side));

    // A new member must not be the first with a plaintext port while the others wait to get theirs.
    let channels = || listed_members.members.iter().map(|member| &member.transport.client);
    match channels().next() {
        Some(first) if channels().all(|channel| channel.listen == first.listen) => {
            Transport { peer, client: without_lockout(world, first, client) }
        }
        _ => Transport { peer, client },
    }
}

fn joining_channel(world: &World, members: &[&Member], side: Side) -> Channel {
    let goal = goal(world, side);
    let channels = || members.iter().map(|member| member.transport.get(side));

    let desired = goal.as_ref().map(|goal| goal.listen);
    let mut listeners = channels().map(|channel| channel.listen).chain(desired);
    let first = listeners.next().unwrap_or_else(|| desired_listen(world, side));
    let are_all_alike = listeners.all(|listen| listen == first);
    let listen = if are_all_alike { first } else { Listen::Both };
    if listen == Listen::Plain {
        return Channel::default();
    }

    let trust = match goal {
        Some(goal) if goal.listen != Listen::Plain => goal.trust,
        _ => channels().flat_map(|channel| channel.trust.clone()).collect(),
    };
    Channel { listen, trust }
}

/// Returns the peer URL to register for a joining member, with a scheme that every listed member can dial.
pub(crate) fn joining_url<'a>(world: &World, member: &'a Member) -> &'a str {
    let listed_members = ListedMembers::new(world);
    let desired = match goal(world, Side::Peer) {
        Some(goal) => scheme(goal.listen),
        None => listed_members.urls.first().copied().unwrap_or(Scheme::Http),
    };

    let chosen = if listed_members.peers_have(desired) {
        desired
    } else {
        desired.other()
    };
    member.peer_url_under(chosen).unwrap_or(&member.peer_url)
}

/// Describes the first difference between two transports, or returns `None` if they are equal.
pub(crate) fn difference(running: &Transport, desired: &Transport) -> Option<String> {
    for side in Side::ALL {
        let current = running.get(side);
        let next = desired.get(side);

        if current.listen != next.listen {
            return Some(format!("{side} TLS: {} → {}", current.listen.label(), next.listen.label()));
        }
        if current.trust != next.trust {
            return Some(format!("trusted {side} CAs: {} → {}", ca_names(current), ca_names(next)));
        }
    }

    None
}

fn ca_names(channel: &Channel) -> String {
    let names: Vec<_> = channel.trust.iter().map(|id| id.0.as_str()).collect();
    if names.is_empty() {
        "none".to_owned()
    } else {
        names.join(" + ")
    }
}

/// Returns the URL scheme to use once all members listen as `listen`.
fn scheme(listen: Listen) -> Scheme {
    if listen == Listen::Plain {
        Scheme::Http
    } else {
        Scheme::Https
    }
}

/// The members in etcd's member list, and the schemes of their peer URLs. Empty unless a quorum confirmed the
/// list.
struct ListedMembers<'a> {
    members: Vec<&'a Member>,
    urls: Vec<Scheme>,
}

impl<'a> ListedMembers<'a> {
    fn new(world: &'a World) -> Self {
        let list = match &world.membership {
            Membership::Known(list) => list.as_slice(),
            Membership::Unknown { .. } => &[],
        };

        Self {
            members: list.iter().filter_map(|listed| member_for(world, listed)).collect(),
            urls: list
                .iter()
                .flat_map(|member| &member.peer_urls)
                .map(|url| Scheme::from_url(url))
                .collect(),
        }
    }

    /// Returns whether all peer URLs in the member list have this scheme.
    fn urls_are(&self, scheme: Scheme) -> bool {
        !self.urls.is_empty() && self.urls.iter().all(|listed| *listed == scheme)
    }

    fn peers_have(&self, scheme: Scheme) -> bool {
        self.members.iter().all(|member| member.transport.peer.listen.has(scheme))
    }

    /// Returns whether every member accepts clients on this scheme.
    fn clients_have(&self, scheme: Scheme) -> bool {
        !self.urls.is_empty() && self.members.iter().all(|member| member.transport.client.listen.has(scheme))
    }
}
