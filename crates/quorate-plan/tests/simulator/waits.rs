//! Checks that every wait either ends by itself or names what ends it. Nothing is repaired here unless the reason
//! of the wait asks for it.

use quorate_plan::{Decision, Sides, quorum};
use quorate_test_tag::tag;

use crate::{
    invariants::{self, Violation, require},
    model::{Model, at, good_options, random_size},
    mutations::Mutation,
    run,
    seeds::{self, assert_covered, run_seeds},
};

pub const WAITS_TERMINATE: &str = "every wait ends or names its end";
/// How long a wait lasts before the administrator reads its reason, in ms. Every temporary fault is shorter.
const ADMIN_DELAY: i64 = 120_000;
/// How many times the administrator acts before the advice counts as useless.
const ROUNDS: usize = 25;

/// Runs the operator until the cluster has been settled for 10 s, or until it has only waited for [`ADMIN_DELAY`].
/// Returns the reason of that wait.
pub fn stall(model: &mut Model, mutation: Option<Mutation>) -> Result<Option<String>, Violation> {
    let (start, mut acted, mut unsettled) = (model.now, model.now, model.now);
    while model.now - start < 10 * ADMIN_DELAY {
        let pause = model.rng.between(1000, 3000);
        model.pass_time(pause)?;
        model.heal();
        let decision = model.pass(mutation)?;
        let returns = model
            .machines
            .all
            .iter()
            .any(|machine| machine.silence.is_some_and(|item| item.until.is_some()));
        match &decision {
            Decision::Settled if !returns && model.now - unsettled >= 10_000 => return Ok(None),
            Decision::Settled => continue,
            Decision::Wait { reason, .. } if model.now - acted >= ADMIN_DELAY => {
                return Ok(Some(reason.clone()));
            }
            Decision::Wait { .. } => {}
            Decision::Act { .. } => acted = model.now,
        }
        unsettled = model.now;
    }
    // The operator keeps trying, for example to start a member whose port is taken.
    Ok(None)
}

/// Injects the ordinary faults and leaves them in place. A wait must then name a command, the spec, or an
/// obstacle outside Quorate that keeps a member from starting.
fn with_lasting_faults(model: &mut Model) -> Result<(), Violation> {
    // Short-lived certificates would expire during every long wait.
    model.policy.ca_lifetime *= 1000;
    model.policy.certificate_lifetime *= 1000;
    run::with_faults(model, None, Model::fault)?;
    model.faulty = false;
    let Some(reason) = stall(model, None)? else {
        return Ok(());
    };
    model.coverage.hit("end: a wait names its end");
    require(
        ["`", "spec", "cannot start: ", "a Secret is missing"]
            .iter()
            .any(|end| reason.contains(end)),
        WAITS_TERMINATE,
        || reason.clone(),
    )
}

/// Loses machines and zones, and then follows the commands that the waits name until the cluster is whole.
pub fn with_lost_machines(model: &mut Model, mutation: Option<Mutation>) -> Result<(), Violation> {
    (model.supervised, model.full, model.may_lose_majority) = (true, false, false);
    (model.desired.tls, model.desired.replaces_misplaced) = (Sides::default(), true);
    model.machines.nodes = model.rng.per_mille(500);
    let count = if model.machines.nodes {
        6
    } else {
        model.desired.size.get() + model.rng.below(3)
    };
    (0..count).for_each(|_| model.machines.add());
    run::with_faults(model, mutation, fault)?;
    model.faulty = false;
    for _ in 0..ROUNDS {
        let Some(reason) = stall(model, mutation)? else {
            model.coverage.hit("end: converged");
            return invariants::converged(model).map_err(|detail| Violation::new(WAITS_TERMINATE, detail));
        };
        if !follow(model, &reason)? {
            return Ok(());
        }
    }
    Err(Violation::new(WAITS_TERMINATE, "the named commands do not help"))
}

fn fault(model: &mut Model) {
    if model.formed.is_none() {
        return;
    }
    let (index, now) = (model.rng.below(model.members.len()), model.now);
    match model.rng.below(12) {
        0..3 => model.silence_machines(),
        3 => model.cut_off(),
        4..6 => model.desired.size = random_size(&mut model.rng),
        6 => model.desired.options = good_options(model.rng.below(2) as i64),
        7 => model.members[index].restart_requested = Some(now),
        8..11 => model.members[index].replace_requested = true,
        _ => model.desired.rotate = Some(at(now)),
    }
}

/// Runs the first command in `reason`. Returns `false` if that is a recovery or a restore, which `restore.rs` simulates.
fn follow(model: &mut Model, reason: &str) -> Result<bool, Violation> {
    let command = reason.split('`').nth(1).unwrap_or_default();
    model.trace_event(|| format!("administrator: {command}"));
    match command.split(' ').collect::<Vec<_>>().as_slice() {
        ["kubectl", "taint", "node", names @ .., _] | ["quorate", "host", "forget", names @ ..] => {
            model.coverage.hit("administrator: machine given up");
            for machine in model.machines.all.iter_mut().filter(|machine| names.contains(&&*machine.name)) {
                require(machine.silence.is_some(), WAITS_TERMINATE, || {
                    format!("{} is not lost: {reason}", machine.name)
                })?;
                machine.declared_lost = true;
            }
            if model.machines.nodes {
                model.machines.add();
            }
        }
        ["quorate", "host", "add", ..] => model.machines.add(),
        ["quorate", "replace", name] => {
            model
                .members
                .iter_mut()
                .for_each(|member| member.replace_requested |= member.name.0 == *name);
        }
        ["quorate", "recover" | "restore"] => {
            let etcd = model.etcd.as_ref().unwrap();
            let left = model
                .members
                .iter()
                .filter(|member| etcd.voter(member.uid) && !model.machines.is_off(member));
            require(left.count() < quorum(etcd.voters()), WAITS_TERMINATE, || {
                format!("a quorum is left: {reason}")
            })?;
            model.coverage.hit("end: recovery is named");
            return Ok(false);
        }
        _ => return Err(Violation::new(WAITS_TERMINATE, reason)),
    }
    Ok(true)
}

#[tag(seeded)]
#[test]
fn a_wait_for_a_permanent_fault_names_its_remedy() {
    assert_covered(
        &run_seeds("a_wait_for", seeds::with_regressions(100), with_lasting_faults),
        &["end: a wait names its end"],
    );
}

#[tag(seeded)]
#[test]
fn the_suggested_commands_recover_from_lost_machines() {
    let cover = run_seeds("the_suggested_commands", seeds::with_regressions(100), |model| {
        with_lost_machines(model, None)
    });
    let events = [
        "fault: machine unreachable",
        "fault: zone unreachable",
        "fault: machine lost before the first start",
        "fault: operator cut off from members",
        "administrator: machine given up",
        "end: converged",
        "end: recovery is named",
    ];
    assert_covered(&cover, &events);
}
