//! Silent nodes and hosts, an operator that is cut off, and the spread over nodes and zones.

use super::{builder::*, hosts::on_hosts};
use crate::{Membership, Process, Report, World, presence::Presence};

/// Puts the members on machines whose supervisors respond, one for each letter of `zones`.
fn supervised(world: World, zones: &str) -> World {
    on_hosts(world, zones).with(|world| {
        for member in &mut world.members {
            (member.supervised, member.supervisor_responded) = (true, true);
        }
    })
}

fn on_nodes(world: World, zones: &str) -> World {
    supervised(world, zones).with(|world| world.on_kubernetes("demo-peers"))
}

/// Makes the platform report the machine of a member as unreachable. The member itself still responds.
fn unreachable(world: World, serial: u64) -> World {
    world.with(|world| {
        world.hosts[serial as usize - 1].problem = Some(format!("host{serial} is unreachable; run `x`"));
    })
}

fn unresponsive(world: World, serial: u64) -> World {
    world.change(serial, |member| (member.report, member.supervisor_responded) = (None, false))
}

fn off(world: World, serial: u64) -> World {
    unresponsive(unreachable(world, serial), serial)
}

fn verdict(world: &World, kind: &str) -> String {
    let condition = world.condition(kind);
    format!("{} {}", condition.status, condition.reason)
}

#[test]
fn the_last_report_from_a_silent_machine_proves_nothing() {
    let nodes = || on_nodes(cluster(3, 3), "abc");
    for (case, world, expected) in [
        ("healthy", nodes(), Presence::Running),
        ("exited", nodes().dead(2), Presence::Down),
        ("only the guard responds", nodes().change(2, |member| member.report = None), Presence::Running),
        ("only the kubelet is unreachable", unreachable(nodes(), 2), Presence::Running),
        ("not noticed yet", unresponsive(nodes(), 2), Presence::Unobserved),
        ("last seen running", off(nodes(), 2), Presence::Unobserved),
        ("last seen stopped", off(nodes().dead(2), 2), Presence::Unobserved),
    ] {
        assert_eq!(world.presence(&world.members[1]), expected, "{case}");
    }
    let world = off(nodes(), 2);
    world.waits_for("to become healthy: host2 is unreachable; run `x`");
    assert_eq!(world.condition("Degraded").message, format!("{}: host2 is unreachable; run `x`", name(2)));
}

#[test]
fn a_single_node_is_a_risk_only_where_another_can_be_added() {
    let single = on_nodes(cluster(3, 3), "abc").with(|world| {
        world.hosts.truncate(1);
        world.members.iter_mut().for_each(|member| member.node = "host1".into());
    });
    assert_eq!(single.status().condition("AtRisk"), None);
    let in_cloud = single.change(1, |member| member.on_cloud_node = true);
    assert_eq!(verdict(&in_cloud, "AtRisk"), "True MembersShareNode");
}

#[test]
fn a_silent_majority_is_a_lost_quorum_on_every_platform() {
    let leaderless = Some(Report { ready: false, ..report(1, None) });
    let lose = |world: World| {
        off(off(world.no_quorum(), 2), 3).change(1, |member| member.report = leaderless.clone())
    };
    for (world, advice) in [
        (
            lose(on_nodes(cluster(3, 3), "abc")),
            "run `kubectl taint node host2 host3 node.kubernetes.io/out-of-service",
        ),
        (
            lose(supervised(cluster(3, 3), "abc")),
            "unreachable hosts: host2, host3. The cluster needs them back",
        ),
    ] {
        assert_eq!(verdict(&world, "QuorumLost"), "True MajorityDown");
        let message = world.condition("QuorumLost").message;
        assert!(
            message.contains("1 of 3 voters are known to be running") && message.contains(advice),
            "{message}"
        );
        assert!(message.ends_with("`quorate recover`"), "{message}");
    }
}

#[test]
fn an_operator_that_reaches_no_member_does_not_claim_an_outage() {
    let world = (1..=3).fold(on_nodes(cluster(3, 3), "abc"), unresponsive).with(|world| {
        world.membership =
            Membership::Unknown { reason: "no member responds".into(), unconfirmed_members: Vec::new() };
    });
    let all_unreachable = (1..=3).fold(world.clone(), unreachable);
    for world in [world, all_unreachable] {
        let verdicts = ["Ready", "Available", "QuorumLost"].map(|kind| verdict(&world, kind));
        assert_eq!(verdicts, ["False Unreachable", "Unknown Unreachable", "Unknown Unreachable"]);
        let status = world.status();
        assert!(
            status.ready == "?/3" && status.members.iter().all(|member| member.role == "voter"),
            "{status:?}"
        );
    }
}

#[test]
fn a_local_member_that_is_starting_needs_no_firewall_check() {
    let starting = cluster(1, 3).no_quorum().change(1, |member| member.supervised = true);
    let electing = starting.clone().change(1, |member| member.report = Some(report(1, None)));

    for world in [starting, electing] {
        let message = world.condition("Available").message;
        assert!(message.contains("yet") && !message.contains("firewalls"), "{message}");
    }
}

#[test]
fn a_member_that_responds_survives_although_its_agent_is_silent() {
    let leaderless = Some(Report { ready: false, ..report(1, None) });
    let world = (3..=5).fold(supervised(cluster(5, 5), "abcde").no_quorum(), off);
    let world = off(world, 1).change(1, |member| member.report = leaderless);

    assert_eq!(crate::restore::losses(&world).unwrap().survivors, [name(1), name(2)]);
}

#[test]
fn a_new_member_is_not_waited_for_if_it_cannot_start() {
    let reserved = || {
        let both = cluster(3, 3).unplaced().with(|world| {
            let mut second = reserved_member(5);
            second.process = world.members[3].process.clone();
            world.members.push(second);
            world.record.serial = 5;
        });
        on_nodes(both, "abcab")
    };
    let learner = || on_nodes(cluster(3, 5).learner(4, true), "abca");
    let volume_gone = |world: World| {
        world.change(4, |member| {
            member.process = Process::Blocked { reason: "its volume is gone".into(), at: ago(1) };
            (member.misplaced, member.report, member.data.started) =
                (Some("its volume is gone".into()), None, false);
        })
    };
    let is_requested = |world: World| world.change(4, |member| member.replace_requested = true);
    check([
        ("ordinary provisioning", reserved(), "wait"),
        ("its node is unreachable", off(reserved(), 4), "Discard 4"),
        ("its volume is gone", volume_gone(reserved()), "Discard 4"),
        ("on request", is_requested(reserved()), "Discard 4"),
        ("a learner's node is unreachable", off(learner(), 4), "Remove 4"),
        ("a learner's volume is gone", volume_gone(learner()), "Remove 4"),
        ("a learner, on request", is_requested(learner()), "Remove 4"),
        ("an agent missed one response", off(supervised(cluster(3, 5).learner(4, true), "abca"), 4), "wait"),
    ]);
    let late = reserved()
        .change(4, |member| member.process = Process::Blocked { reason: "no node fits".into(), at: ago(60) });
    late.waits_for(&format!("run `quorate replace {}`", name(4)));
}

#[test]
fn nothing_is_restarted_while_a_node_is_silent() {
    let restart = |serial| {
        on_nodes(cluster(3, 3), "abc").change(serial, |member| member.restart_requested = Some(ago(1)))
    };
    unreachable(restart(2), 2).waits_for("host2 is unreachable");
    unreachable(restart(3), 2).waits_for("only 1 of 3 voters would remain healthy");
    let replaced = off(on_nodes(cluster(3, 3), "abc"), 2)
        .change(2, |member| member.replace_requested = true)
        .drained(2);
    assert_eq!(replaced.decision_summary(), "Remove 2");
    assert_eq!(verdict(&replaced, "SpecApplied"), "True Applied", "this is no rolling update");
}

#[test]
fn scaling_in_keeps_the_spread_over_zones() {
    check([("the youngest is alone in its zone", on_nodes(cluster(5, 3), "bbcca"), "Drain 4, Drain 2")]);
}

#[test]
fn a_quorum_on_one_node_or_in_one_zone_is_a_risk() {
    let risk = |world: World| {
        world
            .status()
            .condition("AtRisk")
            .map(|condition| format!("{}: {}", condition.reason, condition.message))
    };
    let sharing = |zones| on_nodes(cluster(3, 3), zones).change(3, |member| member.node = "host1".into());
    let node = risk(sharing("abc")).unwrap();
    assert!(node.starts_with("MembersShareNode: node host1 has 2 of 3 voters"), "{node}");
    assert!(node.ends_with(&format!("`quorate replace {}`", name(3))), "{node}");
    assert!(
        risk(on_nodes(cluster(3, 3), "aaab"))
            .unwrap()
            .starts_with("MembersShareZone: zone a has 3 of 3")
    );
    assert!(
        risk(supervised(cluster(3, 3), "aab"))
            .unwrap()
            .ends_with("`quorate host remove host2`")
    );
    let alone = (2..=3).fold(on_nodes(cluster(3, 3), "a"), |world, n| {
        world.change(n, |member| member.node = "host1".into())
    });
    for world in [
        alone,
        on_nodes(cluster(3, 3), "aaa"),
        on_nodes(cluster(5, 5), "aabbc"),
        on_nodes(cluster(2, 3), "ab"),
    ] {
        assert_eq!(risk(world), None);
    }
}
