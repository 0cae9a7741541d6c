//! Bootstrapping a new cluster, up to recording its ID.

use super::builder::*;
use crate::{
    Admission, Blocker, ClusterState, Data, Member, PlatformKind, Process, Record, Report, Step, World,
};

/// Returns `count` reserved members, of which the first `admitted` are admitted.
fn reserved_members(count: u64, admitted: u64) -> World {
    none(3).with(|world| {
        world.record.serial = count;
        world.members = (1..=count).map(reserved_member).collect();
        for member in world.members.iter_mut().take(admitted as usize) {
            member.admission = Some(admission(ClusterState::New, 1..=3));
        }
    })
}

/// Returns three running initial members, of which those in `ready` are ready.
fn running(ready: &[u64], seconds: i64) -> World {
    reserved_members(3, 3).with(|world| {
        for (member, serial) in world.members.iter_mut().zip(1..) {
            member.process = Process::Running { since: ago(seconds) };
            member.data = Data::known(true, true);
            member.report = ready.contains(&serial).then(|| report(serial, Some(1)));
        }
    })
}

#[test]
fn a_cluster_bootstraps_step_by_step() {
    check([
        ("nothing", none(3), "Reserve 1, Reserve 2, Reserve 3"),
        ("a crash after the first place", reserved_members(1, 0), "Reserve 2, Reserve 3"),
        (
            "a serial without a place",
            reserved_members(1, 0).with(|w| w.record.serial = 2),
            "Reserve 3, Reserve 4",
        ),
        ("all places", reserved_members(3, 0), "Admit 1, Admit 2, Admit 3"),
        ("a crash after the first was told", reserved_members(3, 1), "Admit 2, Admit 3"),
        ("all told", reserved_members(3, 3), "Start 1, Start 2, Start 3"),
        ("all start", running(&[], 5), "wait"),
        ("two are ready", running(&[1, 2], 5), "wait"),
        ("all are ready", running(&[1, 2, 3], 5), "RecordFormed"),
        ("recorded", cluster(3, 3), "settled"),
        ("fewer are wanted", reserved_members(5, 0), "Discard 4, Discard 5"),
        ("a place too many beside those told", reserved_members(4, 3), "Discard 4"),
    ]);
}

#[test]
fn a_failed_attempt_is_discarded_entirely() {
    let all = "Discard 1, Discard 2, Discard 3";
    check([
        ("not in time", running(&[1, 2], 20), all),
        ("restored data is being read", running(&[], 200).with(|w| w.desired.restores = true), "wait"),
        ("a directory was emptied", running(&[1, 2, 3], 5).emptied(2), all),
        ("emptied, and it does not answer", running(&[1, 3], 5).dead(2).emptied(2), all),
        ("the version was edited", running(&[1, 2], 5).with(newer), all),
        (
            "edited when all serve: it formed, and is rolled",
            running(&[1, 2, 3], 5).with(newer),
            "RecordFormed",
        ),
        ("edited before anybody was told", reserved_members(3, 0).with(newer), all),
        ("one is gone", running(&[], 5).with(|w| drop(w.members.remove(1))), "Discard 1, Discard 3"),
        (
            "a member that can't start is no failed attempt",
            running(&[1, 2], 50).exited(3, 3, 1, "port taken"),
            "wait",
        ),
        ("it is started again", running(&[1, 2], 50).exited(3, 3, 3, "port taken"), "Start 3"),
    ]);
}

fn newer(world: &mut World) {
    world.desired.version = "3.6.19".parse().unwrap();
}

#[test]
fn the_bootstrap_timeout_grows_with_the_election_timeout() {
    let slow = |seconds| {
        running(&[1, 2], seconds).with(|world| {
            world
                .members
                .iter_mut()
                .for_each(|member| member.options.election_timeout = Some(50_000));
        })
    };
    check([
        ("one election is not over yet", slow(60), "wait"),
        ("several could have been held", slow(300), "Discard 1, Discard 2, Discard 3"),
    ]);
}

#[test]
fn members_with_different_cluster_ids_do_not_count_as_formed() {
    let world = running(&[1, 2, 3], 5).change(3, |member| {
        member.report = Some(Report { cluster_id: crate::ClusterId(9), ..report(3, Some(3)) });
    });
    assert_eq!(world.decision_summary(), "wait");
}

#[test]
fn a_lost_record_stops_everything() {
    let joined = |member: &mut Member| {
        member.admission =
            Some(Admission { state: ClusterState::Existing, ..member.admission.clone().unwrap() });
    };
    let lost = cluster(3, 3).with(|world| world.record.cluster_id = None);
    lost.clone().change(2, joined).waits_for("record was lost");
    // A serial is always recorded before its member is created.
    lost.clone().with(|w| w.record = Record::default()).waits_for("record was lost");
    lost.clone()
        .with(newer)
        .with(|w| w.record = Record::default())
        .emptied(2)
        .waits_for("record was lost");
    // Only having served clients distinguishes initial members from a bootstrap in progress.
    let served = lost.with(|world| {
        world.members.iter_mut().for_each(|member| member.returned = Some(ago(400)));
    });
    let unreachable = |member: &mut Member| member.report = None;
    check([("all serve, so its ID is known", served.clone(), "RecordFormed")]);
    for world in [
        served.clone().change(3, unreachable),
        served.clone().change(3, unreachable).with(newer),
        served.clone().emptied(2),
        served.with(|world| drop(world.members.remove(2))).change(2, unreachable),
    ] {
        world.waits_for("record was lost");
    }
}

#[test]
fn each_attempt_has_its_own_token_and_one_initial_cluster() {
    let steps = reserved_members(3, 0).decide();
    let admissions: Vec<_> = steps
        .steps()
        .iter()
        .filter_map(|step| match step {
            Step::Admit { admission, .. } => Some(admission),
            _ => None,
        })
        .collect();
    assert!(
        admissions
            .iter()
            .all(|admission| *admission == admissions[0] && admission.state == ClusterState::New)
    );
    assert_eq!(admissions[0].initial_cluster.len(), 3);
    assert!(admissions[0].token.starts_with("demo-uid-"), "{}", admissions[0].token);
    let later = reserved_members(3, 0).with(|world| {
        world.record.serial = 6;
        world.members = (4..=6).map(reserved_member).collect();
    });
    let decision = later.decide();
    let Step::Admit { admission, .. } = &decision.steps()[0] else {
        panic!("{later:?}")
    };
    assert_ne!(admission.token, admissions[0].token);
}

#[test]
fn a_member_that_serves_is_not_shown_as_unstarted() {
    let role = |world: &World| {
        world
            .status()
            .members
            .into_iter()
            .find(|member| member.name == name(3).0)
            .unwrap()
            .role
    };
    let world = cluster(3, 3).with(|world| world.list()[2].name.clear());
    assert_eq!(role(&world), "voter");
    assert_eq!(role(&world.dead(3)), "unstarted");
}

#[test]
fn a_new_cluster_is_not_degraded_while_its_volumes_are_attached() {
    for (seconds, expected) in [(59, "AsExpected"), (60, "MembersUnhealthy")] {
        let world = reserved_members(3, 3).with(|world| {
            world.platform = PlatformKind::Kubernetes;
            for member in &mut world.members {
                member.created = ago(seconds);
                member.process =
                    Process::Blocked { reason: "its Pod is being created".into(), at: ago(seconds) };
            }
        });

        assert_eq!(world.condition("Degraded").reason, expected);
    }
}

#[test]
fn a_forming_cluster_names_the_member_that_the_others_wait_for() {
    for pending in 0..3 {
        let world = reserved_members(3, 3).with(|world| {
            for (index, member) in world.members.iter_mut().enumerate() {
                let (reason, blocker) = if index == pending {
                    ("no node has room", Blocker::Unschedulable)
                } else {
                    ("it waits for DNS", Blocker::Peers)
                };
                member.process = Process::Blocked { reason: reason.into(), at: ago(40) };
                member.blocker = Some(blocker);
                member.supervised = true;
            }
        });

        world.waits_for("no node has room");
    }
}
