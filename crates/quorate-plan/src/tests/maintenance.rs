//! Database maintenance and hibernation.

use jiff::SignedDuration;

use super::builder::*;
use crate::{
    ClusterState, EtcdOptions, MemberId, Process, Step, World, comparison,
    divergence::Outcome,
    maintenance::{FsyncCounters, Maintenance, NOSPACE, Sample, quota},
};

const MB: i64 = 1_000_000;

/// Returns three members whose database files have `file` MB, of which `in_use` MB are in use.
fn sized(file: i64, in_use: i64) -> World {
    cluster(3, 3).with(|world| {
        world.desired.maintenance = Maintenance {
            defragment: true,
            defragment_schedule: None,
            make_space: true,
            replace_corrupt: true,
        };
        for report in world.members.iter_mut().filter_map(|member| member.report.as_mut()) {
            (report.db_size, report.db_size_in_use, report.revision) = (file * MB, in_use * MB, 5000);
        }
    })
}

fn done(world: World, serials: &[u64]) -> World {
    world.with(|world| {
        world
            .findings
            .defragmented
            .extend(serials.iter().map(|serial| (name(*serial), (ago(5), None))));
    })
}

fn full(file: i64) -> World {
    sized(file, file).change(2, |member| member.report.as_mut().unwrap().alarms = vec![NOSPACE.into()])
}

fn never(world: &mut World) {
    world.desired.maintenance = Maintenance::default();
}

#[test]
fn one_member_at_a_time_is_defragmented_and_never_the_leader() {
    let busy = |world: &mut World| world.findings.defragmenting = Some(name(2));
    let status = sized(100, 55)
        .drained(2)
        .with(busy)
        .change(2, |member| member.report = None)
        .status();
    assert!(status.is("SpecApplied") && status.is("Progressing") && !status.is("Degraded"), "{status:?}");
    check([
        ("too small", sized(99, 1), "settled"),
        ("too little is free", sized(1000, 560), "settled"),
        ("it pays", sized(100, 55), "Drain 2"),
        ("clients left", sized(100, 55).drained(2), "Defragment 2"),
        ("not twice", sized(100, 55).drained(2).with(busy), "wait"),
        ("done", done(sized(100, 55).drained(2), &[2]), "Undrain 2"),
        ("the leader", done(sized(100, 55).drained(1), &[2, 3]), "MoveLeader 2"),
        ("another is ill", sized(100, 55).change(3, unready), "wait"),
        ("never", sized(100, 55).with(never), "settled"),
    ]);
}

#[test]
fn a_routine_defragmentation_waits_for_its_window_unless_the_quota_is_near() {
    let window = |start| {
        move |world: &mut World| {
            world.desired.maintenance.defragment_schedule = Some("0 3 * * *".into());
            world.findings.window = start;
        }
    };
    let open = Some(ago(60));
    let tonight = Some(ago(-3600));

    check([
        ("open", sized(100, 55).with(window(open)), "Drain 2"),
        ("open, but not worth it", sized(100, 90).with(window(open)), "settled"),
        ("closed", sized(100, 55).with(window(tonight)), "settled"),
        ("never due", sized(100, 55).with(window(None)), "settled"),
        ("closed during the drain", sized(100, 55).drained(2).with(window(tonight)), "Undrain 2"),
        ("near the quota", sized(2000, 500).with(window(tonight)), "Drain 2"),
        ("full", full(2100).with(window(tonight)), "Drain 2"),
    ]);

    for (world, expected) in [
        (sized(100, 55).with(window(tonight)), tonight),
        (sized(100, 90).with(window(tonight)), None),
        (sized(100, 55).with(window(open)), None),
        (sized(2000, 500).with(window(tonight)), None),
    ] {
        assert_eq!(world.status().next_defragmentation, expected.map(|time| format!("{time:.0}")));
    }
}

#[test]
fn a_member_that_sends_a_snapshot_is_not_defragmented() {
    let sends = |seconds| move |world: &mut World| world.findings.postpone(name(2), ago(seconds));
    let shrunk = |member: &mut crate::Member| member.report.as_mut().unwrap().db_size = MB;
    let last = || full(2100).change(1, shrunk).change(3, shrunk);
    check([
        ("another goes first", sized(100, 55).with(sends(1)), "Drain 3"),
        ("it was drained already", done(sized(100, 55).drained(2), &[1, 3]).with(sends(1)), "Undrain 2"),
        ("a routine one can wait", done(sized(100, 55), &[1, 3]).with(sends(7200)), "settled"),
        ("full, and another goes first", full(2100).with(sends(7200)), "Drain 3"),
        ("full of live keys", done(full(2100), &[1, 3]).with(sends(7200)), "settled"),
        ("it may finish soon", last().with(sends(1)), "wait"),
        ("it alone blocks writes", last().with(sends(60)), "Drain 2"),
        ("so it is restarted", last().drained(2).with(sends(60)), "Stop 2"),
        (
            "unless that loses its data",
            last().change(2, |member| member.ephemeral = true).with(sends(60)),
            "wait",
        ),
    ]);
    assert_eq!(sized(100, 55).with(sends(1)).status().condition("AtRisk"), None);
}

#[test]
fn a_cluster_that_rejects_writes_is_not_ready() {
    let stuck = done(full(2100), &[1, 2, 3]);
    for world in [full(1900), full(2100), full(1900).with(never), stuck.clone()] {
        let ready = world.condition("Ready");
        assert_eq!((&*ready.status, &*ready.reason), ("False", "AlarmActive"));
        assert!(world.status().is("Available"), "reads and deletes still work");
    }
    assert!(stuck.status().members_are_ready());
    assert!(!stuck.change(3, unready).status().members_are_ready());
}

#[test]
fn space_is_reclaimed_within_the_retention() {
    let later = |failure: Option<&'static str>| {
        move |world: &mut World| {
            _ = world.findings.defragmented.insert(name(2), (ago(700), failure.map(Into::into)));
        }
    };
    check([
        ("room", full(1900), "DisarmNospace"),
        ("none", full(2100), "Drain 2"),
        ("none to be had", done(full(2100), &[1, 2, 3]), "settled"),
        ("nor a while later", done(full(2100), &[1, 2, 3]).with(later(None)), "settled"),
        ("unless it failed", done(full(2100), &[1, 2, 3]).with(later(Some("no room"))), "Drain 2"),
        ("never", full(1900).with(never), "settled"),
        ("a further member has no place", full(1900).unplaced(), "DisarmNospace"),
        (
            "all else waits for that",
            done(full(2100), &[1, 2, 3])
                .unplaced()
                .change(2, |member| member.replace_requested = true),
            "wait",
        ),
    ]);
    for (mode, retention, expected) in [
        ("revision", "1000", Some(4000)),
        ("revision", "4950", None),
        ("revision", "0", None),
        ("periodic", "1", Some(200)),
        ("periodic", "5m30s", Some(300)),
        ("periodic", "3h", None),
        ("periodic", "0s", None),
    ] {
        let world = full(2100).with(|world| {
            world.desired.options.auto_compaction_mode = Some(mode.into());
            world.desired.options.auto_compaction_retention = Some(retention.into());
            world
                .members
                .iter_mut()
                .for_each(|member| member.options = world.desired.options.clone());
            world.findings.compacted = Some(100);
            let samples = [(3700, 200), (400, 300), (10, 400)];
            world.findings.samples = samples
                .map(|(age, revision)| Sample { at: ago(age), revision, in_use: 0 })
                .into();
        });
        let expected = expected.map_or(Step::Drain { name: name(2) }, |revision| Step::Compact { revision });
        assert_eq!(world.decide().steps(), [expected], "{mode} {retention}");
    }
    let of = |quota_backend_bytes| quota(&EtcdOptions { quota_backend_bytes, ..EtcdOptions::default() });
    assert_eq!([None, Some(0), Some(-1), Some(7)].map(of), [Some(2 << 30), Some(2 << 30), None, Some(7)]);
}

fn hashed(hashes: &[u32]) -> World {
    let hashes = (1..).map(name).zip(hashes.iter().copied()).collect();
    sized(1, 1).with(|world| world.divergence = compared(Outcome::Differ(hashes)))
}

/// Makes a member join 100 seconds ago. The hashes of all voters last matched `agreed` seconds ago.
fn joined(world: World, serial: u64, agreed: Option<i64>) -> World {
    let admission = Some(admission(ClusterState::Existing, 1..=3));
    let world = world.change(serial, |member| (member.admission, member.created) = (admission, ago(100)));
    world.with(|world| world.findings.agreed = agreed.map(ago))
}

#[test]
fn a_copy_of_the_leader_does_not_count_toward_a_majority() {
    check([
        ("they differed when it joined", joined(hashed(&[7, 8, 7]), 3, Some(200)), "wait"),
        ("nobody knows", joined(hashed(&[7, 8, 7]), 3, None), "wait"),
        ("they agreed since", joined(hashed(&[7, 8, 7]), 3, Some(50)), "Drain 2"),
        ("it is the odd one itself", joined(hashed(&[7, 7, 8]), 3, None), "Drain 3"),
    ]);
    let agreed = |voters: u64| {
        let voters = (1..=voters).map(MemberId).collect();
        comparison::last_match(&sized(1, 1).with(|world| world.divergence.as_mut().unwrap().voters = voters))
    };
    assert_eq!(
        [agreed(3), agreed(2), comparison::last_match(&hashed(&[7, 8, 7]))],
        [Some(ago(1)), None, None]
    );
}

#[test]
fn only_a_quorum_outvotes_a_member() {
    check([
        ("two against one", hashed(&[7, 7, 8]).drained(3), "Remove 3"),
        ("against the leader", hashed(&[8, 7, 7]).drained(1), "MoveLeader 2"),
        ("each its own", hashed(&[7, 8, 9]), "wait"),
        ("one was unreachable", hashed(&[7, 8]), "wait"),
        ("never", hashed(&[7, 7, 8]).with(never), "wait"),
    ]);
}

#[test]
fn a_member_that_does_not_start_on_its_data_is_outvoted_by_all_others() {
    let found = |voters: u64, outcome| {
        let log_tail = "checkInitialHashKV failed: 3 found data inconsistency with peers".to_owned();
        let process = Process::Exited { at: ago(0), failures: 3, log_tail };
        sized(1, 1).dead(3).change(3, |member| member.process = process).with(|world| {
            world.divergence = compared(outcome);
            world.divergence.as_mut().unwrap().voters = (1..=voters).map(MemberId).collect();
        })
    };
    check([
        ("they agree", found(2, Outcome::Agree), "Remove 3"),
        ("one is a copy of the other", joined(found(2, Outcome::Agree), 2, Some(200)), "wait"),
        ("they did before", found(3, Outcome::Agree), "wait"),
        ("they differ", found(2, Outcome::Differ(vec![(name(1), 7), (name(2), 8)])), "wait"),
        ("never", found(2, Outcome::Agree).with(never), "wait"),
    ]);
}

#[test]
fn upcoming_problems_are_reported() {
    let reported = |world: World| {
        world
            .status()
            .condition("AtRisk")
            .map(|condition| condition.message.clone())
            .unwrap_or_default()
    };
    let sampled = |count: i64, size: fn(i64) -> i64| {
        let samples =
            (0..count).map(|n| Sample { at: ago((count - n) * 900), revision: n, in_use: size(n) << 20 });
        reported(sized(1, 1).with(|world| world.findings.samples = samples.collect()))
    };
    assert_eq!(
        sampled(96, |n| 4 * n),
        "the database is growing by 384Mi per day and will reach its quota of 2Gi in 4.3 days"
    );
    assert_eq!(sampled(96, |n| 500 + n % 4 * 200), "", "compacted each hour");
    assert_eq!(sampled(96, |n| 500 - n), "", "it shrinks");
    assert_eq!(sampled(8, |n| 100 * n), "", "too early to say");
    assert!(
        reported(sized(1, 1).change(2, |member| member.clock_offset = Some(SignedDuration::from_secs(-30))))
            .contains("clock")
    );
    assert!(reported(sized(1, 1).with(|world| world.findings.slow_disks = vec![name(2)])).contains("disk"));
    let slow = |(all, slow)| FsyncCounters { all, slow }.slow_since(FsyncCounters { all: 1000, slow: 50 });
    assert_eq!([(2000, 61), (2000, 60), (1002, 51), (100, 2)].map(slow), [true, false, false, true]);
}

#[test]
fn a_hibernating_cluster_is_not_repaired() {
    let asleep = |size| cluster(3, size).with(|world| world.desired.asleep = true);
    let stopped = asleep(3).dead(1).dead(2).dead(3).no_quorum();
    let status = stopped.status();
    assert!(status.is("Asleep") && !status.is("Degraded") && !status.is("QuorumLost"));
    check([
        ("all go", asleep(5), "Stop 2, Stop 3, Stop 1"),
        ("half done", asleep(3).dead(2), "Stop 3, Stop 1"),
        ("a learner first", asleep(5).learner(4, true), "Promote 4"),
        ("done", stopped, "wait"),
    ]);
}
