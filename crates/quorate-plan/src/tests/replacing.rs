//! Replacing a cluster's data in a restore or recovery.

use super::builder::*;
use crate::{
    Admission, Blocker, ClusterId, ClusterState, Contents, Data, Member, MemberName, Process, Report, Step,
    Successor, World, restore,
};

/// Returns the member that receives the restored data.
fn next(serves: bool) -> Option<Member> {
    Some(Member {
        admission: Some(Admission { token: "new".into(), ..admission(ClusterState::New, [4]) }),
        process: Process::Running { since: ago(5) },
        data: Data::known(serves, serves),
        report: serves.then(|| Report { cluster_id: ClusterId(9), ..report(4, Some(4)) }),
        supervised: true,
        ..reserved_member(4)
    })
}

pub(crate) fn with_data_request(world: World, member: Option<Member>) -> World {
    world.with(|world| {
        world.on_kubernetes("demo-peers.ns.svc");
        world.desired.restores = true;
        world.successor = Some(Successor { member, waits_for_volume: false });
    })
}

fn remove_all_members(world: &mut World) {
    world.members.clear();
}

fn volume(world: &mut World) {
    world.successor.as_mut().unwrap().waits_for_volume = true;
}

fn wiped(member: &mut Member) {
    member.data.contents = Contents::Absent;
    member.process = Process::NotStarted;
    member.report = None;
}

/// Returns a cluster of three in which only member 3 has data.
fn majority_lost() -> World {
    cluster(3, 3).no_quorum().change(1, wiped).change(2, wiped)
}

#[test]
fn a_recovery_is_refused_while_a_quorum_has_its_data() {
    for (case, world, expected) in [
        ("a healthy cluster", cluster(3, 3), "it still has a quorum"),
        ("an election", cluster(3, 3).no_quorum(), "3 of 3 members still have their data"),
        ("a majority is down", cluster(3, 3).no_quorum().dead(1).dead(2), "3 of 3 members"),
        ("one member lost its data", cluster(3, 3).no_quorum().change(1, wiped), "2 of 3 members"),
        ("a pending scale-out", cluster(3, 5).no_quorum().change(1, wiped), "2 of 3 members"),
        ("no data is left", majority_lost().change(3, wiped), "no member has data"),
    ] {
        for member in [None, next(false), next(true)] {
            let world = with_data_request(world.clone(), member).with(volume);
            let refusal = restore::refusal(&world).unwrap_or_else(|| panic!("{case}"));
            assert!(refusal.to_string().contains(expected), "{case}: {refusal}");
            let decision = crate::decide(&world, ago(0));
            let replaces = |step: &Step| matches!(step, Step::Discard { .. } | Step::RecordFormed { .. });
            assert!(!decision.steps().iter().any(replaces), "{case}: {decision:?}");
        }
    }
    assert_eq!(restore::refusal(&with_data_request(majority_lost(), None).with(volume)), None);
    assert_eq!(restore::refusal(&with_data_request(cluster(3, 3), None)), None, "a restore needs no outage");
}

#[test]
fn the_status_calls_for_a_recovery_only_when_one_is_accepted() {
    // The members are queried before the member list, so the quorum can end between the two.
    let last_report = cluster(3, 3).members[2].report.clone();
    let ended_during_the_pass = majority_lost().change(3, |member| member.report.clone_from(&last_report));
    let still_responds = cluster(3, 3).change(1, wiped).change(2, wiped);

    for world in [ended_during_the_pass, still_responds] {
        assert!(matches!(restore::losses(&world), Err(restore::Refusal::Serving(_))));
        assert_eq!(world.condition("Available").reason, "NoLeader");
    }

    assert!(restore::losses(&majority_lost()).is_ok());
    assert_eq!(majority_lost().condition("Available").reason, "MajorityDataLost");
}

#[test]
fn a_database_without_its_log_is_a_candidate_but_no_part_of_a_quorum() {
    use crate::evidence::Integrity;

    let survivors = |contents: Contents| {
        let world = cluster(3, 3).no_quorum().with(|world| {
            for member in &mut world.members {
                member.process = Process::Exited { at: ago(1), failures: 3, log_tail: String::new() };
                member.report = None;
                member.data.contents = contents.clone();
                member.resources.database_revision = Some(7);
            }
        });
        restore::losses(&world).map(|losses| losses.survivors.len())
    };

    assert_eq!(survivors(Contents::Inspected(Integrity::CorruptLog)), Ok(3));
    assert_eq!(survivors(Contents::Absent), Ok(3));
    for contents in [Contents::Inspected(Integrity::CorruptDatabase), Contents::Truncated] {
        assert!(matches!(survivors(contents), Err(restore::Refusal::NoData(_))));
    }

    let intact = survivors(Contents::Inspected(Integrity::Intact));
    assert!(matches!(intact, Err(restore::Refusal::QuorumHasData { .. })));
}

#[test]
fn a_restore_runs_while_the_cluster_is_asleep() {
    let asleep = |member| {
        with_data_request(cluster(3, 3).no_quorum().dead(1).dead(2).dead(3), member)
            .with(|world| world.desired.asleep = true)
    };
    check([
        ("the new member is created", asleep(None), "Reserve 4"),
        ("the others stay stopped", asleep(next(false)), "wait"),
        ("the new member takes over", asleep(next(true)), "Discard 1, Discard 2, Discard 3"),
    ]);
}

#[test]
fn the_status_explains_the_rollback_once_the_previous_members_are_gone() {
    let failing = with_data_request(cluster(3, 3), next(false))
        .no_quorum()
        .with(remove_all_members)
        .with(|world| {
            world.orphaned_volumes = vec![MemberName("demo-old".into())];
        });
    let canceled = |serves| {
        failing.clone().with(|world| {
            world.successor = None;
            world.members.extend(next(serves));
        })
    };
    for world in [canceled(false), canceled(true), failing.clone()] {
        world.waits_for("`quorate restore --claim PVC` with one of demo-old");
    }
}

#[test]
fn a_new_member_gets_the_data_and_replaces_all_others() {
    let misplaced = next(true).map(|one| Member { misplaced: Some("other storage".into()), ..one });
    let emptied = next(true).map(|item| Member { data: Data::known(true, false), ..item });
    check([
        ("it is made first", with_data_request(cluster(3, 3), None), "Reserve 4"),
        ("the others serve meanwhile", with_data_request(cluster(3, 3), next(false)), "wait"),
        ("and are looked after", with_data_request(cluster(3, 3).dead(2), next(false)), "Start 2"),
        (
            "they go once it serves",
            with_data_request(cluster(3, 3), next(true)),
            "Discard 1, Discard 2, Discard 3",
        ),
        ("the last of them", with_data_request(cluster(1, 3), next(true)), "Discard 1"),
        (
            "it is the cluster then",
            with_data_request(cluster(3, 3), next(true))
                .no_quorum()
                .with(remove_all_members),
            "RecordFormed",
        ),
        ("it is made otherwise", with_data_request(cluster(3, 3), misplaced), "Discard 4"),
        ("it lost the data", with_data_request(cluster(3, 3), emptied), "Discard 4"),
        ("without a quorum, too", with_data_request(cluster(3, 3).no_quorum(), None), "Reserve 4"),
        (
            "one of them has the data",
            with_data_request(majority_lost(), next(false)).with(volume),
            "Discard 3, Discard 1, Discard 2",
        ),
        (
            "their volumes are free",
            with_data_request(cluster(3, 3), next(false))
                .no_quorum()
                .with(remove_all_members),
            "wait",
        ),
    ]);
    with_data_request(cluster(3, 3), next(false)).waits_for("to load the restored data");
}

#[test]
fn the_message_of_a_restoring_guard_is_reported_in_full() {
    let failure = format!("cannot restore the backup: {}; retrying", "a long explanation ".repeat(40));
    for (reason, blocker, expected) in [
        (
            "fetching (40 %): s3://a/b",
            Some(Blocker::Restoring),
            "data: it is fetching (40 %): s3://a/b".to_owned(),
        ),
        ("missing: s3://a/b", None, "data: it cannot start: missing: s3://a/b".to_owned()),
        (&failure, None, format!("data: it cannot start: {failure}")),
    ] {
        let process = Process::Blocked { reason: reason.into(), at: ago(5) };
        for world in [cluster(3, 3), cluster(3, 3).no_quorum(), cluster(3, 3).change(2, unready)] {
            let member = next(false).map(|member| Member {
                process: process.clone(),
                blocker: blocker.clone(),
                ..member
            });
            let reason = with_data_request(world, member).status().operation.unwrap().reason;
            assert!(reason.ends_with(&expected), "{reason}");
        }
    }
}

#[test]
fn a_deleted_pvc_is_not_reported_as_an_empty_directory() {
    let deleted = |member: &mut Member| {
        wiped(member);
        member.process = Process::Blocked { reason: "its PVC no longer exists".into(), at: ago(5) };
        member.blocker = Some(Blocker::Volume);
    };
    let lost = cluster(3, 3)
        .no_quorum()
        .change(1, deleted)
        .change(2, deleted)
        .condition("QuorumLost")
        .message;
    assert!(lost.contains("(its PVC no longer exists)") && !lost.contains("is empty"), "{lost}");
}
