//! Followers that reach the leader, but not each other.

use super::builder::*;
use crate::{Draining, MemberId, Process, World, links};

fn reaching(world: World, serial: u64, peers: &[u64]) -> World {
    world.change(serial, |member| member.active_peers = Some(peers.iter().copied().map(MemberId).collect()))
}

fn started(world: World, serial: u64, seconds: i64) -> World {
    let world = world.change(serial, |member| member.process = Process::Running { since: ago(seconds) });
    reaching(world, serial, &[1])
}

/// Two followers have new Pods and reach only the leader. The second Pod is not in service yet.
pub(crate) fn recreated(world: World, first: u64, second: u64) -> World {
    started(started(world, first, 20), second, 10).change(second, |member| member.awaits_service = true)
}

fn restarting_leader(world: World) -> World {
    world.change(1, |member| member.restart_requested = Some(ago(1)))
}

#[test]
fn the_leader_stays_until_a_follower_reaches_all_others() {
    let leaving = |size| restarting_leader(cluster(size, size.cast_signed())).drained(1);
    let apart = || reaching(reaching(leaving(3), 2, &[1]), 3, &[1]);
    apart().waits_for(&format!("{} has no connection to {}", name(2), name(3)));
    let peers: [&[u64]; 4] = [&[1, 3, 4], &[1, 2, 4, 5], &[1, 2, 3], &[1, 3]];
    let five = (2..)
        .zip(peers)
        .fold(leaving(5), |world, (serial, peers)| reaching(world, serial, peers));
    check([
        ("one direction is a fault", reaching(apart(), 3, &[1, 2]), "wait"),
        ("unless it is from a new address", reaching(started(apart(), 3, 10), 3, &[1, 2]), "MoveLeader 2"),
        ("one follower does not respond", reaching(reaching(apart(), 2, &[]), 3, &[1, 2]), "MoveLeader 2"),
        ("neither responds", reaching(reaching(apart(), 2, &[]), 3, &[]), "wait"),
        ("only one follower reaches all others", five, "MoveLeader 3"),
    ]);
    assert_eq!(links::due(&leaving(3), second(NOW)), [name(2), name(3)]);
    assert_eq!(links::due(&cluster(3, 3).drained(2), second(NOW)), []);
}

#[test]
fn a_report_that_no_dns_cache_explains_does_not_keep_the_leader_forever() {
    let waited = |seconds| {
        reaching(reaching(restarting_leader(cluster(3, 3)), 2, &[1]), 3, &[1])
            .change(1, |member| member.draining = Some(Draining::seen(ago(seconds))))
    };
    check([
        ("a cache may still expire", waited(59), "wait"),
        ("every cache has expired", waited(60), "MoveLeader 2"),
        ("a follower has restarted since", started(waited(60), 3, 30), "wait"),
    ]);
    let apart = waited(70).led_by(2).change(3, unready).decision_summary();
    assert!(!apart.contains("Restart"), "the former leader is needed for the quorum: {apart}");
}

#[test]
fn a_new_pod_enters_service_once_it_reaches_the_serving_voters() {
    let new = || recreated(cluster(3, 3), 2, 3);
    for (case, world, is_withheld) in [
        ("both addresses may be cached", new(), true),
        ("it is not serving yet", new().change(3, unready), true),
        ("they are connected", reaching(new(), 2, &[1, 3]), false),
        (
            "that may be a connection to its previous process",
            reaching(started(new(), 3, 2), 2, &[1, 3]),
            true,
        ),
        ("the other follower is down", new().dead(2), false),
        ("the other address is old", started(new(), 2, 60), false),
        ("every cache has expired", started(new(), 3, 60), false),
        ("it is in service already", new().change(3, |member| member.awaits_service = false), false),
        ("it leads", new().led_by(3), false),
    ] {
        let expected = Vec::from_iter(is_withheld.then(|| name(3)));
        assert_eq!(links::withheld(&world, second(NOW)), expected, "{case}");
    }
    new().waits_for("has no connection to");
    assert_eq!((new().status().ready_members, new().condition("Degraded").status), (2, "False".into()));
    restarting_leader(new()).waits_for("waiting before taking down");
}

#[test]
fn the_next_member_keeps_its_clients_until_a_held_pod_is_in_service() {
    let connected = || restarting_leader(reaching(recreated(cluster(3, 3), 2, 3), 2, &[1, 3]));
    connected().waits_for(&format!("waiting for clients to reconnect to {}", name(3)));
    check([
        ("the Pod is in service", connected().change(3, |member| member.awaits_service = false), "Drain 1"),
        (
            "the next member is not in service either",
            connected().change(1, |member| member.awaits_service = true),
            "Drain 1",
        ),
    ]);
}

#[test]
fn only_serving_followers_are_reconnected() {
    let deferred = |active: &[u64]| {
        let deferral =
            crate::Deferral { by: MemberId(1), active_peers: active.iter().copied().map(MemberId).collect() };
        cluster(3, 5).successor(None).with(|world| world.deferral = Some(deferral))
    };
    check([
        ("the follower serves", deferred(&[2]), "Reconnect 3"),
        ("both followers are inactive", deferred(&[]), "Reconnect 2"),
        ("both are active", deferred(&[2, 3]), "AddLearner 4"),
        ("it does not serve", deferred(&[2]).change(3, unready), "wait"),
        ("it leads", deferred(&[2]).led_by(3), "AddLearner 4"),
    ]);
}
