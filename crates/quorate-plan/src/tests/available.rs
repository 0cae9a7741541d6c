//! Members to which no clients are routed: what waits for them, and when the cluster counts as available.

use super::builder::*;
use crate::{
    Draining, Member, PlatformKind, Process, World,
    status::{ConditionType::Available, Reason, describe, quorum_serves},
};

fn pods() -> World {
    cluster(3, 3).with(|world| world.platform = PlatformKind::Kubernetes)
}

fn all(world: World, change: fn(&mut Member)) -> World {
    world.with(|world| world.members.iter_mut().for_each(change))
}

fn edited() -> World {
    all(cluster(3, 3), outdated)
}

/// Drains a member, whose Pod has yet to leave the Service.
fn just_drained(member: &mut Member) {
    member.draining = Some(Draining { since: ago(0), propagated_at: None });
}

/// Makes a member's Pod unready, too recently for it to count as closed.
fn just_unready(member: &mut Member) {
    member.unready_since = Some(ago(1));
}

#[test]
fn only_a_member_that_serves_clients_waits_for_them() {
    let all_closed = || all(edited(), closed);
    check([
        ("all are closed", all_closed(), "Drain 2"),
        ("a closed member has no clients that could move", all_closed().change(2, just_drained), "Renew 2"),
        (
            "it still hands over the leadership",
            all_closed().change(2, just_drained).led_by(2),
            "MoveLeader 1",
        ),
        ("an open member's clients need time", edited().change(2, just_drained), "wait"),
        (
            "an unhealthy member waits for no closed one",
            edited().change(2, unready).change(3, closed),
            "Drain 2",
        ),
    ]);

    let needed_for_quorum = all_closed().change(2, just_drained).change(3, |member| {
        member.drift = None;
        unready(member);
    });
    assert_eq!(needed_for_quorum.decision_summary(), "Undrain 2", "the quorum check still applies");
}

#[test]
fn a_drain_ends_when_clients_need_the_member() {
    let without_leader = |member: &mut Member| member.report.as_mut().unwrap().leader = None;
    check([
        ("another member has closed since", edited().drained(2).change(3, closed), "Undrain 2"),
        ("that member goes first", edited().change(3, closed), "Drain 3"),
        (
            "the others are closed or down",
            edited().drained(2).change(1, closed).change(3, unready),
            "Undrain 2",
        ),
        ("another wait keeps the drain", all(edited().drained(2), without_leader), "wait"),
    ]);

    let only_one_is_due = cluster(3, 3).change(2, outdated).change(2, just_drained).change(3, closed);
    assert_eq!(only_one_is_due.decision_summary(), "Undrain 2");
}

#[test]
fn a_closed_member_that_awaits_its_update_needs_no_replacement() {
    let world = all(edited(), closed).drained(2).change(2, |member| {
        member.drift = None;
        member.closed = None;
        member.process = Process::Running { since: ago(1) };
        unready(member);
    });

    world.waits_for("to become healthy");
    assert!(!world.decide().reason().contains("quorate replace"), "{:?}", world.decide());
}

#[test]
fn available_means_that_a_client_can_be_served() {
    let two_closed = || pods().change(1, closed).change(2, closed);
    let restarting = pods().drained(2).change(2, just_unready).change(2, unready);

    for (case, world, expected) in [
        ("healthy", pods(), "True QuorumServes"),
        ("a rolling update", restarting, "True QuorumServes"),
        ("one Pod is enough", two_closed(), "True QuorumServes"),
        ("no Pod is ready", all(pods(), closed), "False MembersNotReady"),
        ("no Pod has been ready for a second", all(pods(), just_unready), "False MembersNotReady"),
        ("the last ready Pod is drained", two_closed().drained(3), "False MembersNotReady"),
        ("the last ready Pod does not serve", two_closed().change(3, unready), "False MembersNotReady"),
        ("the Service is missing", pods().with(|world| world.lacks_service = true), "False NotApplied"),
        ("without a Service, a drained member serves", all(cluster(3, 3), just_drained), "True QuorumServes"),
    ] {
        let status = world.status();
        let available = status.get(Available).unwrap();
        assert_eq!(format!("{} {}", available.status, available.reason), expected, "{case}");
        assert!(available.is_true() || !status.is("Ready"), "{case}");
        assert!(quorum_serves(&status) && !status.is("QuorumLost"), "{case}");
    }

    assert!(all(pods(), closed).condition("Available").message.contains("sidecar"));
    assert!(!quorum_serves(&pods().no_quorum().status()));
}

#[test]
fn a_new_cluster_is_forming_until_its_first_pod_is_ready() {
    let forming = none(3).status();
    let reason =
        |world: World| describe(&world, &world.decide(), None, Some(&forming), second(NOW)).reason(Available);

    assert_eq!(reason(all(pods(), just_unready)), Some(Reason::Forming));
    assert_eq!(reason(all(pods(), closed)), Some(Reason::MembersNotReady));
    assert_eq!(reason(pods()), Some(Reason::QuorumServes));
}
