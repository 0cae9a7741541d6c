//! A member that cannot serve gets the configuration that has not just failed for it, and an edit is judged by what was
//! observed.

use std::time::Duration;

use super::{
    builder::*,
    configuration::{
        EDIT_FAILS, EDITED, PASSES, all_crashing, edited, restoring, reviewed, reviewed_after, with_edit,
    },
};
use crate::{
    Blocker, ConfigurationRecord, Member, PlatformKind, PodSettings, ProbeError, Process, Transport, World,
    configuration,
    outage::OutageClock,
    version::{EtcdVersion, Minor},
};

/// Returns a healthy cluster whose edit has failed at member 2, with six hours of backoff left.
fn rejected() -> World {
    let failed =
        edited(cluster(3, 3), PASSES)
            .change(2, with_edit)
            .drained(2)
            .exited(2, 2, 100, "no such file");
    let World { mut configurations, desired, .. } = reviewed(failed, PASSES);
    configurations.candidate.as_mut().unwrap().failure.as_mut().unwrap().backoff = Duration::from_hours(6);

    World { configurations, desired, ..cluster(3, 3) }
}

fn backoff(record: &ConfigurationRecord) -> Duration {
    record.candidate.as_ref().unwrap().failure.as_ref().unwrap().backoff
}

fn pending(world: World, serial: u64, seconds: i64) -> World {
    world.dead(serial).change(serial, |member| {
        member.supervised = true;
        member.blocker = Some(Blocker::Unschedulable);
        member.process = Process::Blocked { reason: "no node fits".into(), at: ago(seconds) };
    })
}

fn shut_off(world: World, serial: u64, seconds: i64) -> World {
    world.change(serial, closed).change(serial, |member| {
        member.unready_since = Some(ago(seconds));
        member.process = Process::Running { since: ago(1000) };
    })
}

#[test]
fn a_member_that_fails_with_the_known_good_configuration_gets_a_rejected_edit_at_once() {
    for failing in [
        rejected().exited(1, 6, 100, ""),
        all_crashing(rejected()),
        pending(rejected(), 1, 61),
        (1..=3).fold(rejected().no_quorum(), |world, serial| pending(world, serial, 61)),
    ] {
        let world = reviewed(failing, PASSES);

        assert_eq!(world.decision_summary(), "Renew 1");
        assert_eq!(world.template().options.snapshot_count, EDITED);
        assert!(configuration::is_rejected(&world));
    }
}

#[test]
fn pods_that_no_client_reaches_get_a_rejected_edit() {
    let closed_for = |seconds| {
        reviewed((1..=3).fold(rejected(), |world, serial| shut_off(world, serial, seconds)), PASSES)
    };

    assert_eq!(closed_for(29).decide().steps(), []);
    assert_ne!(closed_for(30).decide().steps(), []);
}

#[test]
fn a_pod_whose_probe_lags_behind_the_end_of_an_outage_has_not_failed() {
    let recovered = (1..=3).fold(rejected(), |world, serial| {
        shut_off(world, serial, 900).change(serial, |member| member.awaits_probe = true)
    });

    assert_eq!(reviewed(recovered, PASSES).decide().steps(), []);
}

#[test]
fn a_member_gets_no_rejected_edit_while_it_may_recover_or_has_another_fault() {
    let loading = rejected()
        .no_quorum()
        .change(1, |member| member.unready_since = Some(ago(3600)));
    let full_disk = rejected().exited(1, 9, 100, "write: no space left on device");

    check([
        ("a short crash loop", reviewed(rejected().exited(1, 2, 100, ""), PASSES), "Start 1"),
        ("the trial fails", reviewed(rejected().exited(1, 9, 100, ""), EDIT_FAILS), "Start 1"),
        ("a full disk", reviewed(full_disk, PASSES), "Start 1"),
        ("a new Pod", reviewed(pending(rejected(), 1, 59), PASSES), "wait"),
        ("etcd runs without a quorum", reviewed(loading, PASSES), "wait"),
    ]);
}

#[test]
fn a_member_gets_both_configurations_in_turn_and_the_backoff_stays() {
    let needed = reviewed(pending(rejected(), 1, 61), PASSES);
    let message = needed.condition("SpecApplied").message;
    assert!(!message.contains("revert"), "{message}");

    let recreated =
        |seconds| reviewed(pending(needed.clone().change(1, with_edit).drained(1), 1, seconds), PASSES);
    assert_eq!(recreated(359).decision_summary(), "wait");
    assert_eq!(recreated(360).template().options.snapshot_count, None);
    assert_eq!(backoff(&recreated(360).configurations), Duration::from_hours(6));
}

#[test]
fn a_start_that_fails_at_once_does_not_switch_in_every_pass() {
    let blocked = || {
        rejected().dead(1).change(1, |member| {
            member.process = Process::Blocked { reason: "the port is taken".into(), at: ago(10) }
        })
    };

    assert_eq!(reviewed_after(19, blocked(), PASSES).decision_summary(), "Start 1");
    assert_eq!(reviewed_after(20, blocked(), PASSES).decision_summary(), "Renew 1");
}

#[test]
fn members_that_serve_stay_protected_after_the_edit_has_repaired_another_member() {
    let World { configurations, .. } = reviewed(rejected().exited(1, 6, 100, ""), PASSES);

    for world in [rejected(), rejected().change(1, with_edit)] {
        let world = reviewed(World { configurations: configurations.clone(), ..world }, PASSES);
        assert_eq!(world.decide().steps(), []);
    }
}

#[test]
fn an_edit_reaches_failing_members_without_waiting_for_each_other() {
    let world = edited(all_crashing(cluster(3, 3)), PASSES)
        .change(1, with_edit)
        .drained(1)
        .change(1, |member| member.process = Process::NotStarted);

    assert_eq!(reviewed(world, PASSES).decision_summary(), "Renew 2");
}

#[test]
fn a_new_member_gets_both_configurations_in_turn() {
    let scaling = rejected().with(|world| world.desired.size = none(5).desired.size);
    let failed = reviewed(scaling.successor(Some("no node fits")).change(4, outdated), PASSES);
    assert_eq!(failed.decision_summary(), "Discard 4");

    let discarded = reviewed(failed.with(|world| _ = world.members.pop()), PASSES);
    assert_eq!(discarded.template().options.snapshot_count, EDITED);

    let failed_too = reviewed(discarded.successor(Some("no node fits")).change(5, with_edit), PASSES);
    assert_eq!(failed_too.decision_summary(), "Discard 5");

    let discarded = reviewed(failed_too.with(|world| _ = world.members.pop()), PASSES);
    assert_eq!(discarded.template().options.snapshot_count, None);
}

#[test]
fn the_first_member_of_a_recovery_gets_both_configurations_in_turn() {
    let with_founder = |world: World, founder: Option<Member>| {
        reviewed(world.with(|world| world.successor.as_mut().unwrap().member = founder), PASSES)
    };
    let unschedulable = |world, seconds| pending(world, 4, seconds).members.pop();
    let emptied = restoring(rejected()).no_quorum().with(|world| world.members.clear());

    let failed = with_founder(emptied, unschedulable(cluster(4, 3), 61));
    assert_eq!(failed.decision_summary(), "Discard 4");

    let discarded = with_founder(failed, None);
    assert_eq!(discarded.template().options.snapshot_count, EDITED);

    let mut second = unschedulable(cluster(4, 3).change(4, with_edit), 360);
    second.as_mut().unwrap().name = name(5);
    let failed_too = with_founder(discarded, second);
    assert_eq!(failed_too.decision_summary(), "Discard 5");
    assert_eq!(with_founder(failed_too, None).template().options.snapshot_count, None);
}

/// Returns a cluster in which member 2 has received an edit of the Pod template.
fn moved_to_another_pool() -> World {
    let pod = Some(PodSettings { template: Some("another node pool".into()), ..PodSettings::default() });
    let world = reviewed(cluster(3, 3).with(|world| world.desired.pod.clone_from(&pod)), PASSES);
    world.change(2, |member| member.pod = pod).drained(2)
}

#[test]
fn an_edit_waits_for_a_node_only_while_clients_are_served() {
    let is_rejected =
        |world, seconds| configuration::is_rejected(&reviewed(pending(world, 2, seconds), PASSES));

    assert!(!is_rejected(moved_to_another_pool(), 599));
    assert!(is_rejected(moved_to_another_pool(), 600));
    assert!(is_rejected(moved_to_another_pool().dead(1).no_quorum(), 60));
}

#[test]
fn the_backoff_starts_over_after_a_retry_has_succeeded() {
    let retried = reviewed_after(6 * 3600, rejected(), PASSES);
    let fails_at = |world: World, serial| {
        let failed = world.change(serial, with_edit).drained(serial).exited(serial, 2, 100, "");
        backoff(&reviewed(failed, PASSES).configurations)
    };

    assert_eq!(fails_at(retried.clone(), 2), Duration::from_hours(6));
    assert_eq!(fails_at(retried.change(2, with_edit), 3), Duration::from_secs(30));
}

fn newer() -> EtcdVersion {
    "3.7.5".parse().unwrap()
}

/// Returns an upgrade whose last member crashes, while the others report this cluster version.
fn last_member_fails(cluster_version: Minor) -> World {
    let mut world = reviewed(cluster(3, 3).with(|world| world.desired.version = newer()), PASSES);
    for member in &mut world.members {
        member.version = newer();

        let report = member.report.as_mut().unwrap();
        report.storage = Some(cluster_version);
        report.cluster_version = Some(cluster_version);
    }
    world.drained(2).exited(2, 2, 100, "")
}

#[test]
fn a_member_returns_to_the_cluster_version_that_etcd_reports() {
    let rejected = reviewed(last_member_fails(Minor::V3_6), PASSES);
    assert_eq!(rejected.template().version, version());

    let reverted = reviewed(rejected.with(|world| world.desired.version = version()), PASSES);
    assert_eq!(reverted.template().version, version());

    assert_eq!(reviewed(last_member_fails(Minor::V3_7), PASSES).decision_summary(), "Start 2");
    assert_eq!(reviewed(last_member_fails(Minor::V3_6).no_quorum(), PASSES).decision_summary(), "Start 2");
}

#[test]
fn an_older_storage_version_does_not_prove_that_a_member_can_return() {
    let mut world = last_member_fails(Minor::V3_6);
    for report in world.members.iter_mut().filter_map(|member| member.report.as_mut()) {
        report.cluster_version = None;
    }

    assert_eq!(reviewed(world, PASSES).decision_summary(), "Start 2");
}

#[test]
fn a_member_that_has_returned_too_late_gets_the_cluster_version() {
    let world = last_member_fails(Minor::V3_7)
        .change(2, |member| member.version = version())
        .with(|world| world.desired.version = version());

    assert_eq!(reviewed(world, PASSES).template().version, newer());
}

#[test]
fn a_recovery_starts_with_a_version_that_can_read_the_data() {
    let first_choice = |world: &World| configuration::for_restore(world, Transport::default())[0].version;
    let observed = reviewed(last_member_fails(Minor::V3_7), PASSES).no_quorum();
    let unobserved = reviewed(last_member_fails(Minor::V3_7).no_quorum(), PASSES);

    assert_eq!(first_choice(&observed), newer());
    assert_eq!(first_choice(&unobserved), newer());
    assert_eq!(first_choice(&reviewed(last_member_fails(Minor::V3_6), PASSES)), version());
}

#[test]
fn the_status_counts_no_member_as_updated_and_shows_no_version_that_never_ran() {
    let mistyped: EtcdVersion = "3.6.1".parse().unwrap();
    let world = reviewed(cluster(3, 3).with(|world| world.desired.version = mistyped), PASSES);
    let failed = world
        .change(2, |member| member.version = mistyped)
        .drained(2)
        .exited(2, 2, 100, "");
    assert_eq!(failed.status().version.as_deref(), Some("3.6.18"));

    let returned = reviewed(failed, PASSES)
        .change(2, |member| member.version = version())
        .exited(2, 1, 0, "");
    for world in [returned.clone(), returned.no_quorum().with(|world| world.list().clear())] {
        let status = format!("{:?}", world.status());
        assert!(status.contains("0 of 3 members updated"), "{status}");
        assert!(!status.contains("3 of 3 members updated") && !status.contains("0 of 0"), "{status}");
    }
}

#[test]
fn members_without_an_image_are_not_given_that_of_another_minor_version() {
    let with_image = |image: &str| Some(PodSettings { image: Some(image.into()), ..PodSettings::default() });
    let world = cluster(3, 3).no_quorum().with(|world| {
        world.desired.version = "3.6.18".parse().unwrap();
        world.desired.pod = with_image("mirror/etcd:v3.6.18");

        for member in &mut world.members {
            member.version = "3.5.37".parse().unwrap();
            member.pod = with_image("gone/etcd:v3.5.37");
            member.process = Process::Blocked { reason: "ErrImagePull".into(), at: crate::fixtures::ago(90) };
            member.supervised = true;
            member.report = None;
        }
    });

    reviewed(world, PASSES).waits_for("first choose one of etcd 3.5");
}

#[test]
fn a_spec_reaches_running_members_that_say_for_a_minute_that_they_have_no_leader() {
    let leaderless = |responding: &[u64], seconds| {
        let mut world = edited(cluster(3, 3), PASSES).no_quorum();
        world.platform = PlatformKind::Hosts;
        for member in &mut world.members {
            member.process = Process::Running { since: ago(1000) };
            member.report = None;
        }
        world.unresponsive = responding.iter().map(|serial| (name(*serial), ProbeError::NoLeader)).collect();

        let mut clock = OutageClock::default();
        clock.observe(&mut world, ago(seconds));
        clock.observe(&mut world, ago(0));
        world
    };

    check([
        ("all of them", leaderless(&[1, 2, 3], 60), "Renew 1"),
        ("an election may still succeed", leaderless(&[1, 2, 3], 59), "wait"),
        ("the others may serve beyond a partition", leaderless(&[1], 3600), "wait"),
    ]);
}
