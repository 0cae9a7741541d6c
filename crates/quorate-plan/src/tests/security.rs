//! TLS and authentication become weaker only because the spec says so.

use std::sync::Arc;

use super::{builder::*, replacing::with_data_request, trust::listens};
use crate::{
    Admission, AwaitedCredentials, ClusterState, Member, Review, Sides, Step, Transport, World,
    auth::AuthStore,
    certificates::Source,
    review,
    security::{Listeners, has_begun_server_only, requires_auth, tls_source},
    transport::Listen::{self, Both, Plain, Tls},
};

#[test]
fn an_unset_mode_means_plaintext_only_on_proof() {
    type Case = (&'static str, &'static [Listen], &'static [Listen], bool, Source);
    let table: [Case; 10] = [
        ("no member is left of a cluster with TLS", &[], &[], false, Source::Managed),
        ("no member is left of a cluster without TLS", &[], &[], true, Source::None),
        ("members of an earlier release, which has no record", &[Plain, Plain], &[], false, Source::None),
        ("a switch to TLS has begun", &[Plain, Both], &[], true, Source::Managed),
        ("the record is outdated", &[Tls], &[], true, Source::Managed),
        ("only volumes without TLS", &[], &[Plain], false, Source::None),
        ("only volumes with TLS", &[], &[Tls], false, Source::Managed),
        ("one volume with TLS", &[], &[Plain, Both], true, Source::Managed),
        ("a member with TLS beside a volume without", &[Tls], &[Plain], true, Source::Managed),
        ("a volume with TLS beside a member without", &[Plain], &[Tls], true, Source::Managed),
    ];

    for (case, members, volumes, was_plaintext, expected) in table {
        for is_formed in [false, true] {
            let listeners =
                Listeners { is_formed, members: members.to_vec(), volumes: volumes.to_vec(), was_plaintext };
            assert_eq!(tls_source(None, &listeners), expected, "{case}");

            for requested in [Source::Managed, Source::Given] {
                assert_eq!(tls_source(Some(requested), &listeners), requested, "{case}");
            }
        }
    }
}

#[test]
fn tls_is_disabled_on_adopted_volumes_only_after_the_cluster_has_formed() {
    for (is_formed, volume, expected) in
        [(false, Tls, Source::Managed), (true, Tls, Source::None), (false, Plain, Source::None)]
    {
        let listeners = Listeners { is_formed, volumes: vec![Plain, volume], ..Listeners::default() };
        assert_eq!(tls_source(Some(Source::None), &listeners), expected, "{listeners:?}");
    }
}

fn reviewed(mut world: World) -> World {
    while let Review::Record(record) = review(&world, ago(0)) {
        world.configurations = record;
    }
    world
}

fn without_members(world: World) -> World {
    world.no_quorum().with(|world| world.members.clear())
}

#[test]
fn the_record_of_plaintext_outlives_the_members() {
    let plain = || reviewed(cluster(3, 3));
    let secured = || reviewed(cluster(3, 3).secured());
    let successor = Member { transport: secured().members[0].transport.clone(), ..reserved_member(4) };

    for (case, world, expected) in [
        ("plaintext", cluster(3, 3), true),
        ("plaintext without a quorum", cluster(3, 3).no_quorum(), true),
        ("plaintext without members", without_members(plain()), true),
        ("TLS is only requested", plain().managed(), true),
        ("TLS was enabled", plain().secured(), false),
        ("a restore enables TLS", with_data_request(without_members(plain()), Some(successor)), false),
        ("TLS without members", without_members(secured()), false),
        ("plaintext is only requested", without_members(secured()).disabled(), false),
        ("nothing is known", without_members(cluster(3, 3)), false),
    ] {
        assert_eq!(reviewed(world).configurations.security.plaintext, Sides::each(|_| expected), "{case}");
    }
}

#[test]
fn restored_data_keeps_authentication_unless_the_spec_disables_it() {
    let seen = |world: World, enabled| {
        reviewed(
            world.with(|world| world.auth = Some(Arc::new(AuthStore { enabled, ..AuthStore::default() }))),
        )
    };
    let enabled = || seen(cluster(3, 3), true);
    let lost = || without_members(enabled()).with(|world| world.auth = None);

    for (case, world, mode, expected) in [
        ("enabled manually", enabled(), None, true),
        ("enabled before all members were lost", lost(), None, true),
        ("the spec disables it", lost(), Some(false), false),
        ("disabled manually", seen(enabled(), false), None, false),
        ("never enabled", cluster(3, 3), None, false),
        ("a new cluster", none(3), Some(true), true),
    ] {
        let world = reviewed(world.with(|world| world.desired.auth = mode));
        assert_eq!(requires_auth(&world.desired, world.configurations.security), expected, "{case}");
    }
}

#[test]
fn an_assumed_template_does_not_prove_that_server_only_is_safe() {
    for is_assumed in [false, true] {
        let world = cluster(3, 3).secured().change(1, |member| {
            member.server_only = true;
            member.has_unknown_template = is_assumed;
        });
        assert_eq!(has_begun_server_only(&world), !is_assumed);
    }
}

fn listeners(transport: &Transport) -> (Listen, Listen) {
    (transport.peer.listen, transport.client.listen)
}

#[test]
fn the_first_member_of_a_restore_waits_for_its_certificates() {
    let restoring = || with_data_request(without_members(cluster(3, 3).secured()), None);
    assert_eq!(listeners(&restoring().template().transport), (Tls, Tls));

    let unreadable = restoring().with(|world| world.certificates.client.problem = Some("forbidden".into()));
    unreadable.waits_for("client certificates: forbidden");

    let lost = restoring().with(|world| world.certificates = Sides::default());
    assert_eq!(lost.decision_summary(), "AddAuthority, AddAuthority");

    let awaited = AwaitedCredentials { reason: "the store is down".into(), is_refused: false };
    let in_backup = lost.with(|world| world.desired.awaited_credentials = Some(awaited));
    in_backup.waits_for("credentials in the backup: the store is down");
}

#[test]
fn a_restore_starts_over_if_its_member_accepts_plaintext_against_the_spec() {
    let restoring = |world: World, listen| {
        let mut member = Member { admission: Some(admission(ClusterState::New, [4])), ..reserved_member(4) };
        member.transport.peer.listen = listen;
        member.transport.client.listen = listen;
        with_data_request(world, Some(member))
    };

    for (case, world, is_discarded) in [
        ("TLS was disabled for a moment", restoring(cluster(3, 3).secured(), Plain), true),
        ("no previous member is left", restoring(without_members(cluster(3, 3).secured()), Plain), true),
        ("TLS", restoring(cluster(3, 3).secured(), Tls), false),
        ("plaintext", restoring(cluster(3, 3), Plain), false),
        ("TLS is disabled after the restore", restoring(cluster(3, 3), Tls), false),
    ] {
        assert_eq!(world.decide().steps() == [Step::Discard { name: name(4) }], is_discarded, "{case}");
    }
}

#[test]
fn an_adopted_member_accepts_plaintext_peers_only_if_it_did_before() {
    let left = |plaintext: &[u64]| {
        none(3).with(|world| {
            world.orphaned_volumes = (1..=3).map(name).collect();
            world.plaintext_volumes = plaintext.iter().copied().map(name).collect();
            world.desired.adopt = true;
            world.record.serial = 3;
        })
    };
    let interrupted = left(&[1]).managed().with(|world| {
        let mut adopted = Member { admission: Some(Admission::over_data()), ..member(1, 1) };
        listens(&mut adopted, Both, &["1a2b"]);
        world.members = vec![adopted];
        world.certificates.peer.problem = Some("forbidden".into());
    });

    for (case, world, expected) in [
        ("TLS", left(&[]).managed(), [Tls, Tls, Tls]),
        ("the end of a switch to TLS", left(&[2]).managed(), [Tls, Both, Tls]),
        ("TLS is new in the spec", left(&[1, 2, 3]).managed(), [Both, Both, Both]),
        ("plaintext", left(&[1, 2, 3]), [Plain, Plain, Plain]),
        ("the CA became unreadable halfway", interrupted, [Both, Tls, Tls]),
    ] {
        let decision = world.decide();
        let peers = decision.steps().iter().map(|step| match step {
            Step::Adopt { transport, .. } => transport.peer.listen,
            other => panic!("{case}: {other:?}"),
        });
        assert_eq!(Vec::from_iter(peers), expected, "{case}");
    }
}

#[test]
fn a_certificate_problem_never_gives_a_joining_member_plaintext() {
    let world = without_members(cluster(3, 3).secured()).with(|world| world.certificates = Sides::default());
    assert_eq!(listeners(&crate::tls_migration::joining(&world)), (Tls, Tls));
}
