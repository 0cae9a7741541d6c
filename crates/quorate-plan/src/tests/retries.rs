//! A repair that does not help stops.

use super::builder::*;
use crate::{
    Attempts, Failure, World,
    retries::{MAX_ATTEMPTS, after},
    world::FailedMember,
};

/// Makes the members from 3 on successors of `count` failed members, the last of which was given up `seconds` ago.
fn failed(world: World, failure: Failure, count: u32, seconds: i64) -> World {
    let last = FailedMember { name: name(0), failure };
    world.with(|world| world.attempts = Some(Attempts { serial: 2, count, last, at: ago(seconds) }))
}

fn lost(serial: u64, count: u32, seconds: i64) -> World {
    failed(cluster(3, 3).dead(serial).emptied(serial), Failure::Data, count, seconds)
}

#[test]
fn a_successor_that_loses_its_data_is_replaced_after_a_growing_delay() {
    let exhausted = || lost(3, MAX_ATTEMPTS, 1_000_000);
    check([
        ("too early", lost(3, 3, 44), "wait"),
        ("the delay is over", lost(3, 3, 45), "Remove 3"),
        ("an older member", lost(2, 3, 0), "Remove 2"),
        ("no attempt is left", exhausted(), "wait"),
        ("on request", exhausted().change(3, |member| member.replace_requested = true), "Remove 3"),
    ]);
    exhausted().waits_for("its data directory is empty");
}

#[test]
fn a_second_learner_that_times_out_is_kept_until_it_catches_up() {
    let late = |failure| {
        failed(cluster(3, 5).learner(4, true), failure, 1, 1000).change(4, |member| member.created = ago(900))
    };
    let unreachable = |failure| late(failure).change(4, |member| member.report = None);
    check([
        ("its predecessor failed differently", unreachable(Failure::Data), "Remove 4"),
        ("its predecessor timed out too", unreachable(Failure::Timeout), "wait"),
        ("a voter needs a repair", unreachable(Failure::Timeout).dead(2).emptied(2), "Remove 4"),
        ("the cause is fixed", late(Failure::Timeout), "Promote 4"),
    ]);
    assert!(unreachable(Failure::Timeout).condition("Degraded").message.contains(&url(4)));
}

#[test]
fn a_member_counts_once_and_a_lasting_repair_ends_the_series() {
    let pass = |world: World| World { attempts: after(&world, &world.decide(), second(NOW)), ..world };
    let repeated = pass(pass(lost(3, 1, 100)));
    assert_eq!(repeated.decision_summary(), "Remove 3");
    assert_eq!(repeated.attempts.unwrap().count, 2);
    let settled = |seconds| pass(failed(cluster(3, 3), Failure::Data, 2, seconds)).attempts;
    assert!(settled(599).is_some() && settled(600).is_none());
}
