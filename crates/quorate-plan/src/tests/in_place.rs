//! Changes without a restart reach one member at a time, unless they relieve the cluster.

use super::builder::*;
use crate::{
    Drift, DriftCause, InPlace,
    InPlaceChange::{self, FewerResources, Metadata, MoreResources},
    Member, PodSettings, Process, Review, Shortage, World,
    changes::in_place::harm,
    review,
};

fn edited(change: InPlaceChange) -> World {
    cluster(3, 3).with(|world| {
        for member in &mut world.members {
            (member.in_place.due, member.supervisor_responded) = (Some(change), true);
        }
    })
}

/// Member 2 got the change this long ago.
fn begun(change: InPlaceChange, seconds: i64) -> World {
    edited(change).change(2, |member| member.in_place = InPlace { due: None, changed: Some(ago(seconds)) })
}

fn down_for(seconds: i64) -> impl Fn(&mut Member) {
    move |member| (member.report, member.unready_since) = (None, Some(ago(seconds)))
}

fn outage(world: World, seconds: i64) -> World {
    world
        .no_quorum()
        .with(|world| world.members.iter_mut().for_each(down_for(seconds)))
}

fn throttled(member: &mut Member) {
    member.resources.shortages.insert(Shortage::Throttled);
}

fn resizing(member: &mut Member) {
    member.resources.pending_resize = Some("waiting for the kubelet".into());
}

fn needs_new_pod(member: &mut Member) {
    member.in_place.due = None;
    member.drift = Some(Drift::new(DriftCause::InPlaceUpdate, "the resize was refused"));
}

fn restarted(member: &mut Member) {
    member.process = Process::Running { since: ago(5) };
}

fn killed(seconds: i64) -> impl Fn(&mut Member) {
    move |member| member.resources.oom_killed = Some(ago(seconds))
}

fn less_cpu(seconds: i64) -> World {
    begun(FewerResources, seconds).change(3, |member| member.resources.awaits_lower_cpu_limit = true)
}

fn less_memory(seconds: i64) -> World {
    begun(FewerResources, seconds).change(3, |member| member.resources.awaits_lower_memory_limit = true)
}

/// Member 2 still reports the throttling by an even lower limit.
fn corrected(seconds: i64) -> World {
    less_cpu(seconds)
        .change(2, throttled)
        .change(2, |member| member.resources.has_raised_limit = true)
}

#[test]
fn the_next_member_follows_when_the_previous_one_has_served() {
    check([
        ("a follower is first", edited(FewerResources), "UpdateInPlace 2"),
        ("a shortage could still show", begun(FewerResources, 10), "wait"),
        ("none has shown", begun(FewerResources, 30), "UpdateInPlace 3"),
        ("a restart has reset the measurement", less_memory(30).change(2, restarted), "wait"),
        ("the shortage is unrelated", less_memory(30).change(2, throttled), "UpdateInPlace 3"),
        ("the shortage may still end", corrected(30), "wait"),
        ("a refusal stays at one member", edited(FewerResources).change(2, needs_new_pod), "Drain 2"),
        ("a label was just changed", begun(Metadata, 1), "wait"),
        ("the label does no harm", begun(Metadata, 5), "UpdateInPlace 3"),
        ("more memory is applied", begun(MoreResources, 0), "UpdateInPlace 3"),
        ("it may not fit", begun(MoreResources, 30).change(2, resizing), "wait"),
        ("it does not fit", begun(MoreResources, 30).change(2, resizing).change(2, outdated), "Drain 2"),
        ("one probe has failed", edited(FewerResources).change(3, unready), "wait"),
        ("the quorum was lost afterward", outage(begun(FewerResources, 30), 5), "wait"),
    ]);
}

#[test]
fn a_member_that_fails_stops_the_update_and_is_named() {
    let world = begun(Metadata, 30).change(2, down_for(20));
    assert_eq!(world.decision_summary(), "wait");

    let applied = world.condition("SpecApplied");
    assert!(applied.reason == "RolloutStopped" && applied.message.contains(&name(2).0), "{applied:?}");
    assert!(edited(Metadata).condition("SpecApplied").is_false());
}

#[test]
fn only_the_lowered_limit_counts_as_harm() {
    let near_limit = |member: &mut Member| member.resources.shortages = [Shortage::NearMemoryLimit].into();
    let requested = |member: &mut Member| member.resources.resized = Some(ago(33));

    for (case, world, expected) in [
        ("throttled", less_cpu(20).change(2, throttled), true),
        ("near the memory limit", less_memory(20).change(2, near_limit), true),
        ("killed and restarted", less_memory(30).change(2, killed(6)).change(2, restarted), true),
        ("killed before the confirmation", less_memory(30).change(2, requested).change(2, killed(32)), true),
        ("killed before the change", less_memory(30).change(2, requested).change(2, killed(60)), false),
        ("killed despite more memory", begun(MoreResources, 30).change(2, killed(6)), false),
        ("throttled with less memory", less_memory(30).change(2, throttled), false),
        ("short of memory with less CPU", less_cpu(30).change(2, near_limit), false),
        ("throttled by the previous edit", corrected(30), false),
        ("throttled by the correction too", corrected(45), true),
    ] {
        assert_eq!(harm(&world, &world.members[1], ago(0)).is_some(), expected, "{case}");
    }
}

#[test]
fn harm_stops_the_update_even_after_its_evidence_is_gone() {
    let pod = Some(PodSettings { template: Some("less CPU".into()), ..PodSettings::default() });
    let mut world = less_cpu(30)
        .change(2, throttled)
        .change(2, |member| member.pod.clone_from(&pod));
    world.desired.pod = pod;
    while let Review::Record(record) = review(&world, ago(0)) {
        world.configurations = record;
    }

    let world = world.change(2, |member| member.resources.shortages.clear());
    let applied = world.condition("SpecApplied");
    assert!(applied.reason == "RolloutStopped" && applied.message.contains(&name(2).0), "{applied:?}");
    assert!(!world.decision_summary().contains("UpdateInPlace"));
    assert!(!world.change(3, down_for(60)).decision_summary().contains("UpdateInPlace"));
}

#[test]
fn relief_is_never_held_up() {
    let reverted = cluster(3, 3)
        .change(2, |member| member.in_place = InPlace { due: Some(Metadata), changed: Some(ago(30)) });
    check([
        ("there is no quorum", outage(begun(MoreResources, 0), 0), "UpdateInPlace 1"),
        ("a member stays down", begun(MoreResources, 0).change(2, down_for(60)), "UpdateInPlace 1"),
        (
            "a member is throttled",
            begun(MoreResources, 0).change(2, resizing).change(1, throttled),
            "UpdateInPlace 1",
        ),
        ("all members lack a label", outage(begun(Metadata, 1), 60), "UpdateInPlace 1"),
        ("a label is reverted without quorum", outage(reverted, 5), "UpdateInPlace 2"),
        ("an unhealthy member is first", edited(Metadata).change(3, down_for(60)), "UpdateInPlace 3"),
    ]);
}
