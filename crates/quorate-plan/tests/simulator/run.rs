//! Runs one seed: a period with faults, and then a period without faults until the cluster settles.

use std::panic::{AssertUnwindSafe, catch_unwind};

use quorate_plan::Decision;

use crate::{
    coverage::Coverage,
    explanations::explanation,
    invariants::{self, Violation},
    minors,
    model::Model,
    mutations::Mutation,
    outages, waits,
};

/// The time after the last fault within which the cluster must settle, in ms.
const SETTLE_TIMEOUT: i64 = 900_000;
/// How long the cluster must stay settled, in ms.
const STABLE_PERIOD: i64 = 10_000;

pub struct Failure {
    pub seed: u64,
    pub violation: Violation,
    pub trace: String,
}

impl Failure {
    pub fn report(&self) -> String {
        let Self { seed, violation: Violation { invariant, detail }, trace } = self;
        let meaning = explanation(invariant).unwrap_or("see where it is checked");
        format!(
            "{trace}\nseed {seed} breaks \"{invariant}\": {detail}\nit means: {meaning}\n\
             replay: QUORATE_SIM_SEED={seed} cargo test -p quorate-plan --test simulator -- --nocapture"
        )
    }
}

/// Runs a seed. If an untraced run fails, it is repeated with tracing.
///
/// For a mutation, only the given invariant counts. Other violations are ignored, and the run is not
/// repeated.
pub fn seed(seed: u64, mutation: Option<(Mutation, &str)>, traced: bool) -> Result<Coverage, Box<Failure>> {
    let mut model = Model::new(seed, traced);
    let desired = mutation.map(|item| item.1);
    let mutation = mutation.map(|item| item.0);
    if let Some(mutation) = mutation {
        model.guard = mutation.keeps_guard();
        model.renews = mutation.keeps_renewal();
    }
    let outcome = catch_unwind(AssertUnwindSafe(|| live(&mut model, mutation)))
        .unwrap_or_else(|_| Err(Violation::new("no panic", "deciding or describing panicked")));
    let failed = |violation: &Violation| desired.is_none_or(|desired| desired == violation.invariant);
    match outcome {
        Err(violation) if !failed(&violation) => Ok(model.coverage),
        Ok(()) => {
            if let Some(trace) = &model.trace {
                println!("{trace}");
            }
            Ok(model.coverage)
        }
        Err(violation) if !traced && mutation.is_none() => match self::seed(seed, None, true) {
            Ok(_) => {
                Err(Box::new(Failure { seed, violation, trace: "the replay was not deterministic".into() }))
            }
            failure => failure,
        },
        Err(violation) => Err(Box::new(Failure { seed, violation, trace: model.trace.unwrap_or_default() })),
    }
}

fn live(model: &mut Model, mutation: Option<Mutation>) -> Result<(), Violation> {
    if mutation.is_some_and(Mutation::needs_machines) {
        return waits::with_lost_machines(model, mutation);
    }
    if mutation.is_some_and(Mutation::needs_lasting_changes) {
        return outages::with_lasting_changes(model, mutation);
    }
    with_faults(model, mutation, Model::fault)?;
    model.clear_faults();
    settle_down(model, mutation)
}

/// Runs the operator while `fault` is injected at random.
pub fn with_faults(
    model: &mut Model,
    mutation: Option<Mutation>,
    fault: fn(&mut Model),
) -> Result<(), Violation> {
    model.inject = fault;
    let size = model.desired.size;
    model.trace_event(|| format!("size {size}"));
    let turns = model.rng.between(50, 200);
    // The fault rate varies between seeds, so that long operations also get to finish.
    let faults = [20, 80, 200][model.rng.below(3)];
    for _ in 0..turns {
        let pause = model.rng.between(50, 1500);
        model.pass_time(pause)?;
        model.heal();
        if model.rng.per_mille(faults) {
            fault(model);
        }
        if model.now >= model.down_until {
            model.pass(mutation)?;
        }
        invariants::state(model)?;
    }
    Ok(())
}

fn settle_down(model: &mut Model, mutation: Option<Mutation>) -> Result<(), Violation> {
    let start = model.now;
    let mut resting: Option<i64> = None;
    let mut last = None;
    // A mutation that never settles needs less time to detect.
    let timeout = if mutation.is_some() {
        SETTLE_TIMEOUT / 5
    } else {
        SETTLE_TIMEOUT
    };
    while model.now - start < timeout {
        let pause = model.rng.between(300, 1100);
        model.pass_time(pause)?;
        model.revert_spec();
        model.fix_pods();
        let decision = model.pass(mutation)?;
        model.end_long_backoff(&decision);

        let is_idle = match &decision {
            Decision::Settled => true,
            Decision::Wait { reason, .. } => {
                invariants::majority_lost(model)
                    && invariants::intact_run(model)
                    && (reason.contains("voters is lost") || reason.starts_with("no member exists"))
            }
            Decision::Act { .. } => false,
        };
        // etcd raises a storage version by itself, after a random delay.
        let is_converting = decision == Decision::Settled
            && model.members.iter().any(|member| member.form.storage < member.form.cluster);

        if !is_idle {
            resting = None;
        } else if model.now - *resting.get_or_insert(model.now) >= STABLE_PERIOD && !is_converting {
            model.coverage.longest = model.now - start;
            if decision != Decision::Settled {
                model.coverage.hit("end: majority of data lost");
                return Ok(());
            }
            model.coverage.hit("end: converged");
            minors::check_settled(model)?;
            return invariants::converged(model)
                .map_err(|detail| Violation::new("settles only when all is as wanted", detail));
        }
        last = Some(decision);
    }
    Err(Violation::new("converges when faults stop", format!("{last:?}")))
}
