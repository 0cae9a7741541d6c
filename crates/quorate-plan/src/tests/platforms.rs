//! Platforms such as Kubernetes, which restart members on their own and know their addresses in advance.

use super::builder::*;
use crate::{
    Admission, BackupReach, ClusterState, Data, Decision, Member, Policy, ProbeError, Process, Record,
    Report, Step, World,
};

pub(super) fn supervised(mut world: World) -> World {
    world.on_kubernetes("demo-peers.ns.svc");
    world.members.iter_mut().for_each(|member| member.supervised = true);
    world
}

fn use_kubernetes_policy(world: &mut World) {
    world.policy = Policy::kubernetes();
}

fn blocked(member: &mut Member) {
    member.process = Process::Blocked { reason: "its Pod can't be scheduled".into(), at: ago(60) };
    member.report = None;
}

/// Returns three admitted initial members. The guards of those in `waiting` are ready to start etcd, and the
/// other Pods are unschedulable.
fn initial_members(waiting: &[u64]) -> World {
    supervised(none(3).with(|world| {
        world.record.serial = 3;
        world.members = (1..=3).map(reserved_member).collect();
        for (member, serial) in world.members.iter_mut().zip(1..) {
            member.admission = Some(admission(ClusterState::New, 1..=3));
            if !waiting.contains(&serial) {
                blocked(member);
            }
        }
    }))
}

#[test]
fn initial_members_are_reserved_with_their_bootstrap_configuration() {
    let decision = supervised(none(3)).decide();
    let admission: Vec<&Admission> = decision
        .steps()
        .iter()
        .filter_map(|step| match step {
            Step::Reserve { admission, .. } => admission.as_ref(),
            _ => None,
        })
        .collect();
    assert_eq!(admission.len(), 3, "{decision:?}");
    assert!(
        admission
            .iter()
            .all(|item| *item == admission[0] && item.state == ClusterState::New),
        "{admission:?}"
    );
    let urls: Vec<_> = admission[0].initial_cluster.iter().map(|peer| peer.url.clone()).collect();
    assert_eq!(urls[0], format!("http://{}.demo-peers.ns.svc:2380", name(1)));
    assert!(admission[0].token.ends_with(name(1).suffix()), "{}", admission[0].token);
}

#[test]
fn reducing_the_size_discards_a_blocked_bootstrap() {
    let five = |size: i64, change: fn(&mut Member)| {
        initial_members(&[]).with(|world| {
            world.desired.size = none(size).desired.size;
            world.record.serial = 5;
            let more = [4, 5].map(|serial| Member { name: name(serial), ..world.members[0].clone() });
            world.members.extend(more);
            world.members.iter_mut().for_each(change);
        })
    };
    let running = |member: &mut Member| member.process = Process::Running { since: ago(5) };
    check([
        ("five are wanted", five(5, |_| {}), "wait"),
        ("three", five(3, |_| {}), "Discard 1, Discard 2, Discard 3, Discard 4, Discard 5"),
        ("three, and five are about to form", five(3, running), "wait"),
        ("more would wait no less", five(7, |_| {}), "wait"),
    ]);
}

/// Returns the first `count` of three initial members. The others were never created.
fn partial_initial_members(count: usize) -> World {
    initial_members(&[1]).with(|world| {
        world.members.truncate(count);
        world.record.serial = count as u64;
    })
}

#[test]
fn a_missing_initial_member_gets_the_same_configuration_as_the_others() {
    let world = partial_initial_members(2);
    let decision = world.decide();
    let [Step::Reserve { admission, .. }] = decision.steps() else {
        panic!("{decision:?}")
    };
    assert_eq!(*admission, world.members[0].admission);
    let newer = |w: &mut World| w.desired.version = "3.6.19".parse().unwrap();
    let ran = |w: &mut World| w.members[0].data = Data::known(true, true);
    check([
        ("one ran before", partial_initial_members(2).with(ran), "Discard 1, Discard 2"),
        ("the version was edited", partial_initial_members(2).with(newer), "Discard 1, Discard 2"),
    ]);
}

#[test]
fn the_first_start_waits_until_all_members_are_provisioned() {
    check([
        ("no Pod has an address", initial_members(&[]), "wait"),
        ("one has", initial_members(&[2]), "Start 2"),
        ("all have", initial_members(&[1, 2, 3]), "Start 1, Start 2, Start 3"),
        ("a crash before the last was made", partial_initial_members(2), "Reserve 3"),
        ("a crash after the first was made", partial_initial_members(1), "Reserve 2, Reserve 3"),
        ("made and lost", initial_members(&[1]).with(|w| drop(w.members.remove(2))), "Discard 1, Discard 2"),
        (
            "on volumes of a class that was corrected",
            initial_members(&[]).change(2, |member| member.misplaced = Some("spec.storage".into())),
            "Discard 1, Discard 2, Discard 3",
        ),
        ("recreated once the image was corrected", initial_members(&[]).change(2, outdated), "Renew 2"),
    ]);
}

#[test]
fn a_supervised_member_is_started_by_its_platform() {
    let crashing = |world: World| {
        world.change(2, |member| {
            member.process = Process::Exited { at: ago(60), failures: 3, log_tail: "flag".into() };
            member.report = None;
        })
    };
    check([
        ("it crashes", supervised(cluster(3, 3)).with(|w| *w = crashing(w.clone())), "wait"),
        ("and the spec changed", crashing(supervised(cluster(3, 3))).change(2, outdated), "Renew 2"),
        ("its Pod is made again", supervised(cluster(3, 3)).change(2, blocked), "wait"),
        ("its volume is gone", supervised(cluster(3, 3)).change(2, blocked).emptied(2), "Remove 2"),
        (
            "seen a moment ago",
            supervised(cluster(3, 3))
                .change(2, blocked)
                .emptied(2)
                .with(use_kubernetes_policy)
                .change(2, |member| member.lost_since = Some(ago(1))),
            "wait",
        ),
        (
            "seen long enough ago",
            supervised(cluster(3, 3))
                .change(2, blocked)
                .emptied(2)
                .with(use_kubernetes_policy)
                .change(2, |member| member.lost_since = Some(ago(9))),
            "Remove 2",
        ),
    ]);
}

#[test]
fn a_member_is_added_to_etcd_once_it_is_provisioned() {
    let place_of = |ready: bool, age: i64| {
        supervised(cluster(4, 5).with(|world| {
            world.members.push(Member { created: ago(age), ..reserved_member(5) });
            world.record.serial = 5;
            if !ready {
                blocked(world.members.last_mut().unwrap());
            }
        }))
    };
    check([
        ("none", supervised(cluster(4, 5)), "Reserve 5"),
        ("its Pod is not there yet", place_of(false, 5), "wait"),
        ("its Pod can't be scheduled for long", place_of(false, 900), "wait"),
        ("its guard waits", place_of(true, 5), "AddLearner 5"),
        ("its guard waits after a long time", place_of(true, 900), "AddLearner 5"),
        (
            "etcd heard of it, and it did not",
            supervised(cluster(3, 5).learner(4, false)).change(4, |member| member.created = ago(900)),
            "Admit 4",
        ),
    ]);
    place_of(false, 900).waits_for("can't be scheduled");
}

#[test]
fn a_blocked_reservation_is_discarded_once_the_spec_is_fixed() {
    let stuck = |change: fn(&mut Member)| {
        supervised(cluster(2, 3).with(|world| {
            world.members.push(reserved_member(3));
            world.record.serial = 3;
        }))
        .change(3, blocked)
        .change(3, change)
    };
    check([
        ("the spec is the same", stuck(|_| {}), "wait"),
        ("another image or podTemplate", stuck(outdated), "Discard 3"),
        (
            "another class, and others stay",
            stuck(|member| member.misplaced = Some("class".into())),
            "Discard 3",
        ),
    ]);
}

/// Returns the volumes of members 11 to 10 + `count`, left behind by a deleted cluster with the same name.
fn orphaned_volumes(count: u64, adopt: bool) -> World {
    supervised(none(3)).with(|world| {
        world.orphaned_volumes = (11..11 + count).map(name).collect();
        world.desired.adopt = adopt;
        world.record.serial = 13;
    })
}

fn adopted(serials: &[u64], ready: &[u64]) -> World {
    supervised(none(3)).with(|world| {
        world.desired.adopt = true;
        world.record = Record { serial: 13, ..Record::default() };
        world.members = serials
            .iter()
            .map(|serial| Member {
                admission: Some(Admission { token: String::new(), ..admission(ClusterState::Existing, []) }),
                data: Data::known(true, true),
                process: Process::Running { since: ago(5) },
                report: ready.contains(serial).then(|| report(*serial, Some(11))),
                supervised: true,
                ..reserved_member(*serial)
            })
            .collect();
    })
}

#[test]
fn volumes_of_a_previous_cluster_are_never_ignored() {
    check([
        ("nobody said to take them up", orphaned_volumes(3, false), "wait"),
        ("somebody did", orphaned_volumes(3, true), "TakeUp 11, TakeUp 12, TakeUp 13"),
        (
            "a crash after the first",
            orphaned_volumes(2, true).with(|w| w.members = adopted(&[13], &[]).members),
            "TakeUp 11, TakeUp 12",
        ),
        (
            "a crash before the volume of the last was taken up",
            orphaned_volumes(1, true).with(|w| w.members = adopted(&[11, 12, 13], &[]).members),
            "TakeUp 11",
        ),
        ("taken up", adopted(&[11, 12, 13], &[]), "wait"),
        ("one serves", adopted(&[11, 12, 13], &[11]), "wait"),
        ("a quorum serves", adopted(&[11, 12, 13], &[11, 12]), "RecordFormed"),
        (
            "they name different clusters",
            adopted(&[11, 12, 13], &[11, 12])
                .change(12, |member| member.report.as_mut().unwrap().cluster_id.0 = 7),
            "wait",
        ),
    ]);
    orphaned_volumes(3, false).waits_for("set spec.bootstrap.adopt to true");
    let late = orphaned_volumes(3, true).with(|world| world.members = initial_members(&[]).members);
    late.waits_for(&format!("new members ({}, ", name(1)));
    late.waits_for("delete the EtcdMembers and PVCs of the new members");
}

/// Returns the message with which the status blames the leftover volumes, if it does.
fn volumes_left(world: &World) -> Option<String> {
    let applied = world.condition("SpecApplied");
    (applied.reason == "VolumesLeft").then_some(applied.message)
}

#[test]
fn volumes_are_adopted_only_if_the_backups_are_not_newer() {
    let reach = |world: World, backups| world.with(|world| world.desired.former.backups = backups);
    let serving = |revision| {
        adopted(&[11, 12, 13], &[11, 12]).with(|world| {
            for report in world.members.iter_mut().filter_map(|member| member.report.as_mut()) {
                report.revision = revision;
            }
        })
    };
    let marked = |world: World| world.with(|world| world.desired.former.outdated_at = Some(99));
    let unknown = || BackupReach::Unknown("access denied".into());
    let at_100 = || BackupReach::Revision(100);

    for (case, world, expected, is_refused) in [
        ("the store is unreadable", reach(orphaned_volumes(3, true), unknown()), "wait", false),
        ("the same after a restart of the operator", reach(serving(100), unknown()), "wait", false),
        ("the store was read", reach(orphaned_volumes(1, true), at_100()), "TakeUp 11", false),
        ("as new as the backups", reach(serving(100), at_100()), "RecordFormed", false),
        ("older than the backups", reach(serving(99), at_100()), "wait", true),
        ("leases have expired since", marked(reach(serving(101), at_100())), "wait", true),
        ("refused before", marked(reach(orphaned_volumes(3, true), at_100())), "wait", true),
        ("bootstrap.from was removed", serving(99), "RecordFormed", false),
    ] {
        assert_eq!(world.decision_summary(), expected, "{case}");
        assert_eq!(volumes_left(&world).is_some(), is_refused, "{case}");
    }
    reach(serving(99), at_100()).waits_for("at revision 99, but its backups reach revision 100");
    reach(serving(99), unknown()).waits_for("access denied");
}

#[test]
fn volumes_that_never_held_a_voter_do_not_count_toward_the_quorum() {
    let growing = || adopted(&[11, 12, 13], &[11]).emptied(13);
    let learner = |member: &mut Member| {
        member.report = Some(Report { learner: true, ready: false, ..report(12, Some(11)) });
    };
    check([
        ("two members were only reserved", growing().emptied(12), "RecordFormed"),
        ("one was a learner", growing().change(12, learner), "RecordFormed"),
        ("one may be a voter", growing(), "wait"),
    ]);
}

#[test]
fn too_few_volumes_are_reported_with_the_way_out() {
    let leaderless = |serials: &[u64], seconds| {
        adopted(serials, &[]).with(|world| {
            for member in &mut world.members {
                member.process = Process::Running { since: ago(seconds) };
            }
        })
    };
    let of_five = |world: World| world.with(|world| world.desired.size = none(5).desired.size);

    for (case, world, expected) in [
        ("two of five", of_five(leaderless(&[11, 12], 100)), Some("too few PVCs")),
        ("they may have been two of three", of_five(leaderless(&[11, 12], 5)), None),
        ("two of three", leaderless(&[11, 12], 100), None),
        ("one restarts alone", leaderless(&[11], 100), None),
        ("two are empty", leaderless(&[11, 12, 13], 100).emptied(12).emptied(13), Some("too few PVCs")),
        ("the only one is empty", leaderless(&[11], 5).emptied(11), Some("hold no data; to start empty")),
    ] {
        assert_eq!(world.decision_summary(), "wait", "{case}");
        let message = volumes_left(&world);
        assert_eq!(message.is_some(), expected.is_some(), "{case}: {message:?}");
        assert!(message.unwrap_or_default().contains(expected.unwrap_or_default()), "{case}");
    }
}

#[test]
fn only_a_new_cluster_waits_for_volumes_that_are_being_deleted() {
    let vanishing =
        |world: World| world.with(|world| world.desired.former.vanishing_volumes = vec![name(13)]);
    vanishing(orphaned_volumes(0, true)).waits_for("force-delete the Pod");
    check([("a quorum is left", vanishing(orphaned_volumes(2, true)), "TakeUp 11, TakeUp 12")]);
}

#[test]
fn a_single_leftover_volume_becomes_a_single_member_cluster() {
    for (count, expected) in [(1, true), (2, false), (3, false)] {
        for step in orphaned_volumes(count, true).decide().steps() {
            assert!(
                matches!(step, Step::Adopt { is_sole_volume, .. } if *is_sole_volume == expected),
                "{count}: {step:?}"
            );
        }
    }
}

#[test]
fn an_interrupted_adoption_of_a_single_volume_is_resumed() {
    let interrupted = orphaned_volumes(1, true).with(|w| w.members = adopted(&[11], &[]).members);
    let decision = interrupted.decide();
    assert!(matches!(decision.steps(), [Step::Adopt { is_sole_volume: true, .. }]), "{decision:?}");
}

#[test]
fn a_corrected_spec_is_applied_to_members_that_stay_down() {
    let blocked = |seconds| Process::Blocked { reason: "ErrImagePull".into(), at: ago(seconds) };
    let stuck = |change: fn(&mut World)| {
        let world = adopted(&[11, 12, 13], &[11]);
        let world = [12, 13]
            .into_iter()
            .fold(world, |world, serial| world.change(serial, |member| member.process = blocked(60)));
        world.with(change)
    };
    let corrected = |world: &mut World| {
        world.members.iter_mut().for_each(outdated);
    };
    check([
        ("nothing was corrected", stuck(|_| {}), "wait"),
        ("those that serve are left alone", stuck(corrected), "Renew 12, Renew 13"),
        (
            "an image may still be on its way",
            stuck(corrected).change(12, |member| member.process = blocked(1)),
            "Renew 13",
        ),
        (
            "another version comes once the data are back",
            stuck(|world| world.desired.version = "3.7.3".parse().unwrap()),
            "wait",
        ),
    ]);
    let newer = stuck(corrected).with(|world| world.desired.version = "3.7.3".parse().unwrap());
    for step in newer.decide().steps() {
        let Step::Recreate { config: template, .. } = step else {
            panic!("{step:?}")
        };
        assert_eq!(template.version, newer.members[0].version);
    }
}

#[test]
fn clients_are_routed_to_the_remaining_voters() {
    let names = crate::status::in_service;
    assert_eq!(names(&cluster(3, 3).drained(2)), Some(vec![name(1), name(3)]));
    assert_eq!(names(&cluster(3, 5).learner(4, true)), Some(vec![name(1), name(2), name(3)]));
    assert_eq!(names(&cluster(3, 3).no_quorum()), None);
    assert_eq!(names(&initial_members(&[1, 2, 3])), None);
}

#[test]
fn unreachable_initial_members_are_not_discarded() {
    // The kubelet reports the Pods as running, but their guards do not respond.
    let unreached = || {
        let running = |member: &mut Member| member.process = Process::Running { since: ago(900) };
        (1..=3)
            .fold(initial_members(&[]), |world, serial| world.change(serial, running))
            .with(|world| {
                let reason = ProbeError::Unresponsive("http://10.0.0.1:2379: no answer".into());
                world.unresponsive = (1..=3).map(|serial| (name(serial), reason.clone())).collect();
            })
    };
    let says = |serial: u64, silence: ProbeError| {
        unreached().with(|w| drop(w.unresponsive.insert(name(serial), silence)))
    };
    let serves = |serial: u64| {
        move |world: &mut World| {
            world.unresponsive.remove(&name(serial));
            world.members[serial as usize - 1].report = Some(report(serial, Some(1)));
        }
    };
    check([
        ("nobody is heard", unreached(), "wait"),
        ("two serve, and the third is not heard", unreached().with(serves(1)).with(serves(2)), "wait"),
        (
            "one says that there is no leader",
            says(2, ProbeError::NoLeader),
            "Discard 1, Discard 2, Discard 3",
        ),
    ]);
    unreached().waits_for(&format!("cannot reach {}, {}", name(1), name(2)));
    unreached().waits_for("http://10.0.0.1:2379: no answer");
    let Decision::Wait { requeue_after, .. } = unreached().decide() else {
        panic!("{:?}", unreached().decide())
    };
    assert!(requeue_after >= std::time::Duration::from_secs(10), "{requeue_after:?}");
}

#[test]
fn new_members_are_provisioned_at_once_and_join_one_at_a_time() {
    let growing = || cluster(3, 5);
    let reserved = |world: World, serial| {
        supervised(world.with(|world| {
            world.members.push(reserved_member(serial));
            world.record.serial = serial;
        }))
    };
    let both = || reserved(reserved(growing(), 4), 5);
    check([
        ("local mode has nothing to provision", growing(), "Reserve 4"),
        ("both at once", supervised(growing()), "Reserve 4, Reserve 5"),
        ("after a crash in between", reserved(growing(), 4).change(4, blocked), "Reserve 5"),
        ("one learner", both(), "AddLearner 4"),
        ("the first to be provisioned", both().change(4, blocked), "AddLearner 5"),
        ("the second waits for the learner", reserved(growing().learner(4, false), 5), "Admit 4"),
        ("canceled", both().with(|world| world.desired.size = none(3).desired.size), "Discard 4, Discard 5"),
    ]);
}
