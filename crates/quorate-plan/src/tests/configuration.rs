//! A cluster remembers the configuration that works, and a bad edit reaches at most one member.

use super::builder::*;
use crate::{
    Blocker, Change, Drift, DriftCause, Member, MemberConfig, PodSettings, Process, Review, Step, Successor,
    Transport, Trial, TrialError, Trials, World, configuration, review,
};

pub(super) const EDITED: Option<i64> = Some(7);

pub(super) type Outcome = fn(&MemberConfig) -> Result<(), TrialError>;
pub(super) const PASSES: Outcome = |_| Ok(());
const TIMES_OUT: Outcome = |_| Err(TrialError::Unknown("timed out".into()));
const MEMBER_FAILS: Outcome = |_| Err(TrialError::Rejected("the disk is full".into()));
pub(super) const EDIT_FAILS: Outcome = |config| match config.options.snapshot_count {
    EDITED => Err(TrialError::Rejected("a wrong flag".into())),
    _ => Ok(()),
};

/// Reviews the world `seconds` from now, as the reconciler does.
pub(super) fn reviewed_after(seconds: i64, mut world: World, outcome: Outcome) -> World {
    world.trials = Trials::default();
    loop {
        match review(&world, ago(-seconds)) {
            Review::Done => return world,
            Review::Record(record) => world.configurations = record,
            Review::Try(step) => {
                let Step::Try { name, change } = step else {
                    panic!("{step:?}")
                };
                let (Change::Restart(config) | Change::Replace(config)) = &*change;
                world
                    .trials
                    .finished
                    .push(Trial { member: name, result: outcome(config), change: *change });
            }
        }
    }
}

pub(super) fn reviewed(world: World, outcome: Outcome) -> World {
    reviewed_after(0, world, outcome)
}

pub(super) fn edited(world: World, outcome: Outcome) -> World {
    reviewed(world.with(|world| world.desired.options.snapshot_count = EDITED), outcome)
}

pub(super) fn with_edit(member: &mut Member) {
    member.options.snapshot_count = EDITED;
}

pub(super) fn all_crashing(world: World) -> World {
    (1..=3).fold(world.no_quorum(), |world, serial| world.exited(serial, 9, 100, ""))
}

pub(super) fn restoring(world: World) -> World {
    world.with(|world| {
        world.on_kubernetes("demo.svc");
        world.desired.restores = true;
        world.successor = Some(Successor::default());
    })
}

#[test]
fn the_known_good_configuration_changes_when_the_last_member_serves() {
    let known_good = |world| {
        reviewed(world, PASSES)
            .configurations
            .known_good
            .unwrap()
            .options
            .snapshot_count
    };
    let halfway = || edited(cluster(3, 3).change(1, with_edit).change(2, with_edit), PASSES);

    assert_eq!(known_good(halfway()), None);
    assert_eq!(known_good(halfway().change(3, with_edit).drained(3).dead(3)), None);
    assert_eq!(known_good(halfway().change(3, with_edit)), EDITED);
}

#[test]
fn a_new_member_gets_only_an_edit_that_has_passed_its_trial() {
    let moving = || cluster(3, 3).change(2, |member| member.replace_requested = true);
    for world in [cluster(2, 3), cluster(3, 5), moving()] {
        for (outcome, expected) in
            [(PASSES, EDITED), (EDIT_FAILS, None), (TIMES_OUT, None), (MEMBER_FAILS, None)]
        {
            assert_eq!(edited(world.clone(), outcome).template().options.snapshot_count, expected);
        }
    }
}

#[test]
fn a_stopped_member_gets_no_rejected_edit() {
    let rejected = || edited(cluster(3, 3), EDIT_FAILS);
    let unstarted = |outcome| {
        edited(cluster(2, 3).learner(3, true), outcome).emptied(3).change(3, |member| {
            member.process = Process::NotStarted;
            member.report = None;
            member.data.started = false;
        })
    };
    let disks_are_full = reviewed_after(3600, all_crashing(rejected()), MEMBER_FAILS);

    check([
        ("a crash loop", rejected().exited(2, 3, 100, ""), "Start 2"),
        ("all members crash", disks_are_full, "Start 1, Start 2, Start 3"),
        ("a voter has a trial of its own", edited(cluster(3, 3), PASSES).dead(2), "Try 2"),
        ("a learner", unstarted(EDIT_FAILS), "Start 3"),
        ("the trial has no result", unstarted(TIMES_OUT), "Start 3"),
        ("the trial has passed", unstarted(PASSES), "Renew 3"),
        (
            "the trial has failed for another reason",
            edited(cluster(3, 3), MEMBER_FAILS).exited(2, 3, 100, ""),
            "Renew 2",
        ),
    ]);
}

#[test]
fn a_member_that_fails_with_an_edit_returns() {
    let failed = || {
        edited(cluster(3, 3), PASSES)
            .change(2, with_edit)
            .drained(2)
            .exited(2, 2, 100, "no such file")
    };

    for world in [failed(), failed().no_quorum()].map(|world| reviewed(world, PASSES)) {
        assert_eq!(world.decision_summary(), "Renew 2");
        assert_eq!(world.template().options.snapshot_count, None);

        let returned =
            World { configurations: world.configurations, desired: world.desired, ..cluster(3, 3) };
        let message = returned.condition("SpecApplied").message;
        assert!(message.contains("snapshotCount") && message.contains("no such file"), "{message}");
        assert_eq!(returned.decide().steps(), []);
        assert_eq!(returned.status().updated_members, 0);
    }
}

#[test]
fn a_return_never_opens_a_vulnerable_version_to_clients_without_a_certificate() {
    let mut world = reviewed(cluster(3, 3), PASSES);
    world.configurations.known_good.as_mut().unwrap().version = "3.6.5".parse().unwrap();
    world.desired.server_only = true;
    world.members.iter_mut().for_each(|member| member.server_only = true);

    let template = reviewed(world.drained(2).exited(2, 2, 100, ""), PASSES).template();

    assert_eq!(template.version.to_string(), "3.6.5");
    assert!(!template.options.is_server_only());
}

#[test]
fn a_rejection_is_retried_with_a_backoff() {
    let mut world = edited(cluster(3, 3), EDIT_FAILS);
    let mut trials = Vec::new();
    for second in 0..1000 {
        world = reviewed_after(second, world, EDIT_FAILS);
        if !world.trials.finished.is_empty() {
            trials.push(second);
        }
    }

    assert_eq!(trials, [5, 15, 35, 75, 155, 315, 615, 915]);
    assert!(!configuration::is_rejected(&reviewed_after(1215, world, PASSES)));
}

#[test]
fn a_skipped_trial_holds_up_no_edit_and_lifts_no_rejection() {
    const IS_SKIPPED: Outcome = |_| Err(TrialError::Skipped);
    assert_eq!(edited(cluster(3, 5), IS_SKIPPED).template().options.snapshot_count, EDITED);

    let only_parses: Outcome = |config| EDIT_FAILS(config).and(Err(TrialError::Skipped));
    assert!(configuration::is_rejected(&edited(cluster(3, 3), only_parses)));

    let retried = reviewed_after(3600, edited(cluster(3, 3), EDIT_FAILS), IS_SKIPPED);
    assert!(configuration::is_rejected(&retried));
    assert_eq!(retried.decide().steps(), []);
}

#[test]
fn a_rejection_names_the_time_of_its_retry() {
    let message = edited(cluster(3, 3), EDIT_FAILS).condition("SpecApplied").message;

    assert!(message.contains(&format!("is retried at {}", ago(-5))), "{message}");
}

#[test]
fn a_retry_that_may_fail_a_member_waits_for_a_repair() {
    let failed = edited(cluster(3, 3), PASSES)
        .change(2, with_edit)
        .drained(2)
        .exited(2, 2, 100, "");
    let World { configurations, desired, .. } = reviewed(failed, PASSES);
    let is_retried = |world| {
        let world = World { configurations: configurations.clone(), desired: desired.clone(), ..world };
        !configuration::is_rejected(&reviewed_after(30, world, PASSES))
    };

    assert!(is_retried(cluster(3, 3)));
    assert!(!is_retried(cluster(3, 3).dead(3).emptied(3)));
    assert!(!is_retried(cluster(3, 3).exited(3, 2, 100, "")));
    assert!(!is_retried(cluster(2, 3)));
    assert!(!is_retried(cluster(2, 3).learner(3, true)));
}

#[test]
fn restored_data_gets_the_known_good_configuration_before_a_rejected_edit_even_if_no_member_is_left() {
    let choices = |world: &World| {
        Vec::from_iter(
            configuration::for_restore(world, Transport::default())
                .iter()
                .map(|config| config.options.snapshot_count),
        )
    };
    let emptied = edited(cluster(3, 3), EDIT_FAILS)
        .no_quorum()
        .with(|world| world.members.clear());
    let emptied = reviewed_after(3600, emptied, PASSES);

    assert_eq!(choices(&edited(cluster(3, 3), PASSES)), [EDITED, None]);
    assert_eq!(choices(&emptied), [None, EDITED]);
    assert_eq!(restoring(emptied).template().options.snapshot_count, None);
}

#[test]
fn a_restored_member_that_fails_with_an_edit_is_created_again() {
    let failing = cluster(4, 3).change(4, with_edit).exited(4, 2, 1, "").members.pop();
    let world = restoring(edited(cluster(3, 3), PASSES))
        .with(|world| world.successor.as_mut().unwrap().member = failing);
    let world = reviewed(world, PASSES);

    assert_eq!(world.decision_summary(), "Discard 4");
    assert_eq!(restoring(world).template().options.snapshot_count, None);
}

#[test]
fn only_a_requested_move_retries_a_pod_that_found_no_node_beside_its_volume() {
    let pod = Some(PodSettings { template: Some("another node pool".into()), ..PodSettings::default() });
    let mut before = cluster(3, 3);
    before.desired.pod = pod.clone();
    for member in &mut before.members {
        member.drift = Some(Drift::new(DriftCause::Pod("old".into()), "podTemplate"));
    }

    let pending = reviewed(before.clone(), PASSES).dead(2).drained(2).change(2, |member| {
        member.pod = pod.clone();
        member.drift = None;
        member.supervised = true;
        member.blocker = Some(Blocker::Unschedulable);
        member.process = Process::Blocked { reason: "no node fits".into(), at: ago(601) };
    });
    let pending = reviewed(pending, PASSES);
    let returned = World { configurations: pending.configurations.clone(), ..before };
    let next_pod = |world: World| match world.decide().steps() {
        [Step::Recreate { config, .. } | Step::Reserve { config, .. }] => config.pod().cloned(),
        other => panic!("{other:?}"),
    };

    assert_eq!(next_pod(pending), None);
    assert_eq!(next_pod(returned.clone().with(|world| world.desired.size = none(5).desired.size)), None);
    assert_eq!(next_pod(returned.change(2, |member| member.replace_requested = true)), pod);
}
