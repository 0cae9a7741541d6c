//! Changes without a restart reach one member at a time, unless they relieve the cluster.

use super::builder::*;
use crate::{
    InPlace,
    InPlaceChange::{self, FewerResources, Metadata, MoreResources},
    Incarnation, Shortage, World,
};

fn edited(change: InPlaceChange) -> World {
    cluster(3, 3).with(|world| {
        for member in &mut world.incarnations {
            (member.in_place.due, member.supervisor_responded) = (Some(change), true);
        }
    })
}

/// Member 2 got the change this long ago.
fn begun(change: InPlaceChange, seconds: i64) -> World {
    edited(change).change(2, |member| member.in_place = InPlace { due: None, changed: Some(ago(seconds)) })
}

fn down_for(seconds: i64) -> impl Fn(&mut Incarnation) {
    move |member| (member.report, member.unready_since) = (None, Some(ago(seconds)))
}

fn outage(world: World, seconds: i64) -> World {
    world.no_quorum().with(|world| world.incarnations.iter_mut().for_each(down_for(seconds)))
}

fn throttled(member: &mut Incarnation) {
    member.resources.shortages.insert(Shortage::Throttled);
}

fn resizing(member: &mut Incarnation) {
    member.resources.pending_resize = Some("waiting for the kubelet".into());
}

#[test]
fn the_next_member_follows_when_the_previous_one_has_served() {
    check([
        ("a follower is first", edited(FewerResources), "UpdateInPlace 2"),
        ("a shortage could still show", begun(FewerResources, 10), "wait"),
        ("none has shown", begun(FewerResources, 30), "UpdateInPlace 3"),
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
    for world in [begun(FewerResources, 30).change(2, throttled), begun(Metadata, 30).change(2, down_for(20))]
    {
        assert_eq!(world.decision_summary(), "wait");
        let applied = world.condition("SpecApplied");
        assert!(applied.reason == "RolloutStopped" && applied.message.contains(&name(2).0), "{applied:?}");
    }
    assert!(edited(Metadata).condition("SpecApplied").is_false());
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
