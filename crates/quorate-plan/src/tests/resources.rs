//! Members that lack CPU or memory, and specs that are corrected without quorum.

use super::{builder::*, platforms::supervised};
use crate::{Member, Process, Shortage, World};

fn all(world: World, change: impl Fn(&mut Member)) -> World {
    world.with(|world| world.members.iter_mut().for_each(change))
}

fn outdated_without_quorum() -> World {
    all(supervised(cluster(3, 3)).no_quorum(), outdated)
}

#[test]
fn a_kill_is_reported_while_the_member_is_down_and_for_a_while_afterward() {
    let killed = |seconds| {
        supervised(cluster(3, 3)).change(2, |member| member.resources.oom_killed = Some(ago(seconds)))
    };
    assert_eq!(killed(60).condition("MemoryPressure").reason, "OutOfMemory");
    assert_eq!(killed(3600).status(), supervised(cluster(3, 3)).status());
    assert!(killed(3600).dead(2).status().is("MemoryPressure"));
    killed(60).dead(2).waits_for("it ran out of memory");
}

#[test]
fn a_cluster_is_not_ready_while_every_quorum_has_a_starved_member() {
    let starved = |member: &mut Member| member.resources.shortages = [Shortage::Starved].into();
    let one = supervised(cluster(3, 3)).change(1, starved);
    assert!(one.status().is("Ready") && one.status().is("CPUPressure") && one.status().is("Degraded"));
    let two = one.change(2, starved);
    assert_eq!(two.condition("Ready").reason, "CPUStarved");
    assert!(!two.status().is("Ready") && two.status().members_are_ready());
    assert_eq!(two.decision_summary(), "settled");
}

#[test]
fn an_updated_member_that_stays_down_does_not_hold_back_a_lasting_failure() {
    let crashing = |failures| {
        let world =
            (1..=3).fold(outdated_without_quorum(), |world, serial| world.exited(serial, failures, 10, ""));
        world.change(1, |member| member.drift = None)
    };
    check([("they may recover", crashing(2), "wait"), ("nothing to lose", crashing(6), "Renew 2")]);
}

#[test]
fn running_members_are_recreated_only_if_they_should_have_formed_a_quorum() {
    let unready =
        |seconds| all(outdated_without_quorum(), |member| member.unready_since = Some(ago(seconds)));
    let updated = |seconds| {
        move |member: &mut Member| {
            (member.drift, member.process) = (None, Process::Running { since: ago(seconds) });
        }
    };
    check([
        ("stuck", unready(90), "Renew 1"),
        ("still electing", unready(20), "wait"),
        ("only the operator is cut off", unready(90).change(3, |member| member.unready_since = None), "wait"),
        ("the survivor is not the cause", unready(90).dead(2).dead(3), "wait"),
        ("the data would be lost", all(unready(90), |member| member.ephemeral = true), "wait"),
        ("one at a time", unready(90).change(1, updated(20)), "wait"),
        ("the next one", unready(90).change(1, updated(70)), "Renew 2"),
        ("the new spec is worse", unready(90).change(1, updated(70)).exited(1, 3, 10, ""), "wait"),
    ]);
}
