//! The status of planned changes: it reports neither a fault nor a result that does not exist.

use super::builder::*;
use crate::{Blocker, Draining, Member, PlatformKind, Process, World, status::describe};

fn verdict(world: &World, kind: &str) -> String {
    let condition = world.condition(kind);
    format!("{} {}", condition.status, condition.reason)
}

/// Returns a cluster whose second member was restarted `seconds` ago, and does not respond yet.
fn restarted(seconds: i64) -> World {
    cluster(3, 3).change(2, |member| {
        member.draining = Some(Draining::seen(ago(seconds + 2)));
        (member.process, member.report) = (Process::Running { since: ago(seconds) }, None);
    })
}

fn blocked(blocker: Option<Blocker>) -> impl FnOnce(&mut Member) {
    move |member| {
        member.process = Process::Blocked { reason: "a cause".into(), at: ago(1) };
        (member.supervised, member.blocker, member.report) = (true, blocker, None);
    }
}

#[test]
fn only_a_restart_without_a_failure_counts_as_planned() {
    for world in [
        restarted(1),
        restarted(1).exited(2, 0, 0, ""),
        restarted(1)
            .change(2, blocked(Some(Blocker::Stopping)))
            .with(|world| world.on_kubernetes("demo")),
        restarted(900).change(2, blocked(Some(Blocker::Stopped))),
    ] {
        assert_eq!(["Degraded", "Progressing"].map(|kind| verdict(&world, kind)), ["True Restart"; 2]);
        assert!(!world.status().is("Ready") && !world.decide().reason().contains("replace"));
    }
    let serving = restarted(1).change(2, |member| member.report = Some(report(2, Some(1))));
    assert_eq!(verdict(&serving, "Progressing"), "True Restart");
    assert_eq!(verdict(&serving.change(3, outdated), "Progressing"), "True Roll");
    for (case, world) in [
        ("a crash", restarted(1).dead(2)),
        ("a failed start", restarted(1).change(2, blocked(None))),
        ("overdue", restarted(60)),
        ("lost data", restarted(1).exited(2, 0, 0, "").emptied(2)),
        ("another member", restarted(1).change(3, closed)),
        ("not restarted yet", cluster(3, 3).drained(2).change(2, unready)),
    ] {
        assert_eq!(verdict(&world, "Degraded"), "True MembersUnhealthy", "{case}");
    }
}

#[test]
fn a_new_spec_is_applied_only_once_it_is_in_effect() {
    let before = describe(&cluster(3, 3), &cluster(3, 3).decide(), Some(1), None, second(NOW));
    for world in [restarted(1), cluster(3, 5), cluster(5, 3)] {
        let after =
            |generation| describe(&world, &world.decide(), Some(generation), Some(&before), second(NOW));
        assert!(after(1).is("SpecApplied"), "a restart or a repair changes no spec");
        assert_eq!(after(2).condition("SpecApplied").unwrap().reason, "RollingOut");
    }
    let refused = cluster(3, 3)
        .with(|world| world.desired.report(crate::ProblemKind::NotApplied, ["no binary".into()]));
    assert_eq!(refused.condition("Progressing").message, "the spec is not fully applied: no binary");
}

#[test]
fn neither_a_stop_on_request_nor_a_restore_loses_the_quorum() {
    let stopped =
        (1..=3).fold(cluster(3, 3).no_quorum(), |world, n| world.change(n, blocked(Some(Blocker::Stopped))));
    for kind in ["Ready", "Available", "Degraded", "QuorumLost"] {
        assert_eq!(verdict(&stopped, kind), "False Asleep");
    }
    assert_eq!(verdict(&stopped.emptied(1).emptied(2), "QuorumLost"), "True MajorityDataLost");
    let restored = |failures| {
        let world = cluster(1, 3).no_quorum().with(|world| world.restored = Some("a backup".into()));
        world.change(1, |member| member.created = ago(1)).exited(1, failures, 0, "")
    };
    assert_eq!(verdict(&restored(0), "Available"), "False Forming");
    assert!(restored(1).status().is("QuorumLost"));
}

#[test]
fn the_restart_that_opens_a_restored_cluster_to_its_clients_loses_no_quorum_unless_it_fails() {
    let opening = |voters, seconds| {
        cluster(voters, 3).no_quorum().change(1, |member| {
            member.server_only = true;
            member.draining = Some(Draining::seen(ago(seconds)));
            blocked(Some(Blocker::Stopping))(member);
        })
    };
    assert_eq!(verdict(&opening(1, 5), "QuorumLost"), "False Forming");
    assert_eq!(verdict(&opening(1, 5).successor(None), "Available"), "False Forming");

    for (case, world) in [
        ("it takes too long", opening(1, 100)),
        ("etcd crashes", opening(1, 5).exited(1, 1, 0, "")),
        ("there are other voters", opening(2, 5).dead(2)),
    ] {
        assert!(world.status().is("QuorumLost"), "{case}");
    }
}

#[test]
fn an_update_that_stops_without_a_leader_names_the_network() {
    let world = restarted(60).with(|world| world.platform = PlatformKind::Kubernetes);
    assert!(world.condition("SpecApplied").message.contains("NetworkPolicies"));
    assert!(!world.dead(2).condition("SpecApplied").message.contains("NetworkPolicies"));
}

#[test]
fn the_start_of_a_stopped_cluster_loses_no_quorum_unless_it_fails() {
    let stopped =
        (1..=3).fold(cluster(3, 3).no_quorum(), |world, n| world.change(n, blocked(Some(Blocker::Stopped))));
    let exited =
        |failures| (1..=3).fold(cluster(3, 3).no_quorum(), |world, n| world.exited(n, failures, 60, ""));
    let after = |world: World, previous: &crate::status::ClusterStatus| {
        describe(&world, &world.decide(), Some(1), Some(previous), second(NOW))
    };
    let starting = after(exited(0), &stopped.status());
    assert!(starting.conditions.iter().all(|condition| condition.reason != "MajorityDown"), "{starting:?}");
    assert!(after(exited(0), &starting).is("QuorumLost"), "the start had no effect");
    assert!(after(exited(1), &stopped.status()).is("QuorumLost"), "the members crashed");
    assert!(after(exited(0), &cluster(3, 3).status()).is("QuorumLost"), "no stop was requested");
}

#[test]
fn the_first_start_of_restored_data_loses_no_quorum_however_late_it_is() {
    let world = cluster(1, 3).no_quorum().with(|world| world.restored = Some("a backup".into()));
    let world = world.change(1, |member| member.created = ago(3600)).exited(1, 0, 60, "");
    assert_eq!(verdict(&world, "QuorumLost"), "False Forming");
    let next = describe(&world, &world.decide(), None, Some(&world.status()), second(NOW));
    assert!(next.is("QuorumLost"), "the start had no effect");
}
