//! Adding a member: it is reserved, added as a learner, and promoted.

use super::builder::*;
use crate::{Admission, ClusterState, Data, Member, MemberId, MemberListEntry, Process, Step, World};

fn lagging(world: World, applied: u64) -> World {
    world.change(4, |member| member.report.as_mut().unwrap().applied_index = applied)
}

/// Returns three of five desired members, and a fourth that was reserved `seconds` ago.
fn reserved(seconds: i64) -> World {
    cluster(3, 5)
        .with(|world| {
            world.members.push(reserved_member(4));
            world.record.serial = 4;
        })
        .change(4, |member| member.created = ago(seconds))
}

#[test]
fn a_member_joins_step_by_step() {
    check([
        ("two are missing: one at a time", cluster(3, 5), "Reserve 4"),
        ("the place is there", reserved(1), "AddLearner 4"),
        ("the answer was lost and it is listed", cluster(3, 5).learner(4, false), "Admit 4"),
        ("told", cluster(3, 5).learner(4, true).change(4, stopped), "Start 4"),
        (
            "it does not answer",
            cluster(3, 5).learner(4, true).change(4, |member| member.report = None),
            "wait",
        ),
        ("far behind", lagging(cluster(3, 5).learner(4, true), 400), "wait"),
        (
            "far behind a voter whose directory was emptied",
            lagging(cluster(3, 5).learner(4, true), 1000).emptied(3).change(3, ahead),
            "wait",
        ),
        ("near", lagging(cluster(3, 5).learner(4, true), 500), "Promote 4"),
        ("a voter", cluster(4, 5), "Reserve 5"),
        ("all are there", cluster(5, 5), "settled"),
        ("a voter is not healthy", cluster(3, 5).change(2, |member| member.report = None), "wait"),
        (
            "no voter is healthy: nobody to compare with",
            (1..=3).fold(cluster(3, 5).learner(4, true), |world, n| world.change(n, unready)),
            "wait",
        ),
    ]);
}

fn ahead(member: &mut Member) {
    member.report.as_mut().unwrap().raft_index = 5000;
}

fn stopped(member: &mut Member) {
    member.process = Process::NotStarted;
    member.data = Data::known(false, false);
    member.report = None;
}

#[test]
fn a_learner_gets_the_current_member_list_and_its_id() {
    let decision = cluster(3, 5).learner(4, false).decide();
    let [Step::Admit { admission: Admission { state, initial_cluster, id, .. }, .. }] = decision.steps()
    else {
        panic!("{decision:?}")
    };
    assert_eq!((*state, *id, initial_cluster.len()), (ClusterState::Existing, Some(MemberId(4)), 4));
    let stale = cluster(3, 5).learner(4, true).change(4, |member| {
        stopped(member);
        member.admission.as_mut().unwrap().initial_cluster.pop();
    });
    assert_eq!(stale.decision_summary(), "Admit 4", "the membership changed before it ever started");
}

/// Returns a cluster with an 8 GB database and a learner that is `seconds` old.
fn large(seconds: i64) -> World {
    let sized = |member: &mut Member| member.report.as_mut().unwrap().db_size = 8_000_000_000;
    cluster(3, 5)
        .learner(4, true)
        .change(1, sized)
        .change(4, |member| member.created = ago(seconds))
}

#[test]
fn a_failed_or_unneeded_learner_is_removed() {
    check([
        (
            "not in time",
            cluster(3, 5).learner(4, true).change(4, |member| member.created = ago(300)),
            "Remove 4",
        ),
        ("it has 8 GB to get", lagging(large(300), 0), "wait"),
        ("not even then", lagging(large(1900), 0), "Remove 4"),
        ("emptied", cluster(3, 5).learner(4, true).emptied(4), "Remove 4"),
        ("not wanted any more", cluster(3, 3).learner(4, true), "Remove 4"),
        (
            "a ghost: nothing exists for it",
            cluster(3, 5).learner(4, true).with(|w| drop(w.members.pop())),
            "Remove 4",
        ),
        ("removed: its place goes", cluster(3, 5).learner(4, true).unlisted(4), "Discard 4"),
        ("a place nobody needs", reserved(1).with(|w| w.desired = cluster(3, 3).desired), "Discard 4"),
    ]);
}

#[test]
fn a_crash_looping_learner_is_reported() {
    let crashing = |failures| {
        cluster(3, 5)
            .learner(4, true)
            .exited(4, failures, 0, "flag provided but not defined")
    };
    crashing(3).waits_for("etcd exited 3 times in a row; last log line: flag provided but not defined");
    let reported = crashing(3).condition("Degraded");
    assert!(reported.status == "True" && reported.message.contains(&name(4).0), "{reported:?}");
    assert_eq!(crashing(1).condition("Degraded").status, "False", "a single exit is not a crash loop");
}

#[test]
fn a_stale_reservation_is_discarded() {
    // The learner timeout counts from the reservation, so every such learner would time out immediately.
    check([("young enough", reserved(149), "AddLearner 4"), ("too old", reserved(150), "Discard 4")]);
}

#[test]
fn each_join_attempt_uses_a_new_name() {
    let world = cluster(3, 5).with(|world| world.record.serial = 9);
    assert_eq!(world.decision_summary(), "Reserve 10", "serials 4 to 9 were given out before");
}

#[test]
fn nothing_joins_or_leaves_while_members_differ() {
    check([
        ("grow", cluster(3, 5).with(differ), "wait"),
        ("shrink", cluster(5, 3).with(differ), "wait"),
        ("shrink by one that is down", cluster(5, 3).with(differ).exited(4, 5, 1, ""), "wait"),
        (
            "restart",
            cluster(3, 3)
                .with(differ)
                .change(2, |member| member.restart_requested = Some(ago(1))),
            "wait",
        ),
        (
            "a person names the wrong one",
            cluster(3, 3).with(differ).change(2, |member| member.replace_requested = true),
            "Drain 2",
        ),
        ("a member that ended is started", cluster(3, 3).with(differ).dead(2), "Start 2"),
    ]);
}

/// Simulates a manual `etcdctl member add`.
fn with_unmanaged_member(world: World, learner: bool) -> World {
    let listed = MemberListEntry {
        id: MemberId(99),
        name: String::new(),
        peer_urls: vec!["http://10.0.0.9:2380".into()],
        learner,
    };
    world.with(|world| world.list().push(listed))
}

#[test]
fn a_manually_added_member_is_left_unchanged() {
    for learner in [false, true] {
        check([
            ("all else is as wanted", with_unmanaged_member(cluster(3, 3), learner), "settled"),
            ("fewer are wanted", with_unmanaged_member(cluster(5, 3), learner), "Drain 5, Drain 4"),
            (
                "one has lost its data",
                with_unmanaged_member(cluster(5, 5).dead(3).emptied(3), learner),
                "Remove 3",
            ),
            ("one has ended", with_unmanaged_member(cluster(3, 3).dead(2), learner), "Start 2"),
        ]);
        let world = with_unmanaged_member(cluster(3, 3), learner);
        let (status, degraded) = (world.status(), world.condition("Degraded"));
        assert!(status.is("Ready") && status.is("Available"), "{status:?}");
        assert_eq!((&*degraded.status, &*degraded.reason), ("True", "AddedByHand"));
        let shown = status.members.iter().find(|member| member.id.as_deref() == Some("63")).unwrap();
        for reported in [&degraded.message, shown.message.as_ref().unwrap()] {
            assert!(reported.contains("http://10.0.0.9:2380 was added manually"), "{reported}");
            assert!(reported.contains("`etcdctl member remove 63`"), "{reported}");
        }
    }
    let url = "http://10.0.0.9:2380";
    let own = with_unmanaged_member(cluster(3, 5), true).with(|world| world.record.newest = vec![url.into()]);
    check([("it was made here, and its place is gone", own, "Remove")]);
    check([
        ("another voter can join", with_unmanaged_member(cluster(3, 5), false), "Reserve 4"),
        ("a learner is in the way", with_unmanaged_member(cluster(3, 5), true), "wait"),
        (
            "of four voters three have to stay",
            with_unmanaged_member(cluster(3, 3).change(2, |member| member.replace_requested = true), false),
            "wait",
        ),
    ]);
    with_unmanaged_member(cluster(3, 5), true).waits_for("etcd already has a learner: member 63");
    let decision = with_unmanaged_member(cluster(3, 5).learner(4, false), false).decide();
    let [Step::Admit { admission, .. }] = decision.steps() else {
        panic!("{decision:?}")
    };
    let admitted = admission
        .initial_cluster
        .iter()
        .find(|peer| peer.url == "http://10.0.0.9:2380")
        .unwrap();
    assert_eq!(admitted.name, "63", "etcd requires a name for every entry");
}

#[test]
fn a_cluster_is_degraded_below_three_voters_or_if_it_cannot_grow() {
    let blocked =
        |voters, seconds| cluster(voters, 5).unplaced().change(4, |member| member.created = ago(seconds));
    for (case, world, expected) in [
        ("one voter", blocked(1, 60), "TooFewVoters"),
        ("two voters", blocked(2, 60), "TooFewVoters"),
        ("three voters", blocked(3, 60), "TooFewVoters"),
        ("an ordinary scale-out", blocked(3, 59), "AsExpected"),
        ("ordinary provisioning", blocked(1, 59), "MissingVoters"),
        (
            "provisioned",
            blocked(1, 60).change(4, |member| member.process = Process::NotStarted),
            "MissingVoters",
        ),
        ("not reserved yet", cluster(1, 3), "MissingVoters"),
        ("a learner is catching up", cluster(2, 3).learner(3, true), "MissingVoters"),
    ] {
        assert_eq!(world.condition("Degraded").reason, expected, "{case}");
    }
    let degraded = blocked(1, 60).condition("Degraded");
    let cause = format!("{} cannot be provisioned: no node fits", name(4));
    assert!(degraded.is_true());
    assert_eq!(
        degraded.message,
        format!("with 1 of 5 voters, the cluster tolerates no failure, and {cause}")
    );
}
