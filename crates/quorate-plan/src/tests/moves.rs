//! Planned moves: the successor joins before the old voter is removed, unless it needs that voter's room.

use super::{builder::*, hosts::on_hosts};
use crate::{
    Attempts, Blocker, Draining, Failure, Member, PlatformKind, Process, Step, World, hosts::Host,
    world::FailedMember,
};

/// Returns `count` voters of a cluster of three, with a request to replace one.
fn requested(count: u64, serial: u64) -> World {
    cluster(count, 3).change(serial, |member| member.replace_requested = true)
}

/// Puts member `n` on node `n`, in the `n`-th zone of `zones`.
fn on_nodes(world: World, zones: &str) -> World {
    world.with(|world| {
        world.platform = PlatformKind::Kubernetes;
        let host = |(index, zone): (usize, char)| Host {
            name: format!("node{}", index + 1),
            zone: zone.into(),
            occupied: true,
            ..Host::default()
        };
        world.hosts = zones.chars().enumerate().map(host).collect();
    })
}

fn cordoned(world: World, node: usize) -> World {
    world.with(|world| world.hosts[node - 1].leaving = true)
}

fn pending(member: &mut Member) {
    member.process = Process::Blocked { reason: "its Pod cannot be scheduled".into(), at: ago(5) };
    (member.report, member.supervised) = (None, true);
}

#[test]
fn the_successor_is_promoted_after_the_handover_and_directly_before_the_removal() {
    let learning = || requested(3, 1).learner(4, true);
    let behind = |member: &mut Member| member.report.as_mut().unwrap().applied_index = 1;
    let just_started = |member: &mut Member| member.process = Process::Running { since: ago(2) };
    let promoted = || requested(4, 1).drained(1).led_by(2);
    check([
        ("reserved", requested(3, 1), "Reserve 4"),
        ("added", requested(3, 1).successor(None), "AddLearner 4"),
        ("the old voter serves during the copy", learning().change(4, behind), "wait"),
        ("even if it was drained before", learning().change(4, behind).drained(1), "Undrain 1"),
        ("clients move", learning(), "Drain 1"),
        ("leadership moves", learning().drained(1), "MoveLeader 2"),
        ("no wait is left for later", learning().drained(1).led_by(2).change(4, just_started), "wait"),
        ("promoted", learning().drained(1).led_by(2), "Promote 4"),
        ("the successor has to serve", promoted().change(4, unready), "wait"),
        ("but needs no clients", promoted().change(4, |member| member.returned = Some(ago(0))), "Remove 1"),
    ]);
}

#[test]
fn a_successor_that_fails_costs_nothing() {
    let stalled = || requested(3, 2).successor(Some("no such class"));
    let crashing = || requested(3, 2).learner(4, true).exited(4, 5, 0, "no space left on device");
    let restart = |member: &mut Member| member.restart_requested = Some(ago(1));
    let late = |member: &mut Member| member.draining = Some(Draining::seen(ago(40)));
    check([
        ("it is not provisioned", stalled(), "wait"),
        ("other changes continue", stalled().change(3, restart), "Drain 3"),
        ("the old voter may restart", stalled().change(2, pending), "wait"),
        (
            "it follows the spec",
            stalled().with(|world| world.desired.options.snapshot_count = Some(5)),
            "Discard 4",
        ),
        ("it is withdrawn", stalled().change(2, |member| member.replace_requested = false), "Discard 4"),
        ("it crashes as a learner", crashing(), "wait"),
        ("other changes continue too", crashing().change(3, restart), "Drain 3"),
        ("it never serves as a voter", requested(4, 2).change(2, late).change(4, pending), "Undrain 2"),
        ("and is removed", requested(4, 2).change(4, pending), "Remove 4"),
    ]);
    stalled().waits_for(&format!("waiting for its successor {} to be provisioned: no such class", name(4)));
    crashing().waits_for("its successor does not run");
    assert!(stalled().condition("Degraded").is_false());
}

#[test]
fn a_failure_during_a_move_is_repaired_before_the_promotion() {
    let caught_up = || requested(3, 2).learner(4, true);
    check([
        ("another voter is down", caught_up().change(3, unready), "wait"),
        ("another voter lost its data", caught_up().emptied(3).drained(3), "Remove 3"),
        ("the old voter is down", caught_up().change(2, pending), "Remove 2"),
        ("it was down from the start", requested(3, 2).change(2, pending), "Remove 2"),
        ("the data differs, so the copy may be wrong", caught_up().with(differ), "Remove 4"),
        ("and the named voter goes first", requested(3, 2).with(differ).drained(2), "Remove 2"),
    ]);
}

#[test]
fn the_old_voter_is_removed_first_only_if_that_makes_room() {
    let taken_by = |serial| {
        let blocker = Some(Blocker::RoomTakenBy(name(serial)));
        requested(3, 2)
            .successor(Some("anti-affinity"))
            .change(4, |member| member.blocker = blocker)
    };
    let hosts = |zones| on_hosts(requested(3, 2), zones);
    let adopted = || hosts("aaaa").change(2, |member| member.keeps_address = true);
    check([
        ("its node is needed", taken_by(2).drained(2), "Remove 2"),
        ("that of a voter that stays", taken_by(3), "Discard 4"),
        ("a spare host", hosts("abcb"), "Reserve 4"),
        ("no spare host", hosts("abc"), "Drain 2"),
        ("a spare host in the wrong zone", hosts("abca"), "Drain 2"),
        (
            "an unreachable spare host",
            hosts("abcb").with(|world| world.hosts[3].problem = Some("unreachable".into())),
            "wait",
        ),
        ("its own host is being removed", cordoned(hosts("abc"), 2), "wait"),
        ("its address is needed", adopted(), "Drain 2"),
    ]);
    for (world, cause) in [
        (taken_by(2), "anti-affinity"),
        (hosts("abc"), "there is no spare host"),
        (hosts("abca"), "no longer tolerate a zone failure"),
    ] {
        let message = world.condition("Progressing").message;
        assert!(message.contains("removing it first, because") && message.contains(cause), "{message}");
    }
}

#[test]
fn a_member_moves_off_a_drained_node() {
    let drained = |world| cordoned(on_nodes(world, "abcb"), 2);
    let evicted = |world| drained(world).change(2, pending);
    let restarting = |serials: &[u64]| {
        let restart =
            |world: World, n: &u64| world.change(*n, |member| member.restart_requested = Some(ago(1)));
        serials.iter().fold(drained(cluster(3, 3).successor(Some("no node"))), restart)
    };
    let off = |world: World| world.with(|world| world.hosts[1].problem = Some("unreachable".into()));
    check([
        ("a successor", drained(cluster(3, 3)), "Reserve 4"),
        ("it joins", drained(cluster(3, 3).successor(None)), "AddLearner 4"),
        ("its node is drained too", cordoned(drained(cluster(3, 3).successor(None)), 4), "Discard 4"),
        ("without one, other members restart", restarting(&[2, 3]), "Drain 3"),
        ("but this Pod could not return", restarting(&[2]), "wait"),
        ("the Pod is gone already", evicted(cluster(3, 3)), "Reserve 4"),
        (
            "its volume stays until there is another",
            evicted(cluster(3, 3).successor(Some("no node"))),
            "wait",
        ),
        ("and no longer", evicted(cluster(3, 3).successor(None)), "Remove 2"),
        ("the node may only be rebooting", off(evicted(cluster(3, 3))), "wait"),
    ]);
    for (size, expected) in [(3, Some(name(2))), (5, None)] {
        let decision = drained(cluster(3, size)).decide();
        assert!(
            matches!(&decision.steps()[0], crate::Step::Reserve { predecessor, .. } if *predecessor == expected)
        );
    }
}

#[test]
fn of_several_due_voters_the_one_in_the_zone_of_the_successor_leaves() {
    let all =
        (1..=3).fold(cluster(3, 3), |world, n| world.change(n, |member| member.replace_requested = true));
    for (zones, expected) in [("abca", 1), ("abcb", 2), ("abcc", 3)] {
        let decision = on_nodes(all.clone().learner(4, true), zones).decide();
        assert_eq!(decision.steps(), [Step::Drain { name: name(expected) }], "{zones}");
    }
}

#[test]
fn a_volume_shrinks_only_if_twice_the_database_fits() {
    let shrinking = |mebibytes: u64| {
        cluster(3, 3)
            .with(|world| world.desired.replaces_misplaced = true)
            .change(2, |member| {
                (member.misplaced, member.shrinks_to) = (Some("it is larger".into()), Some(mebibytes << 20));
                member.report.as_mut().unwrap().db_size = 300 << 20;
            })
    };
    check([("it fits", shrinking(1000), "Reserve 4"), ("it does not", shrinking(999), "settled")]);
    let applied = shrinking(999).condition("SpecApplied");
    assert!(applied.reason == "NotApplied" && applied.message.contains("at least 1000Mi"), "{applied:?}");
}

#[test]
fn a_successor_on_a_drained_node_is_kept_only_if_its_predecessor_was_on_one_too() {
    let after = |failure| {
        let last = FailedMember { name: name(0), failure };
        let attempts = Attempts { serial: 3, count: 1, last, at: ago(100) };

        let world = cordoned(on_nodes(requested(3, 1).successor(None), "abca"), 4);
        world.with(|world| world.attempts = Some(attempts))
    };

    assert_eq!(after(Failure::Timeout).decision_summary(), "Discard 4");
    after(Failure::Placement).waits_for(&format!("run `quorate replace {}`", name(4)));
}

#[test]
fn of_two_outgoing_voters_the_one_without_clients_leaves_first() {
    let world = requested(4, 2).change(3, |member| member.replace_requested = true);

    assert_eq!(world.change(3, closed).decision_summary(), "Drain 3");
}

#[test]
fn a_surplus_voter_without_clients_leaves_instead_of_the_outgoing_voter() {
    assert_eq!(requested(4, 2).change(3, closed).decision_summary(), "Drain 3");
}
