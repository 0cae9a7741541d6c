//! Member placement on hosts.

use super::builder::*;
use crate::{
    PlatformKind, World,
    hosts::{Host, choose, zone_warning},
};

/// Adds one host for each letter of `zones`, in that zone. The members run on the first hosts.
pub(crate) fn on_hosts(world: World, zones: &str) -> World {
    world.with(|world| {
        (world.platform, world.desired.replaces_misplaced) = (PlatformKind::Hosts, true);
        for (index, zone) in zones.chars().enumerate() {
            let name = format!("host{}", index + 1);
            let occupied = world
                .members
                .get_mut(index)
                .map(|member| member.node.clone_from(&name))
                .is_some();
            world.hosts.push(Host { name, zone: zone.into(), occupied, ..Host::default() });
        }
    })
}

fn leaving(world: World, serial: u64) -> World {
    world
        .change(serial, |member| member.misplaced = Some("its host leaves".into()))
        .with(|world| world.hosts[serial as usize - 1].leaving = true)
}

fn unreachable(world: World, host: usize) -> World {
    world.with(|world| world.hosts[host - 1].problem = Some("its agent does not answer".into()))
}

#[test]
fn adding_or_moving_a_member_needs_a_spare_host() {
    let moved =
        || on_hosts(cluster(3, 3), "aaa").change(2, |member| member.peer_url = "http://10.0.0.9:2380".into());
    check([
        ("a spare", on_hosts(cluster(3, 5), "aaaa"), "Reserve 4"),
        ("none", on_hosts(cluster(3, 5), "aaa"), "wait"),
        ("a host leaves", leaving(on_hosts(cluster(3, 3), "aaaa"), 2), "Reserve 4"),
        (
            "not while the spare is unreachable",
            unreachable(leaving(on_hosts(cluster(3, 3), "aaaa"), 2), 4),
            "wait",
        ),
        (
            "a learner's host leaves",
            leaving(on_hosts(cluster(3, 5).learner(4, true), "aaaaaa"), 4),
            "Remove 4",
        ),
        ("the fullest zone shrinks", on_hosts(cluster(4, 3), "abbc"), "Drain 3"),
        ("another address", moved().change(2, unready), "UpdatePeerUrl 2"),
        ("at which nobody answers", unreachable(moved(), 2), "settled"),
    ]);
    let world = unreachable(on_hosts(cluster(3, 5), "aaaa"), 4);
    world.waits_for("no spare host is available (its agent does not answer)");
    assert_eq!(world.condition("Degraded").reason, "HostsUnhealthy");
}

#[test]
fn zones_are_filled_evenly_and_two_zones_cause_a_warning() {
    let hosts = |zones| on_hosts(cluster(3, 3), zones).hosts;
    assert_eq!(choose(&hosts("aababc")).unwrap().name, "host6");
    assert_eq!(choose(&hosts("aababb")).unwrap().name, "host5");
    assert!(zone_warning(&hosts("aab")).unwrap().contains("has 2 of 3 members"));
    assert_eq!([zone_warning(&hosts("abc")), zone_warning(&hosts("aaa"))], [None, None]);
}

#[test]
fn a_cluster_that_lacks_voters_and_a_spare_host_is_degraded() {
    let reason = |world, zones| on_hosts(world, zones).condition("Degraded").reason;
    assert_eq!(reason(cluster(2, 3), "aa"), "TooFewVoters");
    assert_eq!(reason(cluster(2, 3), "aaa"), "MissingVoters");
    assert_eq!(reason(cluster(3, 3).unlisted(3), "aaa"), "MissingVoters", "its host is about to be free");
    assert_eq!(reason(cluster(3, 5), "aaa"), "TooFewVoters");
}
