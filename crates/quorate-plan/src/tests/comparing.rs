//! When the voters' data is compared, and which members are queried.

use std::time::Duration;

use super::builder::*;
use crate::{
    ClusterState, Member, MemberId, Step, World,
    comparison::{due, next},
    divergence::{Divergence, Outcome},
};

/// Returns a cluster whose last comparison finished `seconds` ago and took `elapsed` on the slowest voter.
fn last(outcome: Outcome, seconds: i64, elapsed: Duration) -> World {
    cluster(3, 3).with(|world| {
        let voters = (1..=3).map(MemberId).collect();
        world.divergence = Some(Divergence { at: ago(seconds), took: elapsed, voters, outcome });
    })
}

#[test]
fn the_interval_between_comparisons_grows_with_their_duration() {
    let unclear = || Outcome::Unclear("one is unreachable".into());
    let (moment, long, deadline) = (Duration::ZERO, Duration::from_secs(1), Duration::from_secs(30));
    for (case, world, expected) in [
        ("just now", last(Outcome::Agree, 44, moment), false),
        ("a while ago", last(Outcome::Agree, 45, moment), true),
        ("it took long", last(Outcome::Agree, 999, long), false),
        ("it took long, long ago", last(Outcome::Agree, 1000, long), true),
        ("without a result", last(unclear(), 5, moment), true),
        ("an answer did not come in time", last(unclear(), 2999, deadline), false),
        ("that is no reason to stop for hours", last(unclear(), 3000, deadline), true),
        ("a voter was removed", last(Outcome::Agree, 1, long).unlisted(3), false),
        ("the removed voter may have differed", last(Outcome::Differ(vec![]), 1, long).unlisted(3), true),
    ] {
        assert_eq!(due(&world, second(NOW)).is_some(), expected, "{case}");
    }
}

#[test]
fn all_voters_are_hashed_at_a_common_revision_and_the_leader_last() {
    let world = || {
        cluster(3, 3).learner(4, true).with(|world| {
            world.divergence = None;
            for (member, revision) in world.members.iter_mut().zip([7, 5, 6, 1]) {
                member.report.as_mut().unwrap().revision = revision;
            }
        })
    };
    let requested = |world: &World| {
        due(world, second(NOW)).map(|question| {
            let members: Vec<_> = question.members.iter().map(|(_, id)| id.0).collect();
            (members, question.voters, question.revision)
        })
    };
    let unreachable = |world: World| world.change(2, |member| member.report = None);
    let compared = |world: World| {
        world.with(|world| world.divergence = last(Outcome::Agree, 99, Duration::ZERO).divergence)
    };
    assert_eq!(requested(&world()), Some((vec![2, 3, 1], 3, 5)));
    assert_eq!(
        requested(&unreachable(world())),
        Some((vec![3, 1], 3, 6)),
        "the first one does without who is unreachable"
    );
    assert_eq!(requested(&unreachable(compared(world()))), None);
    assert_eq!(requested(&world().no_quorum()), None);
    let first = due(&unreachable(world()), second(NOW)).unwrap();
    let known = first.answered(second(NOW), Duration::ZERO, Outcome::Unclear("one is unreachable".into()));
    assert!(
        requested(&world().with(|world| world.divergence = Some(known))).is_some(),
        "as soon as it answers"
    );
}

#[test]
fn a_forbidden_comparison_is_repeated_while_a_voter_is_down() {
    let is_due = |seconds| {
        let mut world =
            last(Outcome::Forbidden, seconds, Duration::ZERO).change(2, |member| member.report = None);
        world.divergence.as_mut().unwrap().voters.remove(&MemberId(2));
        due(&world, second(NOW)).is_some()
    };
    assert_eq!((is_due(4), is_due(5)), (false, true));
}

#[test]
fn new_voters_are_compared_once_the_cluster_has_its_size() {
    let is_due = |voters| {
        let mut world = cluster(voters, 5);
        world.divergence = last(Outcome::Agree, 1, Duration::from_secs(1)).divergence;
        due(&world, second(NOW)).is_some()
    };

    assert!(!is_due(4));
    assert!(is_due(5));
}

#[test]
fn no_comparison_starts_during_a_rolling_update() {
    let overdue = || last(Outcome::Agree, 999, Duration::ZERO);
    let returned = |seconds| overdue().change(2, |member| member.returned = Some(ago(seconds)));
    let stuck = overdue()
        .drained(2)
        .change(2, |member| member.draining.as_mut().unwrap().since = ago(300));
    let restarting = || overdue().drained(2).exited(2, 0, 1, "");

    for (case, world, expected) in [
        ("about to drain", overdue().change(2, outdated), false),
        ("drained", overdue().drained(2), false),
        ("restarting", restarting(), false),
        ("restarting, with a new operator", restarting().with(|world| world.divergence = None), false),
        ("between two members", returned(29), false),
        ("finished", returned(30), true),
        ("stuck", stuck, true),
    ] {
        assert_eq!(next(&world, &world.decide(), second(NOW)).is_some(), expected, "{case}");
    }
}

#[test]
fn no_planned_stop_begins_during_a_comparison() {
    let update = || cluster(3, 3).change(2, outdated);

    for world in [update(), update().drained(2), cluster(5, 3)] {
        world
            .with(|world| world.is_comparing = true)
            .waits_for("data has been compared");
    }
}

#[test]
fn the_start_of_the_first_comparison_does_not_change_the_wait_for_it() {
    let before = || cluster(5, 3).drained(5).with(|world| world.divergence = None);
    let during = before().with(|world| world.is_comparing = true);

    before().waits_for("data has been compared");
    assert_eq!(during.decide(), before().decide());
}

#[test]
fn a_repair_does_not_wait_for_a_comparison() {
    let world = cluster(3, 3).emptied(2);
    let repair = world.decide();
    assert!(!repair.steps().is_empty());

    assert_eq!(world.with(|world| world.is_comparing = true).decide(), repair);
}

fn request(member: &mut Member) {
    member.replace_requested = true;
}

/// Returns a cluster of three that was compared a while ago, and has just reserved a member.
fn with_new_member(change: impl FnOnce(World) -> World) -> World {
    change(last(Outcome::Agree, 20, Duration::ZERO))
        .successor(None)
        .with(|world| world.members.last_mut().unwrap().created = ago(2))
}

fn scaled(world: World) -> World {
    world.with(|world| world.desired.size = cluster(3, 5).desired.size)
}

fn adds_learner(world: &World) -> bool {
    matches!(world.decide().steps(), [Step::AddLearner { .. }])
}

#[test]
fn the_data_is_compared_before_a_scale_out_or_a_requested_replacement() {
    for change in [scaled, |world: World| world.change(2, request)] {
        let world = || with_new_member(change);
        world().waits_for("data has been compared");
        assert!(next(&world(), &world().decide(), second(NOW)).is_some());

        for outcome in [Outcome::Agree, Outcome::Unclear("one is slow".into())] {
            let compared =
                world().with(|world| world.divergence = last(outcome, 1, Duration::ZERO).divergence);
            assert!(adds_learner(&compared) && due(&compared, second(NOW)).is_none());
        }

        let without_result = world().with(|world| {
            world.divergence = None;
            world.members.last_mut().unwrap().created = ago(60);
        });
        assert!(adds_learner(&without_result));
    }
}

#[test]
fn a_repair_and_the_growth_after_a_restore_are_not_compared_first() {
    for voters in [&[1][..], &[1, 2, 3, 8, 9]] {
        let world = with_new_member(scaled).with(|world| {
            world.divergence.as_mut().unwrap().voters = voters.iter().copied().map(MemberId).collect()
        });
        assert!(adds_learner(&world), "{voters:?}");
    }
}

/// Returns a cluster whose members have these hashes. Member 1 leads.
fn with_hashes(hashes: [u32; 3]) -> World {
    let outcome = Outcome::Differ((1..).map(name).zip(hashes).collect());
    last(outcome, 1, Duration::ZERO).with(|world| world.findings.agreed = Some(ago(100)))
}

#[test]
fn a_request_does_not_give_a_corrupt_leader_the_majority() {
    let manual = || with_hashes([7, 1, 1]).change(2, request);
    let automatic = manual().with(|world| world.desired.maintenance.replace_corrupt = true);

    for (case, world, leaving) in [
        ("Quorate decides", automatic, Some(1)),
        ("the administrator has yet to decide", manual(), None),
        ("the administrator names the leader", manual().change(1, request), Some(1)),
        ("the administrator names the whole majority", manual().change(3, request), Some(2)),
        ("there is no majority", with_hashes([7, 1, 2]).change(2, request), Some(2)),
    ] {
        let steps = Vec::from_iter(leaving.map(|serial| Step::Drain { name: name(serial) }));
        assert_eq!(world.decide().steps(), steps, "{case}");
    }
}

fn backup_refusal(world: &World) -> Option<String> {
    let mut status = world.status();
    status.add_ruling(world, &crate::apply_rules(world, second(NOW)), second(NOW));
    status.backup_refusal()
}

#[test]
fn a_copy_of_the_leader_confirms_no_backup() {
    assert_eq!(backup_refusal(&with_hashes([7, 1, 7])), None, "the majority is independent");

    let copied = with_hashes([7, 1, 7]).change(3, |member| {
        member.created = ago(50);
        member.admission.as_mut().unwrap().state = ClusterState::Existing;
    });
    let refusal = backup_refusal(&copied).unwrap();
    assert!(refusal.contains(&format!("no second opinion: {};", name(3))), "{refusal}");
}
