//! A voter goes down only on proof, after a trial, and through the quorum check.

use super::builder::*;
use crate::{Blocker, Contents, Member, Process, Step, Trial, Trials, World, may_take_down};

fn unreadable(member: &mut Member) {
    member.data.contents = Contents::Unreadable("permission denied".into());
}

fn terminating(member: &mut Member) {
    member.data.contents = Contents::Terminating;
}

/// Returns a world in which only the changes with a result have been tried.
fn strict(world: World) -> World {
    world.with(|world| world.trials = Trials::default())
}

/// Lets the trials that the planner asks for pass.
fn passed(mut world: World) -> World {
    for step in world.decide().steps() {
        let Step::Try { name, change } = step.clone() else {
            panic!("{step:?}")
        };
        world
            .trials
            .finished
            .push(Trial { member: name, change: *change, result: Ok(()) });
    }
    world
}

fn all(change: fn(&mut Member)) -> World {
    cluster(3, 3).with(|world| world.members.iter_mut().for_each(change))
}

#[test]
fn unreadable_data_is_reported_and_kept() {
    let crashing = cluster(3, 3).exited(2, 3, 0, "panic: invalid database").change(2, corrupt);
    assert_eq!(crashing.decision_summary(), "Remove 2");
    for world in [crashing, cluster(3, 3), all(outdated)].map(|world| world.change(2, unreadable)) {
        assert_eq!(world.decide().steps(), []);
        assert!(world.condition("Ready").is_false());
        assert!(world.condition("Degraded").message.contains("permission denied"));
    }
}

#[test]
fn no_replacement_is_suggested_while_other_copies_are_unreadable() {
    let suggests = |world: World| world.exited(2, 3, 0, "").decide().reason().contains("quorate replace");
    assert!(suggests(cluster(3, 3).change(2, unreadable)) && !suggests(all(unreadable)));
}

#[test]
fn members_on_terminating_pvcs_are_moved_and_never_restarted() {
    let stalled = || all(terminating).successor(Some("no node fits"));
    check([
        ("all still serve", all(terminating), "Reserve 4"),
        ("sleep is requested", all(terminating).with(|world| world.desired.asleep = true), "Reserve 4"),
        ("the successor has caught up", all(terminating).learner(4, true), "Drain 2"),
        ("an update is due while there is no room", stalled().change(2, outdated), "wait"),
    ]);
    for world in [all(terminating), stalled()] {
        assert!(world.condition("Ready").is_false() && world.condition("QuorumLost").is_false());
    }
}

#[test]
fn a_failed_trial_stops_an_update_but_no_repair() {
    let stopped = || all(outdated).refused(3, "Secret demo-x does not exist");
    check([
        ("another member would be first", stopped(), "wait"),
        ("the member is already drained", stopped().drained(3), "Undrain 3"),
        ("a member has lost its data", stopped().dead(2).emptied(2), "Remove 2"),
        ("the update may fix another member", stopped().change(2, unready), "Drain 2"),
    ]);
    let applied = stopped().condition("SpecApplied");
    assert!(applied.reason == "RolloutStopped" && applied.message.contains("Secret demo-x"), "{applied:?}");
}

#[test]
fn a_voter_stops_only_after_the_trial_of_exactly_that_change() {
    let update = || strict(all(outdated));
    let edited = |world: World| world.with(|world| world.desired.options.snapshot_count = Some(7));
    let upgrade = cluster(3, 3).with(|world| world.desired.version = "3.7.5".parse().unwrap());
    check([
        ("nothing is due", strict(cluster(3, 3)), "settled"),
        ("an update is due", update(), "Try 2, Try 1, Try 3"),
        ("the trials have passed", passed(update()), "Drain 2"),
        ("the spec has changed since", edited(passed(update())), "Try 2, Try 1, Try 3"),
        ("the member is drained", update().drained(3), "Try 3, Try 1, Try 2"),
        ("a restart is requested", strict(cluster(3, 3)).change(2, requested), "Try 2"),
        ("an upgrade is not prepared yet", strict(upgrade), "Try 2, Try 1, Try 3"),
        ("a repair comes first", update().dead(2).emptied(2), "Remove 2"),
        ("a member has exited once", update().dead(2), "Try 2"),
        ("the update would keep it down", update().dead(2).refused(2, "a wrong flag"), "Start 2"),
        ("it fails with its own template", update().exited(2, 3, 100, ""), "Renew 2"),
    ]);
}

#[test]
fn only_proof_rejects_a_change() {
    let rejected = || all(outdated).refused(3, "a wrong flag");
    let timed_out = |world: &mut World| {
        world.trials.finished[0].result = Err(crate::TrialError::Unknown("timed out".into()));
    };
    let busy = |world: &mut World| world.desired.report(crate::ProblemKind::NotApplied, ["busy".into()]);
    let unfit = |world: &mut World| world.desired.report(crate::ProblemKind::Unfit, ["no binary".into()]);
    for (case, world, expected) in [
        ("a rejected update", rejected(), "Update"),
        ("a rejected restart", cluster(3, 3).change(2, requested).refused(2, "no room"), "Restart"),
        ("a missing binary", all(outdated).with(unfit), "Update"),
        ("no member needs that binary", cluster(3, 3).with(unfit), ""),
        ("a timeout", rejected().with(timed_out), ""),
        ("a transient error", all(outdated).with(busy), ""),
    ] {
        let found = crate::status::rejections::all(&world, &world.decide(), ago(0));
        assert_eq!(String::from_iter(found.into_iter().map(|rejection| rejection.kind)), expected, "{case}");
    }
    assert_eq!(rejected().with(timed_out).decide().steps(), []);
    assert!(rejected().status().members_are_ready());
}

fn requested(member: &mut Member) {
    member.restart_requested = Some(ago(1));
}

#[test]
fn the_status_says_why_an_unhealthy_member_is_not_restarted() {
    let hung = cluster(3, 3).change(2, unready).change(2, requested).refused(2, "no room");
    hung.waits_for("would fail: no room");
}

#[test]
fn deleting_a_pvc_with_its_pod_wastes_no_successor() {
    let deleted = |seconds| {
        let world = cluster(3, 3).with(|world| world.policy = crate::Policy::kubernetes());
        world
            .change(2, terminating)
            .change(2, |member| member.lost_since = Some(ago(seconds)))
    };
    check([
        ("the Pod may follow", deleted(1), "wait"),
        ("the Pod stays", deleted(5), "Reserve 4"),
        ("the Pod follows late", deleted(5).successor(None).dead(2).emptied(2), "Remove 2"),
    ]);
}

#[test]
fn a_recreated_pod_is_neither_recreated_again_nor_new() {
    let stopping = cluster(3, 3).dead(2).change(2, outdated).change(2, |member| {
        member.process = Process::Blocked { reason: "its Pod is being deleted".into(), at: ago(10) };
        (member.supervised, member.blocker) = (true, Some(Blocker::Stopping));
    });
    stopping.waits_for("is stopping");
    let returning = cluster(3, 3).dead(2).change(2, |member| member.process = Process::NotStarted);
    assert_eq!(returning.condition("Progressing").reason, "Recover");
}

#[test]
fn commands_get_the_quorum_check_with_current_health() {
    for (case, world, serials, allowed) in [
        ("all are healthy", cluster(3, 3), &[2][..], true),
        ("two of three", cluster(3, 3), &[2, 3], false),
        ("two of five", cluster(5, 5), &[2, 3], true),
        ("another voter is down", cluster(3, 3).dead(3), &[2], false),
        ("the voter that is down", cluster(3, 3).dead(3), &[3], true),
        ("another voter is about to restart", cluster(3, 3).drained(3), &[2], false),
        ("another voter's data is unreadable", cluster(3, 3).change(3, unreadable), &[2], false),
        ("health is unknown", cluster(3, 3).no_quorum(), &[2], false),
        ("a learner", cluster(3, 5).learner(4, true).dead(3), &[4], true),
    ] {
        let names: Vec<_> = serials.iter().copied().map(name).collect();
        assert_eq!(may_take_down(&world, &names, second(NOW)).is_ok(), allowed, "{case}");
    }
}
