//! A migration in which the operator crashes after every step, and members are killed.

use std::sync::Arc;

use quorate_plan::{Decision, Step, join::JoinPhase, version::Minor};
use quorate_test::{
    SECONDS,
    etcd::{Cluster, Etcd, binary},
    in_process::{AfterStep, drive, fast_policy, runtime},
    load::Load,
    old::at,
    tag,
    up::Up,
};
use rustix::process::Signal;

use super::{RATE, urls};

/// Crashes the reconciler after every step, and also kills a member after each membership change.
fn with_kills(of_old: bool, abandoned: bool) {
    let mut old = Cluster::start(&binary(Minor::V3_7), 3, &[]);
    let (mut up, all) = (Up::prepare(&old.binary, 3), Arc::new(std::sync::Mutex::new(urls(&old))));
    let spec = format!("bootstrap: {{join: {{endpoints: {:?}}}}}", urls(&old));
    up.apply(&format!("paused: true, {spec}"), "");
    up.run();
    up.wait("the migration has started", SECONDS(30), at("Joining"));
    if abandoned {
        up.apply(&spec, "");
        up.wait("source members and new members are serving", SECONDS(90), at("BothServe"));
        up.apply(&format!("paused: true, {spec}"), "");
        up.wait("the pause", SECONDS(30), |status| status.is("Paused"));
    }
    up.succeed(&["join", if abandoned { "abandon" } else { "finish" }]);
    up.kill();
    up.apply(&spec, "");
    let known = Arc::clone(&all);
    let load = Load::at(Arc::new(move || known.lock().unwrap().clone()), RATE);
    let (mut steps, mut retired) = (Vec::new(), Vec::new());
    let world = runtime().block_on(drive(
        &up,
        fast_policy(),
        SECONDS(240),
        |world, step, result| {
            if result.is_err() {
                return AfterStep::Continue;
            }
            retired.extend(matches!(step, Step::Retire { .. }).then(|| step.member().to_owned()));
            let new = world
                .members
                .iter()
                .filter(|member| member.report.is_some())
                .max_by_key(|member| member.created);
            all.lock()
                .unwrap()
                .extend(new.filter(|_| step.kind() == "Promote").map(|member| member.client_url.clone()));
            // Killing a member after a step that restarts members would loop forever.
            if ["Reserve", "AddLearner", "Admit", "Promote", "RecordJoin", "Retire", "Remove", "MoveLeader"]
                .contains(&step.kind())
            {
                if of_old {
                    old.members
                        .iter_mut()
                        .filter(|member| !retired.contains(&member.name))
                        .take(1)
                        .for_each(Etcd::restart);
                } else {
                    new.into_iter().for_each(|item| up.signal_member(&item.name.0, Signal::KILL));
                }
            }
            let again = steps.last() == Some(&step.kind());
            steps.push(step.kind());
            if again && *step == Step::ReleaseClaim {
                AfterStep::Continue
            } else {
                AfterStep::Crash
            }
        },
        |world, decision| (abandoned || *decision == Decision::Settled) && world.record.open_join().is_none(),
    ));
    let end = if abandoned {
        (JoinPhase::Abandoned, 0)
    } else {
        (JoinPhase::Finished, 3)
    };
    assert_eq!((world.record.join().unwrap().phase, world.members.len()), end, "{steps:?}");
    let outcome = load.finish();
    assert!(outcome.lost == 0 && outcome.acknowledged() > if abandoned { 10 } else { 100 }, "{outcome}");
}

#[tag(soak)]
#[test]
fn the_operator_and_a_source_member_are_killed_at_each_step() {
    with_kills(true, false);
}

#[tag(soak)]
#[test]
fn the_operator_and_a_new_member_are_killed_at_each_step() {
    with_kills(false, false);
}

#[tag(soak)]
#[test]
fn the_operator_and_a_source_member_are_killed_at_each_step_of_abandoning() {
    with_kills(true, true);
}
