//! Rolling updates: the order of the members, what stops an update, and the steps around a minor version
//! change.

use super::builder::*;
use crate::{
    ClusterSize, EtcdOptions, EtcdVersion, Member, MemberId, OperationKind, Process, Report, Snapshot,
    SnapshotState, Step, World,
    changes::upgrade::needs_preparation,
    version::Minor::{self, V3_5, V3_6, V3_7},
};

fn options(count: i64) -> EtcdOptions {
    EtcdOptions { snapshot_count: Some(count), ..EtcdOptions::default() }
}

/// Returns three members with a snapshot count of 1, and a spec with a snapshot count of 2.
fn edited() -> World {
    with_options(1).with(|world| world.desired.options = options(2))
}

fn with_options(count: i64) -> World {
    cluster(3, 3).with(|world| {
        world.desired.options = options(count);
        world.members.iter_mut().for_each(|member| member.options = options(count));
    })
}

fn changed(member: &mut Member) {
    member.options = options(2);
}

/// Makes a member restart and receive clients again `seconds` ago.
fn back(member: &mut Member, seconds: i64) {
    member.process = Process::Running { since: ago(seconds) };
    member.returned = Some(ago(seconds));
}

#[test]
fn followers_are_updated_before_the_leader() {
    check([
        ("the oldest follower", edited(), "Drain 2"),
        ("told", edited().drained(2), "Renew 2"),
        ("changed, and down", edited().drained(2).change(2, changed).exited(2, 0, 0, ""), "Start 2"),
        ("not ready yet", edited().drained(2).change(2, changed).change(2, unready), "wait"),
        ("ready: clients may come back", edited().drained(2).change(2, changed), "Undrain 2"),
        ("clients need a moment", edited().change(2, changed).change(2, |member| back(member, 2)), "wait"),
        ("the next", edited().change(2, changed).change(2, |member| back(member, 3)), "Drain 3"),
        ("the leader", edited().change(2, changed).change(3, changed), "Drain 1"),
        ("hands over", edited().change(2, changed).change(3, changed).drained(1), "MoveLeader 2"),
        ("led by another", edited().led_by(2), "Drain 1"),
        ("all", edited().change(1, changed).change(2, changed).change(3, changed), "settled"),
    ]);
    // The process started long ago, but has only just become ready.
    let slow = |member: &mut Member| {
        changed(member);
        member.returned = Some(ago(1));
    };
    edited().change(2, slow).waits_for("clients to reconnect");
    edited()
        .change(2, changed)
        .change(2, |member| member.report = Some(Report { applied_index: 400, ..report(2, Some(1)) }))
        .waits_for("to catch up: 600 of 1000 entries behind");
}

#[test]
fn unhealthy_members_are_updated_first() {
    check([
        ("runs, and does not serve", edited().change(3, unready), "Drain 3"),
        ("does not answer", edited().change(3, |member| member.report = None).drained(3), "Renew 3"),
        ("is down", edited().dead(3), "Renew 3"),
        ("is down, and no other can be missed", edited().dead(3).change(2, unready), "Start 3"),
        ("it fails with what it has", edited().exited(3, 2, 9, "").change(2, unready), "Renew 3"),
        ("one at a time", edited().with(|w| *w = five(w)).dead(3).dead(4), "Renew 3"),
    ]);
}

/// Returns five members with a snapshot count of 1, and the desired options of `world`.
fn five(world: &World) -> World {
    let mut five = cluster(5, 5);
    five.desired.options = world.desired.options.clone();
    five.members.iter_mut().for_each(|member| member.options = options(1));
    five
}

#[test]
fn a_rolling_update_stops_at_the_first_member_that_stays_down() {
    let words = "it begins\nit reads its flags\nflag provided but not defined: -x";
    let failed = || edited().change(2, changed).exited(2, 3, 1, words);
    check([
        ("it ended: tried again, later", failed(), "wait"),
        ("tried again", failed().exited(2, 3, 9, ""), "Start 2"),
        (
            "another one dies and comes back as it was",
            five(&edited()).change(2, changed).exited(2, 9, 1, "").dead(3),
            "Start 3",
        ),
        ("put back: it is the first", failed().with(|w| w.desired.options = options(1)), "Renew 2"),
        ("put back: the others stay", with_options(1), "settled"),
        ("another spec: it is the first", failed().with(|w| w.desired.options = options(7)), "Renew 2"),
        ("runs, and does not get ready", edited().change(2, changed).change(2, unready), "wait"),
    ]);
    failed().waits_for("the rolling update stopped at demo-");
    let stopped = failed().status();
    for kind in ["Progressing", "SpecApplied"] {
        let condition = stopped.condition(kind).unwrap();
        assert_eq!((&*condition.status, &*condition.reason), ("False", "RolloutStopped"));
        for expected in
            ["last log line: flag provided but not defined: -x", "1 of 3 members updated", "revert the spec"]
        {
            assert!(condition.message.contains(expected), "{expected}: {}", condition.message);
        }
    }
    let log = "preceding log lines: it begins | it reads its flags";
    assert!(stopped.condition("Progressing").unwrap().message.ends_with(log));
    let rolling = edited().change(2, changed).status();
    assert_eq!(rolling.updated_members, 1);
    let applied = rolling.condition("SpecApplied").unwrap();
    assert_eq!((&*applied.status, &*applied.reason), ("False", "RollingOut"));
    assert!(applied.message.starts_with("1 of 3 members updated"), "{}", applied.message);
    assert!(applied.message.contains("(snapshotCount: 1 → 2)"), "{}", applied.message);
    assert_eq!(rolling.operation.unwrap().kind, "Roll");
}

#[test]
fn a_rolling_update_waits_for_the_election_timeout() {
    let changed = |seconds, election| {
        let world = edited()
            .change(2, changed)
            .change(2, unready)
            .change(2, |member| back(member, seconds));
        world.with(|world| {
            world.desired.options.election_timeout = election;
            world
                .members
                .iter_mut()
                .for_each(|member| member.options.election_timeout = election);
        })
    };
    let applied = |world: World| world.condition("SpecApplied").reason;
    assert_eq!(applied(changed(60, None)), "RolloutStopped");
    assert_eq!(applied(changed(60, Some(50_000))), "RollingOut");
    assert_eq!(applied(changed(300, Some(50_000))), "RolloutStopped");
}

#[test]
fn a_rolling_update_also_waits_for_its_last_member() {
    let last = edited()
        .change(2, changed)
        .change(3, changed)
        .change(1, changed)
        .drained(1)
        .led_by(2);
    let stopped = last.exited(1, 3, 1, "no such image").status();
    for kind in ["Progressing", "SpecApplied"] {
        let condition = stopped.condition(kind).unwrap();
        assert_eq!((&*condition.status, &*condition.reason), ("False", "RolloutStopped"), "{kind}");
        assert!(
            condition
                .message
                .contains("last log line: no such image; 3 of 3 members updated"),
            "{}",
            condition.message
        );
    }
    // A member that crashes long after its update is unhealthy, but the spec is still applied.
    let later = edited()
        .change(2, changed)
        .change(3, changed)
        .change(1, changed)
        .exited(1, 3, 1, "")
        .led_by(2);
    let status = later.status();
    assert!(status.is("SpecApplied") && status.is("Degraded"), "{status:?}");
}

#[test]
fn a_rolling_update_stops_at_a_member_that_is_out_of_service() {
    let first = || edited().change(2, changed).change(2, closed);
    check([
        ("the next one waits", first(), "wait"),
        ("put back: it is the first", first().with(|w| w.desired.options = options(1)), "Drain 2"),
        ("put back, and told", first().drained(2).with(|w| w.desired.options = options(1)), "Renew 2"),
        (
            "all are closed: each is changed, nobody is waited for",
            (1..=3).fold(edited(), |world, n| world.change(n, closed)),
            "Drain 2",
        ),
    ]);
    first().waits_for("the rolling update stopped at demo-");
    assert_eq!(first().condition("Progressing").reason, "RolloutStopped");
    assert!(first().condition("SpecApplied").message.contains("sidecar"));
    let status = cluster(3, 3).change(2, closed).status();
    assert!(!status.is("Ready") && status.is("Degraded") && status.is("Available"), "{status:?}");
    assert_eq!(status.ready_members, 2);
}

#[test]
fn a_spec_change_never_destroys_the_last_copies_of_the_data() {
    let kept_in_pods =
        |world: World| world.with(|w| w.members.iter_mut().for_each(|member| member.ephemeral = true));
    let down = || kept_in_pods(edited().exited(1, 3, 100, "").exited(2, 3, 100, "").no_quorum());
    check([
        ("without a quorum", down(), "Start 1, Start 2"),
        ("with one", kept_in_pods(edited().exited(2, 3, 100, "")), "Renew 2"),
        (
            "another is down too",
            kept_in_pods(five(&edited()).exited(2, 3, 100, "").exited(4, 3, 0, "").exited(5, 3, 0, "")),
            "Start 2",
        ),
        ("its data is gone already", down().emptied(2), "Start 1"),
    ]);
    let waiting = kept_in_pods(edited().exited(1, 3, 0, "").exited(2, 3, 0, "").no_quorum());
    waiting.waits_for("recreating the Pod would lose its data");
}

#[test]
fn a_member_that_runs_the_wrong_minor_version_is_reported() {
    let other = cluster(3, 3).change(2, |member| member.report.as_mut().unwrap().version = "3.7.3".into());
    let applied = other.condition("SpecApplied");
    assert_eq!((&*applied.status, &*applied.reason), ("False", "NotApplied"));
    assert!(applied.message.contains("runs etcd 3.7.3 but is configured for 3.6.18"), "{}", applied.message);
}

#[test]
fn a_spec_that_etcd_is_known_to_reject_is_not_rolled_out() {
    let incompatible = |world: &mut World| {
        world
            .desired
            .report(crate::ProblemKind::Unfit, ["etcd 3.7 does not know it".into()])
    };
    check([
        ("healthy", edited().with(incompatible), "settled"),
        ("down", edited().with(incompatible).dead(2), "Start 2"),
        (
            "a restart brings it back as it was",
            edited().with(incompatible).drained(2).change(2, restart),
            "Stop 2",
        ),
    ]);
}

fn restart(member: &mut Member) {
    member.restart_requested = Some(ago(1));
}

#[test]
fn a_rolling_restart_takes_one_member_at_a_time_and_terminates() {
    let all = || (1..=3).fold(cluster(3, 3), |world, n| world.change(n, restart));
    let done =
        |world: World, n| world.change(n, |member| member.process = Process::Running { since: ago(0) });
    check([
        ("a follower", all(), "Drain 2"),
        ("the leader last", done(done(all(), 2), 3), "wait"),
        ("done", done(done(done(all(), 1), 2), 3), "settled"),
        (
            "in the future",
            cluster(3, 3).change(2, |member| member.restart_requested = Some(ago(-60))),
            "settled",
        ),
        ("with a change: both at once", edited().change(3, restart).drained(3), "Renew 3"),
    ]);
    assert_eq!(all().decide().operation().unwrap().kind, OperationKind::Restart);
}

#[test]
fn without_a_quorum_members_restart_with_their_current_template() {
    let down = || edited().dead(1).dead(2).no_quorum();
    check([
        ("both are started on what they have", down(), "Start 1, Start 2"),
        ("one fails with that: it alone is changed", down().exited(2, 2, 100, ""), "Renew 2"),
        ("it waits for no other", down().exited(1, 2, 100, "").change(2, changed), "Renew 1"),
    ]);
}

fn version(text: &str) -> EtcdVersion {
    text.parse().unwrap()
}

/// Returns three members of version `from`, and a spec with version `to`.
fn versions(from: &str, to: &str) -> World {
    let minor = version(from).minor();
    cluster(3, 3).with(|world| {
        world.desired.version = version(to);
        for member in &mut world.members {
            member.version = version(from);
            member.report = member.report.take().map(|report| with_cluster_version(report, minor));
        }
    })
}

/// Returns the report of a member whose cluster version is `cluster`.
fn with_cluster_version(report: Report, cluster: Minor) -> Report {
    let storage = (cluster != V3_5).then_some(cluster);
    Report { cluster_version: Some(cluster), storage, raft_snapshots: Some(1), ..report }
}

fn reports(world: World, change: impl Fn(&mut Report)) -> World {
    world.with(|world| {
        world
            .members
            .iter_mut()
            .filter_map(|member| member.report.as_mut())
            .for_each(change);
    })
}

fn with_saved_snapshot(to: Minor, seconds: i64) -> impl FnOnce(&mut World) {
    move |world| world.snapshots = vec![Snapshot { to, state: SnapshotState::Taken { at: ago(seconds) } }]
}

fn state(to: Minor, state: SnapshotState) -> impl FnOnce(&mut World) {
    move |world| world.snapshots = vec![Snapshot { to, state }]
}

/// Adds a snapshot in the state `newer`, and a month-old snapshot on another member.
fn with_snapshots(newer: SnapshotState) -> impl FnOnce(&mut World) {
    move |world| {
        let old = SnapshotState::Taken { at: ago(30 * 24 * 3600) };
        world.snapshots = [old, newer].map(|state| Snapshot { to: V3_6, state }).into();
    }
}

#[test]
fn a_snapshot_is_taken_before_a_minor_version_change() {
    let up = || versions("3.5.35", "3.6.18");
    let failed = |seconds| SnapshotState::Failed { at: ago(seconds), reason: "disk full".into() };
    check([
        ("through a follower", up(), "Snapshot 2"),
        ("it takes its time", up().with(state(V3_6, SnapshotState::Running)), "wait"),
        ("it failed", up().with(state(V3_6, failed(5))), "wait"),
        ("it is tried again", up().with(state(V3_6, failed(60))), "Snapshot 2"),
        ("one of last month", up().with(with_saved_snapshot(V3_6, 30 * 24 * 3600)), "Snapshot 2"),
        (
            "one of last month beside one that is being taken",
            up().with(with_snapshots(SnapshotState::Running)),
            "wait",
        ),
        ("one of last month beside one that failed", up().with(with_snapshots(failed(5))), "wait"),
        (
            "one of last month beside one that is kept",
            up().with(with_snapshots(SnapshotState::Taken { at: ago(9) })),
            "Drain 2",
        ),
        (
            "one from before a member was started: of an earlier change",
            up().with(with_saved_snapshot(V3_6, 900)),
            "Snapshot 2",
        ),
        ("one for another version", up().with(with_saved_snapshot(V3_7, 9)), "Snapshot 2"),
        ("kept", up().with(with_saved_snapshot(V3_6, 9)), "Drain 2"),
        ("not for a patch release", versions("3.6.18", "3.6.19"), "Drain 2"),
        ("not for the second member", up().change(2, |member| member.version = version("3.6.18")), "Drain 3"),
        ("one is down: it stays as it is", up().dead(3), "Start 3"),
    ]);
    assert_eq!(up().decide().operation().unwrap().kind, OperationKind::Upgrade);
    up().with(state(V3_6, failed(5))).waits_for("disk full");
}

#[test]
fn a_version_change_has_not_begun_if_its_only_member_has_lost_its_data() {
    let target = version("3.6.18");
    let begun = versions("3.5.35", "3.6.18").change(2, |member| member.version = target);
    assert!(!needs_preparation(&begun, &begun.members[2], target));

    let lost = begun.dead(2).emptied(2);
    assert!(needs_preparation(&lost, &lost.members[2], target));
}

#[test]
fn a_version_change_waits_for_its_snapshot_while_no_member_is_healthy() {
    let world = versions("3.6.18", "3.5.35")
        .change(1, unready)
        .change(2, unready)
        .change(3, unready);
    world.waits_for("a healthy member to take the snapshot");
}

#[test]
fn a_snapshot_that_lacks_space_waits_for_the_volume_replacement() {
    let failed = |seconds| SnapshotState::Failed { at: ago(seconds), reason: "disk full".into() };
    // The volumes cannot be expanded, so their members are due for replacement.
    let small = |serials: &[u64], seconds| {
        let up = versions("3.5.35", "3.6.18").with(|world| world.desired.replaces_misplaced = true);
        let narrow =
            |member: &mut Member| member.misplaced = Some("its volume has 1Gi, 2Gi is wanted".into());
        let world = serials.iter().fold(up, |world, serial| world.change(*serial, narrow));
        world.with(state(V3_6, failed(seconds)))
    };
    let is_kept = |world: World| world.with(|world| world.desired.replaces_misplaced = false);
    check([
        ("the members go first", small(&[1, 2, 3], 5), "Reserve 4"),
        ("the first that has room takes it", small(&[1, 2], 60), "Snapshot 3"),
        ("they keep their volumes", is_kept(small(&[1, 2, 3], 5)), "wait"),
    ]);
    // With five members, the quorum check alone would allow a removal while another member is unhealthy.
    let five = || {
        small(&[1, 2, 3], 5).with(|world| {
            world.desired.size = ClusterSize::new(5).unwrap();
            for serial in [4, 5] {
                let first = &world.members[0];
                let report = Report { id: MemberId(serial), ..first.report.clone().unwrap() };
                let created = Member { version: first.version, report: Some(report), ..member(serial, 1) };
                world.members.push(created);
                world.list().push(listed(serial));
            }
        })
    };
    let unhealthy = || five().change(5, unready);
    check([
        ("all of five are healthy", five().with(|world| world.record.serial = 5), "Reserve 6"),
        ("one of five is not", unhealthy(), "wait"),
    ]);
}

#[test]
fn before_3_7_every_member_takes_a_raft_snapshot_under_3_6() {
    let up = || versions("3.6.18", "3.7.3").with(with_saved_snapshot(V3_7, 9));
    let none = |world: World| reports(world, |report| report.raft_snapshots = Some(0));
    let enabled = |world: World| reports(world, |report| report.downgrade = Some(V3_5));
    let lowered =
        |world: World| reports(enabled(world), |report| *report = with_cluster_version(report.clone(), V3_5));
    check([
        ("not told yet", reports(up(), |report| report.raft_snapshots = None), "wait"),
        ("none", none(up()), "EnableDowngrade"),
        (
            "a long log",
            reports(none(up()), |report| (report.raft_index, report.applied_index) = (5000, 5000)),
            "AdvanceLog",
        ),
        (
            "one of three has none",
            up().change(3, |member| member.report.as_mut().unwrap().raft_snapshots = Some(0)),
            "EnableDowngrade",
        ),
        ("enabled", enabled(none(up())), "wait"),
        ("all have one", lowered(up()), "CancelDowngrade"),
        ("one was restarted since: start over", none(lowered(up())), "CancelDowngrade"),
        (
            "taken back, not followed yet",
            reports(up(), |report| *report = with_cluster_version(report.clone(), V3_5)),
            "wait",
        ),
        ("all have one, and all is as before", up(), "Drain 2"),
        ("put back in the middle", lowered(versions("3.6.18", "3.6.18")), "CancelDowngrade"),
    ]);
}

#[test]
fn a_failing_member_is_fixed_without_changing_its_minor_version() {
    let up = || versions("3.6.18", "3.7.3");
    let wrong = || up().change(2, |member| member.options = options(7)).exited(2, 2, 100, "");
    check([
        ("with a quorum", wrong(), "Renew 2"),
        ("without one", wrong().exited(3, 1, 0, "").no_quorum(), "Renew 2"),
        (
            "it does not fail",
            up().change(2, |member| member.options = options(7)).exited(2, 0, 0, ""),
            "Start 2",
        ),
        ("nothing but the version differs", up().exited(2, 2, 100, ""), "Start 2"),
    ]);
    let decision = wrong().decide();
    let [Step::Recreate { config: template, .. }] = decision.steps() else {
        panic!("{decision:?}")
    };
    assert_eq!((template.version, &template.options), (version("3.6.18"), &EtcdOptions::default()));
}

#[test]
fn a_downgrade_uses_the_downgrade_api_of_etcd() {
    let down = || versions("3.6.18", "3.5.35").with(with_saved_snapshot(V3_5, 9));
    let enabled = |world: World| reports(world, |report| report.downgrade = Some(V3_5));
    let lowered = |world: World| {
        reports(enabled(world), |report| {
            *report = Report { downgrade: Some(V3_5), ..with_cluster_version(report.clone(), V3_5) }
        })
    };
    check([
        ("a snapshot first", versions("3.6.18", "3.5.35"), "Snapshot 2"),
        ("not enabled", down(), "EnableDowngrade"),
        ("not followed yet", enabled(down()), "wait"),
        ("one by one", lowered(down()), "Drain 2"),
        ("the next", lowered(down()).change(2, |member| member.version = version("3.5.35")), "Drain 3"),
        (
            "an upgrade that did not finish is taken back without it",
            versions("3.5.35", "3.5.35").change(2, |member| member.version = version("3.6.18")),
            "Drain 2",
        ),
    ]);
    assert_eq!(down().decide().operation().unwrap().kind, OperationKind::Downgrade);
}

#[test]
fn a_minor_version_change_is_complete_when_the_storage_version_matches() {
    let all = |desired: &str, storage| reports(versions(desired, desired), |report| report.storage = storage);
    check([
        ("older", all("3.6.18", Some(V3_5)), "wait"),
        ("followed", all("3.6.18", Some(V3_6)), "settled"),
        ("3.5 does not tell it", all("3.5.35", None), "settled"),
        (
            "a cluster that was just made begins with an older one",
            all("3.7.3", Some(V3_5))
                .with(|w| w.members.iter_mut().for_each(|member| member.created = ago(9))),
            "settled",
        ),
        (
            "the downgrade ends by itself",
            reports(all("3.6.18", Some(V3_6)), |r| r.downgrade = Some(V3_6)),
            "wait",
        ),
        (
            "one is left of a version that is refused by now",
            reports(versions("3.7.3", "3.5.35"), |r| r.downgrade = Some(V3_6)),
            "CancelDowngrade",
        ),
    ]);
}

#[test]
fn unsupported_version_changes_are_reported_and_not_applied() {
    for (from, to, expected) in [
        ("3.5.35", "3.7.3", "go through 3.6 first"),
        ("3.5.19", "3.6.18", "upgrade to 3.5.32 or later first"),
        ("3.6.10", "3.7.3", "upgrade to 3.6.11 or later first"),
        ("3.7.3", "3.5.35", "go through 3.6 first"),
    ] {
        let world = versions(from, to);
        assert_eq!(world.decision_summary(), "settled", "{from} → {to}");
        let applied = world.condition("SpecApplied");
        assert!(applied.status == "False" && applied.message.contains(expected), "{}", applied.message);
        let other = world.with(|world| world.desired.options = options(2)).drained(2);
        let decision = other.decide();
        let [Step::Recreate { config: template, .. }] = decision.steps() else {
            panic!("{decision:?}")
        };
        assert_eq!(template.version, version(from), "options are applied, the version stays");
    }
    // One member on the intermediate version does not make the change valid.
    let mixed = versions("3.5.35", "3.7.3").change(2, |member| member.version = version("3.6.18"));
    assert_eq!(mixed.decision_summary(), "settled");
}

#[test]
fn a_repair_that_waits_for_the_quorum_names_the_member_at_which_an_update_has_stopped() {
    let blocked = |member: &mut Member| {
        member.process = Process::Blocked { reason: "its port is taken".into(), at: ago(100) };
        member.supervised = true;
        member.report = None;
    };

    let world = cluster(5, 5).with(|world| world.desired.options = options(2));
    let world = world.change(2, changed).change(2, blocked).change(3, unready).emptied(1);

    world.waits_for("waiting to protect quorum");
    world.waits_for("cannot start: its port is taken; fix that, or revert");
}
