//! Taking a member down, temporarily or permanently: which member is selected, and the order of the steps.

use super::builder::*;
use crate::{Draining, EtcdOptions, Member, MemberId, MissingRole, Process, Step, World};

fn request_restart(member: &mut Member) {
    member.restart_requested = Some(ago(1));
}

fn request_replacement(member: &mut Member) {
    member.replace_requested = true;
}

/// Changes the desired options, and gives them to the first member only.
fn rolled(world: World) -> World {
    let desired = EtcdOptions { snapshot_count: Some(5), ..EtcdOptions::default() };
    let world = world.change(1, |member| member.options = desired.clone());
    world.with(|world| world.desired.options = desired)
}

/// Makes a member's process start `seconds` ago.
fn started_ago(world: World, serial: u64, seconds: i64) -> World {
    world.change(serial, |member| member.process = Process::Running { since: ago(seconds) })
}

/// Places the first four members on one node and the others on another.
fn on_two_nodes(world: World) -> World {
    world.with(|world| {
        for (index, member) in world.members.iter_mut().enumerate() {
            member.node = if index < 4 { "node1" } else { "node2" }.into();
        }
    })
}

/// Returns a cluster that is scaling in from seven to three members, with four members drained.
fn four_drained() -> World {
    cluster(7, 3).drained(7).drained(6).drained(5).drained(3)
}

#[test]
fn scaling_in_selects_the_member_to_remove() {
    check([
        ("the youngest, and all that go are told at once", cluster(5, 3), "Drain 5, Drain 4"),
        ("told already", cluster(5, 3).drained(2), "Remove 2"),
        ("both told already", cluster(5, 3).drained(5).drained(4), "Remove 5"),
        ("one is gone, the other is told already", cluster(4, 3).drained(4), "Remove 4"),
        ("one is gone, its data not yet", cluster(5, 3).drained(5).drained(4).unlisted(5), "Discard 5"),
        (
            "told, and clients are still sent to it",
            cluster(5, 3)
                .change(2, |member| member.draining = Some(Draining { since: ago(60), propagated_at: None })),
            "wait",
        ),
        (
            "told a moment ago",
            cluster(5, 3).change(2, |member| member.draining = Some(Draining::seen(ago(1)))),
            "wait",
        ),
        ("clients are not sent to it", cluster(5, 3).change(1, closed), "Drain 1, Drain 5"),
        ("nor does a roll wait for it", rolled(cluster(5, 3).change(1, closed)), "Drain 1, Drain 5"),
        ("not to another one either", cluster(5, 3).drained(4).drained(5).change(1, closed), "Remove 5"),
        ("one after it", cluster(5, 3).change(1, closed).drained(1).drained(5).led_by(2), "Remove 1"),
        (
            "crowded node first",
            cluster(5, 3).change(2, |member| member.node = "node1".into()),
            "Drain 2, Drain 5",
        ),
        (
            "no more from a node than it is crowded",
            on_two_nodes(cluster(7, 3)),
            "Drain 4, Drain 7, Drain 3, Drain 6",
        ),
        ("unhealthy before told: the other stays", cluster(4, 3).drained(2).exited(4, 5, 1, ""), "Undrain 2"),
        ("unhealthy before told: both go", cluster(5, 3).drained(2).exited(4, 5, 1, ""), "Remove 4"),
        ("three told and one unhealthy: the last stays", four_drained().exited(1, 5, 1, ""), "Undrain 3"),
        ("unhealthy and not running: no draining", cluster(5, 3).exited(4, 5, 1, ""), "Remove 4"),
        ("removed, and still there", cluster(5, 3).unlisted(5), "Discard 5"),
        (
            "two of five are down: no more can go than that",
            cluster(5, 3).exited(4, 5, 1, "").exited(5, 5, 1, ""),
            "Remove 5",
        ),
    ]);
}

#[test]
fn no_planned_removal_happens_before_the_first_comparison() {
    // A previous operator process may have found a divergence.
    let unknown = |world: World| world.with(|world| world.divergence = None);
    check([
        ("clients leave meanwhile", unknown(cluster(5, 3)), "Drain 5, Drain 4"),
        ("fewer are wanted", unknown(cluster(5, 3).drained(5)), "wait"),
        ("one of them is down", unknown(cluster(5, 3).exited(4, 5, 1, "")), "wait"),
        ("lost data", unknown(cluster(3, 3).dead(3).emptied(3)), "Remove 3"),
        (
            "a request for a member that is down",
            unknown(cluster(3, 3).change(2, request_replacement).exited(2, 5, 1, "")),
            "Remove 2",
        ),
        ("a restart", unknown(cluster(3, 3).change(2, request_restart).drained(2)), "Stop 2"),
    ]);
}

#[test]
fn leadership_moves_to_the_oldest_healthy_member_first() {
    check([
        ("the leader", cluster(5, 3).led_by(5).drained(5), "MoveLeader 1"),
        (
            "not to one that does not answer",
            cluster(5, 5)
                .emptied(5)
                .led_by(5)
                .drained(5)
                .change(1, |member| member.report = None),
            "MoveLeader 2",
        ),
        ("a restart, too", cluster(3, 3).change(1, request_restart).drained(1), "MoveLeader 2"),
        ("moved", cluster(3, 3).led_by(2).change(1, request_restart).drained(1), "Stop 1"),
    ]);
    let decision = cluster(5, 3).led_by(5).drained(5).decide();
    let [Step::MoveLeader { from, to, .. }] = decision.steps() else {
        panic!("{decision:?}")
    };
    assert_eq!((*from, *to), (MemberId(5), MemberId(1)));
}

#[test]
fn an_unknown_leader_may_be_the_departing_member() {
    let nobody = cluster(5, 3).drained(5).with(|world| {
        for report in world.members.iter_mut().filter_map(|member| member.report.as_mut()) {
            report.leader = None;
        }
    });
    nobody.waits_for("leader");
    // A partitioned member reports no leader in the same term, but the other members do.
    let cut_off = cluster(5, 3).led_by(4).drained(4).change(5, |member| {
        member.report = Some(crate::Report { ready: false, ..report(5, None) });
        member.replace_requested = false;
    });
    assert_eq!(cut_off.emptied(4).decision_summary(), "MoveLeader 1");
}

#[test]
fn a_restart_is_a_stop_and_a_start() {
    check([
        ("asked", cluster(3, 3).change(2, request_restart), "Drain 2"),
        ("told", cluster(3, 3).change(2, request_restart).drained(2), "Stop 2"),
        ("stopped", cluster(3, 3).change(2, request_restart).drained(2).exited(2, 0, 0, ""), "Start 2"),
        ("back", started_ago(cluster(3, 3).change(2, request_restart).drained(2), 2, 0), "Undrain 2"),
        ("the next waits for clients", started_ago(cluster(3, 3).change(3, request_restart), 2, 2), "wait"),
        ("the next", started_ago(cluster(3, 3).change(3, request_restart), 2, 3), "Drain 3"),
        ("asked before it started", started_ago(cluster(3, 3).change(2, request_restart), 2, 0), "settled"),
    ]);
}

#[test]
fn the_pause_after_a_restart_applies_to_every_other_member() {
    // The member to take down may have restarted together with the others.
    let all = |seconds| {
        (1..=3).fold(cluster(3, 3).change(1, request_replacement).learner(4, true).led_by(2), |w, n| {
            started_ago(w, n, seconds)
        })
    };
    check([("all came back together", all(1), "wait"), ("later", all(3), "Drain 1")]);
}

#[test]
fn a_replacement_on_request_is_an_add_and_a_remove() {
    check([
        ("asked", cluster(3, 3).change(2, request_replacement), "Reserve 4"),
        ("succeeded", cluster(4, 3).change(2, request_replacement).drained(2), "Remove 2"),
        ("removed", cluster(4, 3).change(2, request_replacement).drained(2).unlisted(2), "Discard 2"),
        ("asked, and down", cluster(3, 3).change(2, request_replacement).exited(2, 5, 1, ""), "Remove 2"),
        (
            "one at a time",
            cluster(3, 3)
                .change(2, request_replacement)
                .change(3, request_replacement)
                .learner(4, true),
            "Drain 2",
        ),
        ("another is down", cluster(3, 3).change(2, request_replacement).exited(3, 5, 1, ""), "wait"),
        ("changed its mind", cluster(3, 3).drained(2), "Undrain 2"),
    ]);
}

#[test]
fn a_missing_voter_is_added_before_a_healthy_voter_is_removed() {
    let two = |change: fn(&mut Member)| {
        cluster(3, 3)
            .change(3, change)
            .with(|world| drop(world.members.remove(0)))
            .unlisted(1)
            .led_by(2)
    };
    check([
        ("replace", two(request_replacement), "Reserve 4"),
        ("restart", two(request_restart), "Reserve 4"),
    ]);
}

#[test]
fn the_size_can_be_edited_during_scaling() {
    check([
        ("3, 5, 3: the learner goes", cluster(3, 3).learner(4, true), "Remove 4"),
        ("3, 5, 3: the fourth voter goes", cluster(4, 3), "Drain 4"),
        ("3, 7, 5: on to five", cluster(4, 5), "Reserve 5"),
        ("3, 7, 5: the sixth goes", cluster(6, 5), "Drain 6"),
        ("5, 3, 5: one was told to go and stays", cluster(5, 5).drained(5), "Undrain 5"),
        ("5, 3, 5: one was removed: it is not taken back", cluster(5, 5).unlisted(5), "Discard 5"),
        ("5, 3, 5: and another comes", cluster(4, 5), "Reserve 5"),
    ]);
}

#[test]
fn a_paused_cluster_is_not_changed() {
    let paused = |world: &mut World| world.desired.paused = true;
    for world in [none(3), cluster(3, 5), cluster(3, 3).dead(2), cluster(5, 3), cluster(3, 3).drained(1)] {
        world.with(paused).waits_for("paused");
    }
}

/// Enables etcd authentication without a user for the operator.
fn forbidden(world: World) -> World {
    world.with(|world| world.missing_role = Some(MissingRole::NoUser))
}

#[test]
fn an_unanswered_login_is_not_reported_as_a_wrong_password() {
    let auth_ready = |missing: MissingRole| {
        let world = cluster(3, 3).with(|world| {
            world.desired.auth = Some(true);
            world.missing_role = Some(missing.clone());
        });
        world.condition("AuthReady")
    };

    assert_eq!(auth_ready(MissingRole::Password).status, "False");
    let unanswered = auth_ready(MissingRole::UnansweredLogin);
    assert_eq!(unanswered.status, "Unknown");
    assert!(!unanswered.message.contains("user passwd"), "{}", unanswered.message);
}

#[test]
fn operations_that_need_the_root_role_are_not_started() {
    check([
        ("all is as wanted", forbidden(cluster(3, 3)), "settled"),
        ("more are wanted: no place is made", forbidden(cluster(3, 5)), "wait"),
        ("a place is there", forbidden(cluster(3, 5).learner(4, false)).unlisted(4), "wait"),
        ("a learner has caught up", forbidden(cluster(3, 5).learner(4, true)), "wait"),
        ("fewer are wanted: clients stay", forbidden(cluster(5, 3)), "wait"),
        ("clients were told already: they come back", forbidden(cluster(5, 3).drained(5)), "Undrain 5"),
        ("lost data", forbidden(cluster(3, 3).emptied(3)), "wait"),
        ("a member that ended is started", forbidden(cluster(3, 3).dead(2)), "Start 2"),
        ("a restart", forbidden(cluster(3, 3).change(2, request_restart)), "Drain 2"),
        (
            "the leader hands over as it ends",
            forbidden(cluster(3, 3).change(1, request_restart).drained(1)),
            "Stop 1",
        ),
    ]);
    forbidden(cluster(3, 5))
        .waits_for("scaling out from 3 to 5 voters; blocked because etcd authentication is enabled");
    let degraded = forbidden(cluster(3, 3)).condition("Degraded");
    assert_eq!((&*degraded.status, &*degraded.reason), ("True", "RoleMissing"));
    let user = |user: &str| MissingRole::Certificate(user.into()).to_string();
    for (reported, expected) in [
        (degraded.message, "spec.tls.client.mode: Managed it connects as user quorate-operator"),
        (
            user("app"),
            "as user app, which does not have the root role (run `etcdctl user add app --no-password`",
        ),
    ] {
        assert!(reported.contains(expected), "{reported}");
    }
    let status = forbidden(cluster(3, 3)).status();
    assert!(status.is("Ready") && status.is("Available") && status.ready_members == 3, "{status:?}");
}
