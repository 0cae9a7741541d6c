//! CA rotation: each step begins only when all members and clients are ready for it.

use super::{builder::*, trust::*};
use crate::{
    Admission, ClusterState, Decision, Member, Side, Step, World,
    auth::{AuthChange, AuthStore},
    certificates::{CaChange, Certificates, Source},
    transport::Listen::{Both, Plain, Tls},
};

/// Returns a cluster with only peer TLS, so that each rotation step occurs once.
fn peers() -> World {
    cluster(3, 3).secured().with(|world| {
        world.desired.tls.client = Source::None;
        world.certificates.client = Certificates::default();
        world
            .members
            .iter_mut()
            .for_each(|member| member.transport.client = Default::default());
    })
}

fn request_rotation(world: &mut World) {
    world.desired.rotate = Some(ago(10));
}

/// Adds a second CA that was created `seconds` ago.
fn with_second_ca(seconds: i64) -> World {
    peers().with(|world| world.certificates.peer.authorities.push(authority("9f3c", seconds)))
}

fn trusting(member: &mut Member) {
    member.transport.peer.trust = [id("1a2b"), id("9f3c")].into();
}

fn all_trust(world: World) -> World {
    (1..=3).fold(world, |world, serial| world.change(serial, trusting))
}

/// Makes the second CA the issuer of all certificates, which were issued `seconds` ago.
fn used(seconds: i64) -> World {
    all_trust(with_second_ca(100)).with(|world| {
        world.certificates.peer.issuer = Some(id("9f3c"));
        world.certificates.peer.leaf_certificates =
            (1..=3).map(|n| leaf(&name(n).0, "9f3c", seconds)).collect();
    })
}

fn dropped() -> World {
    used(100).with(|world| drop(world.certificates.peer.authorities.remove(0)))
}

#[test]
fn a_ca_is_rotated_step_by_step() {
    let moment = std::time::Duration::from_millis(900);
    check([
        ("nothing is asked for", peers(), "settled"),
        ("asked for", peers().with(request_rotation), "AddAuthority"),
        ("in the future", peers().with(|w| w.desired.rotate = Some(ago(-60))), "settled"),
        (
            "one was made in the same second",
            peers().with(|w| w.desired.rotate = Some(ago(1000) + moment)),
            "settled",
        ),
        (
            "one of the future proves nothing about a request",
            peers().with(|w| {
                w.desired.rotate = Some(ago(10));
                w.certificates
                    .peer
                    .authorities
                    .iter_mut()
                    .for_each(|authority| authority.since = ago(-3600));
            }),
            "AddAuthority",
        ),
        (
            "one that is not valid yet is replaced",
            peers().with(|w| {
                w.certificates
                    .peer
                    .authorities
                    .iter_mut()
                    .for_each(|authority| authority.since = ago(-4 * 3600));
            }),
            "AddAuthority",
        ),
        ("one was made since", peers().with(|w| w.desired.rotate = Some(ago(2000))), "settled"),
        (
            "two thirds of its life are over",
            peers().with(|w| w.certificates.peer.authorities[0].until = second(NOW + 499)),
            "AddAuthority",
        ),
        (
            "not yet",
            peers().with(|w| w.certificates.peer.authorities[0].until = second(NOW + 501)),
            "settled",
        ),
        ("members come to trust both", with_second_ca(1), "Drain 2"),
        ("the next", with_second_ca(1).change(2, trusting), "Drain 3"),
        ("asked for once more meanwhile", with_second_ca(20).with(request_rotation), "Drain 2"),
        ("all trust both, clients fetch it", all_trust(with_second_ca(4)), "wait"),
        ("it signs", all_trust(with_second_ca(5)), "UseAuthority"),
        (
            "one has not been recreated by its platform",
            all_trust(with_second_ca(5)).change(3, outdated),
            "Drain 3",
        ),
        (
            "a certificate is left",
            used(9).with(|w| w.certificates.peer.leaf_certificates[1].issuer = id("1a2b")),
            "wait",
        ),
        ("one is not there", used(9).with(|w| drop(w.certificates.peer.leaf_certificates.pop())), "wait"),
        ("members and clients fetch theirs", used(4), "wait"),
        ("the old one goes", used(5), "DropAuthority"),
        ("members trust the new one alone", dropped(), "Drain 2"),
        (
            "done",
            dropped().with(|w| {
                w.members
                    .iter_mut()
                    .for_each(|member| member.transport.peer.trust = [id("9f3c")].into());
            }),
            "settled",
        ),
        ("not while paused", all_trust(with_second_ca(5)).with(|w| w.desired.paused = true), "wait"),
        (
            "others look after it",
            peers().with(request_rotation).with(|w| w.desired.tls.peer = Source::Given),
            "settled",
        ),
    ]);
    assert_eq!(with_second_ca(1).drained(2).template().transport.peer.trust, [id("1a2b"), id("9f3c")].into());
    assert_eq!(dropped().drained(2).template().transport.peer.trust, [id("9f3c")].into());
}

#[test]
fn external_cas_are_rolled_out_unless_that_would_partition_the_members() {
    let external = |trusted: &[&str]| {
        peers().with(|world| {
            world.desired.tls.peer = Source::Given;
            let peer = &mut world.certificates.peer;
            peer.issuer = None;
            peer.authorities = trusted.iter().map(|item| authority(item, 50)).collect();
        })
    };
    let reissued = |world: &mut World| world.certificates.peer.leaf_certificates[0].issuer = id("9f3c");
    check([
        ("one was added", external(&["1a2b", "9f3c"]), "Drain 2"),
        ("exchanged, and the certificates in use are of the old one", external(&["9f3c"]), "settled"),
        ("reissued before all trust it", external(&["1a2b", "9f3c"]).with(reissued), "settled"),
        ("reissued after all trust it", all_trust(external(&["1a2b", "9f3c"])).with(reissued), "settled"),
    ]);
}

/// Returns a cluster with authentication whose members trust both client CAs of a change that began 50 seconds ago.
fn changing(edit: impl FnOnce(&mut CaChange)) -> World {
    let mut change = CaChange::to(id("9f3c"), [id("1a2b")].into(), ago(50), false);
    edit(&mut change);
    let mut world = cluster(3, 3).secured();
    world.desired.tls.client = Source::Given;
    world.certificates.client.authorities.push(authority("9f3c", 5000));
    world
        .members
        .iter_mut()
        .for_each(|member| _ = member.transport.client.trust.insert(id("9f3c")));
    if change.is_switched {
        world
            .certificates
            .client
            .leaf_certificates
            .iter_mut()
            .for_each(|leaf| leaf.issuer = id("9f3c"));
    }
    world.desired.ca_changes.client = Some(change.into());
    world.desired.users = Some([].into());
    let users = ["root", "old", "client"]
        .map(|user| (user.to_owned(), vec!["root".to_owned()]))
        .into();
    let roles = [("quorate:client".to_owned(), Vec::new())].into();
    world.auth = Some(
        AuthStore { operator: "old".into(), enabled: true, users, roles, ..AuthStore::default() }.into(),
    );
    world
}

#[test]
fn a_change_of_the_source_takes_the_steps_of_a_rotation() {
    let long_window =
        || changing(|_| {}).with(|w| w.desired.rotation_window = Some(std::time::Duration::from_secs(3600)));
    let failed = || changing(|_| {}).with(|w| w.failed_switch.client = Some("bad certificate".into()));
    let switched =
        |seconds| changing(|change| (change.is_switched, change.since) = (true, Some(ago(seconds))));
    check([
        ("a member lacks the CA", changing(|_| {}).one(2, Tls), "Drain 2"),
        ("the age of the CA does not count", changing(|change| change.since = Some(ago(1))), "wait"),
        ("all are ready", changing(|_| {}), "UseAuthority"),
        ("the last attempt has failed", failed(), "wait"),
        (
            "that holds up no restart",
            failed().change(2, |member| member.restart_requested = Some(ago(1))),
            "Drain 2",
        ),
        ("a long window", long_window(), "wait"),
        (
            "certificates would expire in it",
            long_window().with(|w| w.certificates.client.leaf_certificates[0].until = ago(-40)),
            "UseAuthority",
        ),
        ("the age of the certificates does not count", switched(1), "wait"),
        (
            "an old certificate is left",
            switched(50).with(|w| w.certificates.client.leaf_certificates[0].issuer = id("1a2b")),
            "wait",
        ),
        ("the old CA is dropped", switched(50), "DropAuthority"),
    ]);
}

#[test]
fn a_change_of_the_source_locks_nobody_out() {
    let renamed = || changing(|change| change.operator = Some("new".into()));
    let grant = [AuthChange::UserAdd("new".into()), AuthChange::UserGrant("new".into(), "root".into())];
    assert_eq!(renamed().decide().steps(), grant.map(Step::Auth));
    renamed().with(|w| w.auth = None).waits_for("to get the root role");
    let has_user = |world: &mut World| world.desired.users = Some([("new".into(), Vec::new())].into());
    let root = Step::Auth(AuthChange::UserGrant("new".into(), "root".into()));
    assert!(!renamed().with(has_user).decide().steps().contains(&root));

    let cannot_sign = || changing(|change| change.ends_user_certificates = true).with(has_user);
    assert_eq!(cannot_sign().condition("CertificatesReady").reason, "NotUsable");
    assert_eq!(
        cannot_sign()
            .with(|w| w.desired.server_only = true)
            .condition("CertificatesReady")
            .reason,
        "Rotating"
    );

    let left = changing(|change| (change.is_switched, change.replaces_managed_ca) = (true, true));
    assert_eq!(left.decide().steps()[0], Step::Auth(AuthChange::UserDelete("client".into())));
    left.with(|w| (w.auth, w.desired.auth) = (None, Some(true)))
        .waits_for("to read the etcd users");
}

#[test]
fn the_status_reports_the_step_and_progress_of_a_rotation() {
    for (world, step, expected) in [
        (with_second_ca(1).change(2, trusting), "Trust", "1 of 3 members trust the new peer CA 9f3c"),
        (
            used(9).with(|w| w.certificates.peer.leaf_certificates[1].issuer = id("1a2b")),
            "Reissue",
            "2 of 3 peer certificates are issued by the new CA 9f3c",
        ),
        (
            peers().with(|w| w.desired.rotate = Some(ago(0))).dead(2),
            "Pending",
            "the peer CA is due for rotation (a rotation was requested), which waits until the cluster has 3 healthy \
             voters; it has 2",
        ),
        (dropped(), "Drop", "0 of 3 members trust only the new peer CA 9f3c"),
    ] {
        let status = world.status();
        let peer = status.certificates.clone().unwrap().peer.unwrap();
        assert_eq!((peer.step.as_deref(), peer.message.as_deref()), (Some(step), Some(expected)));
        let ready = status.condition("CertificatesReady").unwrap();
        assert_eq!((&*ready.status, &*ready.reason), ("True", "Rotating"));
        assert_eq!(ready.message, format!("{step}: {expected}"));
    }
    let settled = peers().status();
    let certificates = settled.certificates.clone().unwrap();
    assert_eq!(certificates.client, None);
    let peer = certificates.peer.unwrap();
    assert_eq!((peer.source.as_str(), peer.authority.as_deref(), peer.step), ("Managed", Some("1a2b"), None));
    assert_eq!(peer.expires.as_deref(), Some("1970-01-12T16:33:20Z"));
    assert_eq!(settled.condition("CertificatesReady").unwrap().reason, "AsExpected");
    let ready = |world: World| world.condition("CertificatesReady");
    assert_eq!(
        ready(peers().with(|w| w.certificates.peer.leaf_certificates[2].until = ago(1))).reason,
        "Expired"
    );
    let hour = jiff::SignedDuration::from_hours(1);
    let early =
        |since| ready(peers().with(|w| w.certificates.peer.leaf_certificates[2].since = since)).reason;
    assert_eq!(early(second(NOW) + hour), "AsExpected");
    assert_eq!(early(second(NOW) + hour * 4), "NotYetValid");
    let clock = |ahead| peers().change(2, |member| member.clock_offset = Some(ahead));
    for (ahead, expected) in [(hour, "60 min ahead of"), (-hour, "60 min behind")] {
        let reported = ready(clock(ahead));
        assert_eq!((&*reported.status, &*reported.reason), ("False", "ClocksDiffer"));
        assert!(
            reported.message.contains(expected) && clock(ahead).status().is("Ready"),
            "{}",
            reported.message
        );
    }
    assert_eq!(ready(clock(hour / 30)).reason, "AsExpected");
    let short = peers().with(|w| w.certificates.peer.defect = Some("it is not for clients".into()));
    assert_eq!(ready(short.clone()).reason, "Failing", "a machine reports a failed renewal");
    let reported = ready(short.clone().with(|w| w.platform = crate::PlatformKind::Kubernetes));
    assert_eq!(
        (&*reported.status, &*reported.reason, &*reported.message),
        ("False", "ServersOnly", "it is not for clients")
    );
    assert!(short.status().is("Ready"), "members use it");
    let plain = cluster(3, 3).status();
    assert_eq!(
        (plain.certificates.clone(), plain.condition("CertificatesReady").unwrap().status.as_str()),
        (None, "True")
    );
}

#[test]
fn initial_members_are_created_with_tls() {
    let bare = none(3).with(|world| {
        world.desired.tls = crate::Sides { peer: Source::Managed, client: Source::Managed };
    });
    let ready = || none(3).managed();
    let placed = |listen| {
        ready().with(|world| {
            world.record.serial = 3;
            world.members = (1..=3).map(reserved_member).collect();
            world.members.iter_mut().for_each(|member| listens(member, listen, &["1a2b"]));
        })
    };
    let admission = |listen| {
        placed(listen).with(|world| {
            for member in &mut world.members {
                member.admission = Some(admission(ClusterState::New, 1..=3));
            }
        })
    };
    let missing = |world: &mut World| {
        world.desired.tls.peer = Source::Given;
        world.certificates.peer =
            Certificates { problem: Some("Secret x is missing".into()), ..Certificates::default() };
    };
    check([
        ("authorities first", bare.clone(), "AddAuthority, AddAuthority"),
        ("then places", ready(), "Reserve 1, Reserve 2, Reserve 3"),
        ("then all are told", placed(Tls), "Admit 1, Admit 2, Admit 3"),
        ("and start", admission(Tls), "Start 1, Start 2, Start 3"),
        ("the spec was edited before that", placed(Tls).disabled(), "Discard 1, Discard 2, Discard 3"),
        ("the spec was edited before it formed", admission(Plain), "Discard 1, Discard 2, Discard 3"),
        ("certificates are missing: nobody is made", none(3).managed().with(missing), "wait"),
        ("they went missing later: it goes on", admission(Tls).with(missing), "Start 1, Start 2, Start 3"),
    ]);
    none(3)
        .managed()
        .with(missing)
        .waits_for("cannot create members yet: peer certificates: Secret x is missing");
    let decision = placed(Tls).decide();
    let Step::Admit { admission, .. } = &decision.steps()[0] else {
        panic!("{decision:?}")
    };
    assert!(admission.initial_cluster.iter().all(|peer| peer.url.starts_with("https://")), "{admission:?}");
    let placeless = ready().with(|world| world.on_kubernetes("p.ns.svc")).decide();
    let Step::Reserve { admission: Some(admitted), config: template, .. } = &placeless.steps()[0] else {
        panic!("{placeless:?}")
    };
    assert_eq!(admitted.initial_cluster[0].url, format!("https://{}.p.ns.svc:2383", name(1)));
    assert_eq!((template.transport.peer.listen, template.transport.client.listen), (Tls, Tls));
}

#[test]
fn an_adopted_plaintext_cluster_listens_on_both_peer_schemes() {
    let left = |adopt: bool| {
        none(3).managed().with(|world| {
            world.orphaned_volumes = (1..=3).map(name).collect();
            world.plaintext_volumes = (1..=3).map(name).collect();
            world.desired.adopt = adopt;
            world.record.serial = 3;
        })
    };
    left(false).waits_for("volumes of a previous cluster");
    let missing = left(true).with(|world| world.certificates = Default::default());
    assert_eq!(missing.decision_summary(), "AddAuthority, AddAuthority");
    let decision = left(true).decide();
    let Step::Adopt { transport, .. } = &decision.steps()[0] else {
        panic!("{decision:?}")
    };
    assert_eq!((transport.peer.listen, transport.client.listen), (Both, Tls));
    let back = left(true).with(|world| {
        world.orphaned_volumes.clear();
        world.members = (1..=3).map(|n| member(n, 1)).collect();
        for member in &mut world.members {
            member.admission = Some(Admission::over_data());
            listens(member, Both, &["1a2b"]);
        }
    });
    assert_eq!(back.decision_summary(), "RecordFormed");
}

#[test]
fn peer_and_client_cas_are_rotated_without_an_outage() {
    let mut world = cluster(3, 3).secured().with(request_rotation);
    world.policy.settle_delay = std::time::Duration::ZERO;
    world.policy.drain_period = std::time::Duration::ZERO;
    world.policy.propagation_delay = std::time::Duration::ZERO;
    for _ in 0..200 {
        let decision = world.decide();
        match &decision {
            Decision::Act { .. } => world.apply_decision(&decision),
            Decision::Settled => break,
            Decision::Wait { .. } => panic!("{decision:?}"),
        }
        for member in &world.members {
            let strange = |side: Side| {
                let issuers = world.certificates.get(side).leaf_certificates.iter().map(|leaf| &leaf.issuer);
                issuers
                    .filter(|issuer| !member.transport.get(side).trust.contains(*issuer))
                    .count()
            };
            assert_eq!(
                strange(Side::Peer) + strange(Side::Client),
                0,
                "{decision:?}: {:?}",
                member.transport
            );
        }
    }
    for side in Side::ALL {
        let known = world.certificates.get(side);
        assert_eq!(known.trusted(), [id("0b01")].into(), "the second that was made is the only one");
        assert!(
            world
                .members
                .iter()
                .all(|member| member.transport.get(side).trust == known.trusted())
        );
    }
}

const DAY: i64 = 86_400;

/// Returns a cluster whose client CA is rotated for its age. The new CA was added `days` ago, and all members trust it.
fn aged(days: i64) -> World {
    cluster(3, 3).secured().with(|world| {
        let certificates = &mut world.certificates.client;
        certificates.authorities[0].since = ago(2600 * DAY);
        certificates.authorities[0].until = ago(-1050 * DAY);
        certificates.authorities.push(authority("9f3c", days * DAY));
        certificates.authorities[1].until = ago(-3650 * DAY);

        for member in &mut world.members {
            member.transport.client.trust.insert(id("9f3c"));
        }
    })
}

/// Like [`aged`], with certificates that the new CA issued `days` ago, and one from a minute ago.
fn aged_and_reissued(days: i64) -> World {
    aged(days + 30).with(|world| {
        let certificates = &mut world.certificates.client;
        certificates.issuer = Some(id("9f3c"));
        certificates.leaf_certificates = vec![
            leaf(&name(1).0, "9f3c", days * DAY),
            leaf(&name(2).0, "9f3c", days * DAY),
            leaf(&name(3).0, "9f3c", 60),
        ];
    })
}

#[test]
fn a_rotation_that_nobody_asked_for_gives_clients_a_month_for_each_step() {
    let requested = |world: &mut World| {
        world.desired.rotate = Some(ago(10));
        world.certificates.peer.authorities[0].since = ago(0);
    };
    let window = |world: &mut World| world.desired.rotation_window = Some(std::time::Duration::from_secs(60));
    let expiring = |world: &mut World| world.certificates.client.authorities[0].until = ago(-DAY);
    check([
        ("clients load the CA", aged(29), "settled"),
        ("a month has passed", aged(30), "UseAuthority"),
        ("clients load their certificates", aged_and_reissued(29), "settled"),
        ("a new member does not restart the wait", aged_and_reissued(30), "DropAuthority"),
        ("the old CA expires", aged(2).with(expiring), "UseAuthority"),
        ("a request", aged(1).with(requested), "UseAuthority"),
        ("a request in the second step", aged_and_reissued(1).with(requested), "DropAuthority"),
        ("rotationWindow is set", aged(1).with(window), "UseAuthority"),
        (
            "another change",
            aged(1).with(|world| world.desired.options.snapshot_count = Some(5000)),
            "Drain 2",
        ),
    ]);

    for (world, files) in [(aged(29), "ca.crt"), (aged_and_reissued(29), "certificates")] {
        let message = world.condition("CertificatesReady").message;
        assert!(message.ends_with(&format!("their new {files} before {}", ago(-DAY))), "{message}");
        assert!(world.status().is("Ready"));
    }
}
