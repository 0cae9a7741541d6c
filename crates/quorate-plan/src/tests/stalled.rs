//! When a cluster is `Stalled`, so that deployment tools report a failure.

use super::{
    builder::*,
    configuration::{EDIT_FAILS, Outcome, PASSES, edited, reviewed, reviewed_after, with_edit},
};
use crate::{
    AwaitedCredentials, Blocker, Member, PodSettings, ProblemKind, Process, SpecProblem, TrialError, World,
    certificates::Source,
    status::{
        ClusterStatus, Condition,
        ConditionType::{Ready, SpecApplied, Stalled},
        after_failed_pass, describe,
    },
};

const NEW_POD_FAILS: Outcome = |config| match config.pod() {
    Some(_) => Err(TrialError::Rejected("Secret late is missing".into())),
    None => Ok(()),
};

fn status_after(
    seconds: i64,
    world: &World,
    generation: i64,
    previous: Option<&ClusterStatus>,
) -> ClusterStatus {
    describe(world, &world.decide(), Some(generation), previous, ago(-seconds))
}

/// Returns after how many seconds an unchanging cluster is stalled, and its status then.
fn stalls(world: &World) -> Option<(i64, ClusterStatus)> {
    let mut previous = None;
    for seconds in (0..3600).step_by(5) {
        let status = status_after(seconds, world, 1, previous.as_ref());
        if status.holds(Stalled) {
            return Some((seconds, status));
        }
        previous = Some(status);
    }

    None
}

fn with_problem(kind: ProblemKind) -> World {
    cluster(3, 3).with(|world| world.desired.report(kind, ["the problem".into()]))
}

fn blocked(blocker: Blocker) -> impl FnOnce(&mut Member) {
    |member| {
        member.process = Process::Blocked { reason: "the blocker".into(), at: ago(1) };
        member.blocker = Some(blocker);
        member.supervised = true;
        member.report = None;
    }
}

fn forming() -> World {
    cluster(3, 3).no_quorum().with(|world| {
        world.record.cluster_id = None;
        world.list().clear();
    })
}

fn beside_volumes() -> World {
    none(3).with(|world| world.orphaned_volumes = vec![name(1)])
}

/// Returns a cluster whose new Pod template has failed a trial at each of these seconds.
fn without_secret(trials: &[i64]) -> World {
    let edited =
        reviewed(cluster(3, 3), PASSES).with(|world| world.desired.pod = Some(PodSettings::default()));
    trials
        .iter()
        .fold(edited, |world, seconds| reviewed_after(*seconds, world, NEW_POD_FAILS))
}

#[test]
fn an_obstacle_stalls_the_cluster_after_its_grace_period() {
    let version = cluster(3, 3).with(|world| {
        world.desired.version = "3.7.3".parse().unwrap();
        for member in &mut world.members {
            member.version = "3.5.35".parse().unwrap();
            member.report.as_mut().unwrap().version = "3.5.35".into();
        }
    });
    let crashed = edited(cluster(3, 3), PASSES)
        .change(3, with_edit)
        .drained(3)
        .exited(3, 5, 1, "a panic");
    let no_certificates = cluster(3, 3).with(|world| {
        world.desired.tls.client = Source::Given;
        world.certificates.client.problem = Some("Secret tls is missing".into());
    });
    let no_backup = forming().change(1, blocked(Blocker::RestoreRefused("no backup".into())));
    let awaiting = |is_refused| {
        let awaited = AwaitedCredentials { reason: "the cause".into(), is_refused };
        none(3).with(|world| world.desired.awaited_credentials = Some(awaited))
    };

    let mut wrong = Vec::new();
    for (case, world, grace_period, cause) in [
        ("an ignored field", with_problem(ProblemKind::Invalid), 0, "the problem"),
        ("a rejected setting", with_problem(ProblemKind::Rejected), 0, "the problem"),
        ("unfit options", with_problem(ProblemKind::Unfit), 0, "the problem"),
        ("a refused version", version, 0, "spec.version"),
        (
            "refused storage",
            cluster(3, 3).change(1, |member| member.misplaced = Some("smaller".into())),
            0,
            "smaller",
        ),
        ("options that fail their trial", edited(cluster(3, 3), EDIT_FAILS), 0, "a wrong flag"),
        ("an edit that crashes a member", reviewed(crashed, PASSES), 0, "a panic"),
        ("a Secret that stays missing", without_secret(&[0, 5, 15, 35, 75, 155]), 0, "Secret late"),
        ("a Secret that may be late", without_secret(&[0, 5, 15, 35, 75]), 600, "Secret late"),
        ("leftover PVCs", beside_volumes(), 10, "spec.bootstrap.adopt"),
        ("missing certificates", no_certificates, 120, "Secret tls"),
        ("a missing backup", no_backup, 120, "the blocker"),
        ("a crash in a new cluster", forming().exited(1, 5, 1, "a panic"), 120, "a panic"),
        ("diverged data", cluster(3, 3).with(differ), 120, "different data"),
        ("a denied object", with_problem(ProblemKind::Denied), 60, "the problem"),
        ("a growing volume", with_problem(ProblemKind::NotApplied), 600, "the problem"),
        (
            "no node for a new cluster",
            forming().change(1, blocked(Blocker::Unschedulable)),
            600,
            "the blocker",
        ),
        (
            "no node for a member",
            cluster(3, 3).change(3, blocked(Blocker::Unschedulable)),
            600,
            "the blocker",
        ),
        ("unreadable credentials", awaiting(false), 600, "the cause"),
        ("a restore that is refused before any member exists", awaiting(true), 120, "the cause"),
    ] {
        let found = stalls(&world);
        let is_right = found.as_ref().is_some_and(|(seconds, status)| {
            let names_cause = |kind| status.get(kind).unwrap().message.contains(cause);
            *seconds == grace_period && names_cause(Stalled) && names_cause(Ready)
        });
        if !is_right {
            wrong.push((case, found.map(|(seconds, status)| (seconds, status.conditions))));
        }
    }
    assert!(wrong.is_empty(), "{wrong:#?}");
}

#[test]
fn progress_and_requested_stops_never_stall_a_cluster() {
    let invalid = || with_problem(ProblemKind::Invalid);
    for (case, world) in [
        ("ready", cluster(3, 3)),
        ("a warning", with_problem(ProblemKind::Warning)),
        ("a new cluster", none(3)),
        ("an adoption", beside_volumes().with(|world| world.desired.adopt = true)),
        ("a long restore", forming().change(1, blocked(Blocker::Restoring))),
        ("a scale-out", cluster(3, 5).learner(4, true)),
        ("a rolling update", edited(cluster(3, 3), PASSES)),
        ("a Secret that has arrived", reviewed_after(5, without_secret(&[0]), PASSES)),
        ("paused", invalid().with(|world| world.desired.paused = true)),
        ("asleep", invalid().with(|world| world.desired.asleep = true)),
    ] {
        assert_eq!(stalls(&world), None, "{case}");
    }
}

#[test]
fn a_revert_or_any_other_edit_clears_the_condition() {
    let rejected = edited(cluster(3, 3), EDIT_FAILS);
    let (_, stalled) = stalls(&rejected).unwrap();
    let reverted = reviewed(rejected.with(|world| world.desired.options.snapshot_count = None), PASSES);
    assert_eq!(status_after(1, &reverted, 2, Some(&stalled)).get(Stalled), None);

    let slow = with_problem(ProblemKind::NotApplied);
    let (seconds, stalled) = stalls(&slow).unwrap();
    assert!(status_after(seconds + 1, &slow, 1, Some(&stalled)).holds(Stalled));

    let edited = status_after(seconds + 1, &slow, 2, Some(&stalled));
    assert!(!edited.holds(Stalled));
    assert!(!status_after(seconds + 600, &slow, 2, Some(&edited)).holds(Stalled));
    assert!(status_after(seconds + 601, &slow, 2, Some(&edited)).holds(Stalled));
}

fn failed_after(seconds: i64, kind: ProblemKind, generation: i64, previous: &ClusterStatus) -> ClusterStatus {
    let failure = SpecProblem { kind, message: format!("{kind:?} error") };
    after_failed_pass(Some(previous), &failure, Some(generation), ago(-seconds))
}

#[test]
fn the_class_of_a_failed_pass_decides_when_the_cluster_stalls() {
    let ready = status_after(0, &cluster(3, 3), 1, None);

    for (kind, expected) in
        [(ProblemKind::Invalid, 0), (ProblemKind::Denied, 60), (ProblemKind::NotApplied, 600)]
    {
        let mut status = ready.clone();
        for seconds in (0..=expected).step_by(30) {
            status = failed_after(seconds, kind, 2, &status);

            assert_eq!(status.holds(Stalled), seconds == expected, "{kind:?} after {seconds} s");
            assert_eq!(status.observed_generation, Some(2));
            assert!(!status.holds(SpecApplied));
            assert!(status.get(Ready).unwrap().message.contains(&format!("{kind:?} error")));
        }

        let corrected = failed_after(expected + 1, ProblemKind::NotApplied, 3, &status);
        assert!(!corrected.holds(Stalled));
    }
}

#[test]
fn a_transient_failure_restarts_no_grace_period() {
    let denied = with_problem(ProblemKind::Denied);
    let waiting = status_after(0, &denied, 1, None);

    let interrupted = failed_after(30, ProblemKind::NotApplied, 1, &waiting);
    assert!(interrupted.get(SpecApplied).is_some_and(Condition::is_false));

    let stalled = status_after(60, &denied, 1, Some(&interrupted));
    assert!(stalled.holds(Stalled));
    assert_eq!(failed_after(61, ProblemKind::NotApplied, 1, &stalled).get(Stalled), stalled.get(Stalled));
}

#[test]
fn a_refused_pod_stalls_a_running_cluster_as_soon_as_a_new_one() {
    for (refusal, seconds) in [(ProblemKind::Invalid, 0), (ProblemKind::Denied, 60)] {
        let world = without_secret(&[0]).with(|world| world.pod_refusal = Some(refusal));
        assert_eq!(stalls(&world).unwrap().0, seconds, "{refusal:?}");
    }

    let accepted_since = cluster(3, 3).with(|world| world.pod_refusal = Some(ProblemKind::Invalid));
    assert!(stalls(&accepted_since).is_none());
}

#[test]
fn only_a_cluster_that_is_known_to_have_no_data_is_empty() {
    let adopting = forming().change(1, |member| member.admission = Some(crate::Admission::over_data()));
    for (world, expected) in [
        (none(3), true),
        (forming(), true),
        (beside_volumes(), false),
        (adopting, false),
        (cluster(3, 3), false),
    ] {
        assert_eq!(world.status().empty, expected, "{:?}", world.status());
    }

    let failure = SpecProblem::not_applied("timed out".into());
    assert!(!after_failed_pass(Some(&forming().status()), &failure, None, ago(0)).empty);
}
