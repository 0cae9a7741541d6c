//! Switching between plaintext and TLS: the order of the rounds, the transport of joining members, and spec
//! changes partway through.

use super::{builder::*, trust::*};
use crate::{
    Decision, MemberListEntry, Membership, Scheme, Step, World,
    certificates::Source,
    rules::peer_urls,
    tls_migration,
    transport::Listen::{self, Both, Plain, Tls},
};

/// Returns three plaintext members with a spec that enables TLS.
fn tls_requested() -> World {
    cluster(3, 3).managed()
}

#[test]
fn enabling_tls_takes_three_rolling_updates() {
    let both = || tls_requested().all(Both);
    check([
        (
            "no authority is there",
            tls_requested().with(|w| w.certificates = Default::default()),
            "AddAuthority",
        ),
        ("the first member listens in both ways", tls_requested(), "Drain 2"),
        ("told", tls_requested().drained(2), "Renew 2"),
        ("the second", tls_requested().one(2, Both), "Drain 3"),
        ("the leader", tls_requested().one(2, Both).one(3, Both), "Drain 1"),
        ("all listen in both ways", both(), "UpdatePeerUrl 1"),
        ("the list was read back", both().https([1]), "UpdatePeerUrl 2"),
        ("one is not healthy", both().https([1]).change(3, |member| member.report = None), "wait"),
        ("its platform has not recreated it", both().change(3, outdated), "Drain 3"),
        ("all URLs are https", both().https(1..=3), "Drain 2"),
        ("the next", both().https(1..=3).one(2, Tls), "Drain 3"),
        ("done", cluster(3, 3).secured(), "settled"),
        ("not while paused", both().with(|w| w.desired.paused = true), "wait"),
        ("the members differ", both().with(differ), "wait"),
    ]);
    let listen = |world: World| {
        let transport = world.drained(2).template().transport;
        (transport.peer.listen, transport.client.listen)
    };
    assert_eq!(listen(tls_requested()), (Both, Both));
    assert_eq!(listen(both().https(1..=3)), (Tls, Tls));
    assert_eq!(listen(both().https(1..=3).with(|w| w.desired.client_plaintext = true)), (Tls, Both));
}

#[test]
fn reverting_the_spec_reverses_the_switch_from_any_stage() {
    let both = || tls_requested().all(Both);
    check([
        ("in the first round", tls_requested().one(2, Both).disabled(), "Drain 2"),
        ("between the rounds", both().https([1]).disabled(), "UpdatePeerUrl 1"),
        ("before any URL", both().disabled(), "Drain 2"),
        ("in the last round", both().https(1..=3).one(2, Tls).disabled(), "Drain 2"),
        ("that one listens in both ways again", both().https(1..=3).disabled(), "UpdatePeerUrl 1"),
        ("all URLs are http", both().disabled().one(2, Plain), "Drain 3"),
        ("done", cluster(3, 3).managed().disabled(), "settled"),
        ("from the end", cluster(3, 3).secured().disabled(), "Drain 2"),
    ]);
    let back = cluster(3, 3).secured().disabled().drained(2).template().transport;
    assert_eq!((back.peer.listen, back.client.listen), (Both, Both));
    assert_eq!(back.peer.trust, [id("1a2b")].into(), "it goes on to trust whom the others trust");
}

#[test]
fn enabling_only_client_tls_changes_no_peer_url() {
    let only = |world: World| world.with(|w| w.desired.tls.peer = Source::None);
    let client = |world: World, serial: u64, listen: Listen| {
        world.change(serial, |member| {
            listens(member, Plain, &[]);
            let trust = if listen == Plain {
                Default::default()
            } else {
                [id("1a2b")].into()
            };
            member.transport.client = crate::transport::Channel { listen, trust };
        })
    };
    let all = |listen| (1..=3).fold(only(tls_requested()), |world, n| client(world, n, listen));
    check([
        ("first round", only(tls_requested()), "Drain 2"),
        ("the second of it", client(only(tls_requested()), 2, Both), "Drain 3"),
        ("last round", all(Both), "Drain 2"),
        ("the second of it", client(all(Both), 2, Tls), "Drain 3"),
        ("done", all(Tls), "settled"),
        ("plain text is to stay", all(Both).with(|w| w.desired.client_plaintext = true), "settled"),
        ("plain text comes back", all(Tls).with(|w| w.desired.client_plaintext = true), "Drain 2"),
    ]);
}

/// Asserts that every member listens on each scheme in the member list, and that clients can reach all
/// members on one scheme.
fn assert_reachable(world: &World) {
    let Membership::Known(list) = &world.membership else {
        panic!("{world:?}")
    };
    for url in list.iter().flat_map(|item| &item.peer_urls) {
        for member in &world.members {
            assert!(
                member.transport.peer.listen.has(Scheme::from_url(url)),
                "{url}: {} {:?}",
                member.name,
                member.transport
            );
        }
    }
    let clients = |scheme| world.members.iter().all(|member| member.transport.client.listen.has(scheme));
    assert!(clients(Scheme::Http) || clients(Scheme::Https), "{:?}", world.members);
}

/// Runs decisions until the cluster settles, and returns their number. TLS is toggled in the spec after each
/// number of steps in `edits`.
fn walk(mut world: World, edits: &[usize]) -> usize {
    world.policy.settle_delay = std::time::Duration::ZERO;
    world.policy.drain_period = std::time::Duration::ZERO;
    let mut edits = edits.iter().copied();
    let mut edit = edits.next();
    for steps in 0..200 {
        while edit == Some(steps) {
            world = match world.desired.tls.peer {
                Source::None => world.with(|w| {
                    w.desired.tls = crate::Sides { peer: Source::Managed, client: Source::Managed }
                }),
                _ => world.disabled(),
            };
            edit = edits.next().map(|more| steps + more);
        }
        let decision = world.decide();
        match &decision {
            Decision::Act { .. } => world.apply_decision(&decision),
            Decision::Settled if edit.is_none() => {
                let listen = if world.desired.tls.peer == Source::None {
                    Plain
                } else {
                    Tls
                };
                for member in &world.members {
                    assert_eq!(
                        (member.transport.peer.listen, member.transport.client.listen),
                        (listen, listen)
                    );
                    assert!(member.draining.is_none());
                }
                assert_eq!(peer_urls::unfinished(&world), None);
                return steps;
            }
            Decision::Settled => {}
            Decision::Wait { .. } => panic!("{decision:?}"),
        }
        assert_reachable(&world);
    }
    panic!("{edits:?} never ends: {world:?}");
}

#[test]
fn the_cluster_converges_whenever_the_spec_changes() {
    let there = walk(tls_requested(), &[]);
    let back = walk(cluster(3, 3).secured(), &[0]);
    assert_eq!(there, back, "the way back is as long");
    for first in 0..=there {
        walk(tls_requested(), &[first]);
        for second in 0..=back {
            walk(tls_requested(), &[first, second]);
            walk(cluster(3, 3).secured(), &[first, second]);
        }
    }
}

#[test]
fn a_member_that_joins_during_the_switch_reaches_all_peers() {
    let five = |world: World| world.with(|w| w.desired.size = crate::ClusterSize::new(5).unwrap());
    let table = [
        ("plain text", five(cluster(3, 3)), Plain, Scheme::Http),
        ("nobody was changed yet", five(tls_requested()), Both, Scheme::Http),
        ("first round", five(tls_requested().one(2, Both)), Both, Scheme::Http),
        ("all listen in both ways", five(tls_requested().all(Both)), Both, Scheme::Https),
        ("last round", five(tls_requested().all(Both).https(1..=3).one(2, Tls)), Both, Scheme::Https),
        ("under TLS", five(cluster(3, 3).secured()), Tls, Scheme::Https),
        ("on the way back", five(cluster(3, 3).secured().disabled()), Both, Scheme::Https),
        ("further back", five(tls_requested().all(Both).disabled()), Both, Scheme::Http),
        (
            "with one in plain text",
            five(tls_requested().all(Both).disabled().one(2, Plain)),
            Both,
            Scheme::Http,
        ),
    ];
    for (case, world, listen, scheme) in table {
        let transport = world.template().transport;
        assert_eq!((transport.peer.listen, transport.client.listen), (listen, listen), "{case}");
        let trusts = transport.peer.trust == [id("1a2b")].into();
        assert_eq!(trusts, listen != Plain, "{case}: {:?}", transport.peer.trust);
        let placed = world.clone().with(|world| {
            let mut member = reserved_member(4);
            member.created = ago(1);
            set_transport(&mut member, &transport);
            world.members.push(member);
        });
        let decision = placed.decide();
        let [Step::AddLearner { peer_url: url, .. }] = decision.steps() else {
            panic!("{case}: {decision:?}")
        };
        assert_eq!(*url, peer_url(4, scheme), "{case}");
        let turned = placed.change(4, |member| listens(member, if listen == Tls { Plain } else { Tls }, &[]));
        assert_eq!(
            turned.decision_summary(),
            "Discard 4",
            "{case}: it was made for another cluster than this is by now"
        );
    }
}

#[test]
fn a_learner_gets_the_peer_urls_of_the_member_list() {
    let world = tls_requested().all(Both).https([2]).with(|world| {
        world.desired.size = crate::ClusterSize::new(5).unwrap();
        world.members.push(crate::Member { created: ago(1), ..reserved_member(4) });
        let listed = MemberListEntry { learner: true, name: String::new(), ..listed(4) };
        world
            .list()
            .push(MemberListEntry { peer_urls: vec![peer_url(4, Scheme::Https)], ..listed });
    });
    let world = world.change(4, |member| listens(member, Both, &["1a2b"]));
    let decision = world.decide();
    let [Step::Admit { admission, .. }] = decision.steps() else {
        panic!("{decision:?}")
    };
    let mut admitted: Vec<_> = admission.initial_cluster.iter().map(|peer| peer.url.clone()).collect();
    admitted.sort();
    assert_eq!(admitted, [url(1), url(3), peer_url(2, Scheme::Https), peer_url(4, Scheme::Https)]);
}

#[test]
fn the_status_reports_the_remaining_work_between_two_rounds() {
    let applied = |world: World| world.condition("SpecApplied");
    let rolling = applied(tls_requested().one(2, Both));
    assert!(rolling.message.contains("1 of 3 members updated"), "{}", rolling.message);
    assert!(rolling.message.contains("(peer TLS: plain → both)"), "{}", rolling.message);
    let between = applied(tls_requested().all(Both).https([1]));
    assert_eq!((&*between.status, &*between.reason), ("False", "RollingOut"));
    assert_eq!(between.message, "2 of 3 peer URLs in the member list still have to be switched to https");
    assert_eq!(applied(cluster(3, 3).secured()).status, "True");
    let trust = tls_migration::difference(&cluster(3, 3).secured().members[0].transport, &{
        let mut member = member(1, 1);
        listens(&mut member, Tls, &["1a2b", "9f3c"]);
        member.transport
    });
    assert_eq!(trust.unwrap(), "trusted peer CAs: 1a2b → 1a2b + 9f3c");
}

#[test]
fn missing_certificates_are_reported_and_restart_no_member() {
    let missing =
        |world: World| world.with(|w| w.certificates.peer.problem = Some("Secret x is missing".into()));
    let external = |world: World| {
        missing(world).with(|w| {
            w.desired.tls.peer = Source::Given;
            w.certificates.peer.authorities.clear();
            w.certificates.peer.leaf_certificates.clear();
        })
    };
    let secured = || cluster(3, 3).secured();
    let other = |world: &mut World| world.certificates.peer.leaf_certificates[0].issuer = id("9f3c");
    check([
        ("under TLS", missing(secured()), "settled"),
        ("in the first round", missing(tls_requested().one(2, Both)).with(client_done), "settled"),
        ("between the rounds", missing(tls_requested().all(Both)).with(client_done), "settled"),
        ("given by others", external(secured()), "settled"),
        ("signed by somebody else", secured().with(other), "settled"),
        ("one joins all the same", missing(cluster(3, 5).secured()), "Reserve 4"),
        ("one that is down is started as it was", missing(secured()).dead(2), "Start 2"),
    ]);
    for (world, reason, expected) in [
        (missing(secured()), "NotUsable", "Secret x is missing"),
        (secured().with(other), "Untrusted", "9f3c"),
        (
            secured().with(|w| w.certificates.peer = Default::default()),
            "AuthorityLost",
            "members still trust 1a2b",
        ),
    ] {
        let ready = world.condition("CertificatesReady");
        assert_eq!((&*ready.status, &*ready.reason), ("False", reason), "{}", ready.message);
        assert!(ready.message.contains(expected), "{}", ready.message);
        assert_eq!(world.condition("SpecApplied").reason, "CertificatesNotReady");
        assert_eq!(world.decision_summary(), "settled", "{reason}");
    }
}

/// Disables client TLS in the spec and on all members, so that only peer TLS has pending changes.
fn client_done(world: &mut World) {
    world.desired.tls.client = Source::None;
    world
        .members
        .iter_mut()
        .for_each(|member| member.transport.client = Default::default());
}
