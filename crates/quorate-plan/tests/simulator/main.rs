//! A deterministic simulation of the planner over time. Each seed drives models of etcd and of a platform
//! through faults and spec edits, and the invariants are checked after every step. `docs/development/simulator.md`
//! explains how to run it and how to read a failure.
//!
//! The models make these simplifications:
//!
//! * All members share one applied member list, whereas real members apply changes individually. A cluster
//!   version is agreed on instantly.
//! * Effects are atomic, except for lost responses. `tests/local/crashes/every_step.rs` covers the real effects.
//! * HashKV is modeled only by its result: a comparison reports a divergence, or is inconclusive if a voter
//!   does not respond.
//! * `restore.rs` adds restores and recoveries, without modeling the data itself.
//! * Only `waits.rs`, `moves.rs`, `sweep.rs` and `outages.rs` have machines, and only `sweep.rs` has failing disks. A
//!   trial finds those faults, and in half of the seeds also bad options. It never finds a bad Pod template.
//! * Only `outages.rs` has node pools, adoptions and a spec that leaves TLS unset. A node pool is a property of a Pod
//!   template, and every volume can follow its Pod to another pool.
//! * Rolled-back data directories, alarms, external certificates, authentication and leadership
//!   transfer on SIGTERM are not modeled. etcd versions differ only as described in `versions.rs`.
//! * As in the planner, a raft snapshot under 3.6 counts even if a 3.5 member restarted after it. 3.7 then
//!   crashes on one member, and an administrator reverts the spec.
//! * A CA lasts seconds here and years in production. A CA that expires while its rotation is blocked counts
//!   as an injected fault.
//! * Clocks do not jump, and only one operator runs at a time.
#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    clippy::indexing_slicing,
    reason = "tests report failures by panicking"
)]
#![allow(unreachable_pub, reason = "a binary exports nothing")]

mod adoption;
mod availability;
mod certificates;
mod comparisons;
mod configuration;
mod coverage;
mod effects;
mod environment;
mod etcd;
mod expiry;
mod explanations;
mod faults;
mod in_place;
mod invariants;
mod lasting;
mod log;
mod machines;
mod messages;
mod minors;
mod model;
mod moves;
mod mutations;
mod operator;
mod outages;
mod pods;
mod refusals;
mod restore;
mod rng;
mod run;
mod security;
mod snapshots;
mod status_checks;
mod sweep;
mod trust;
mod versions;
mod waits;

use std::{
    env,
    hash::{BuildHasher, RandomState},
    ops::Range,
    sync::{
        Mutex,
        atomic::{AtomicU64, Ordering},
    },
    thread,
    time::Instant,
};

use coverage::Coverage;
use mutations::{Mutation, TABLE};

/// The number of seeds in a short run. The gate runs 1,500, and every modeled event occurs
/// within the first 1,000.
const SEEDS: u64 = 200;
/// The number of seeds within which a mutation must be caught.
const MUTANT_SEEDS: u64 = 3_000;

fn number(variable: &str) -> Option<u64> {
    env::var(variable)
        .ok()
        .map(|text| text.parse().unwrap_or_else(|_| panic!("{variable}={text} is not a number")))
}

/// Returns the first of a range of seeds that no earlier run is likely to have used.
fn new_seed() -> u64 {
    RandomState::new().hash_one(0_u8) % 1_000_000_000
}

/// Runs the seeds on all cores, and stops soon after the first failure.
fn all(seeds: Range<u64>, mutation: Option<(Mutation, &str)>) -> Result<Coverage, Box<run::Failure>> {
    let next = AtomicU64::new(seeds.start);
    let found = Mutex::new((Coverage::default(), None));
    let worker = || {
        let mut cover = Coverage::default();
        let mut failure = None;
        loop {
            let seed = next.fetch_add(1, Ordering::Relaxed);
            if seed >= seeds.end {
                break;
            }
            match run::seed(seed, mutation, false) {
                Ok(one) => cover.merge(&one),
                Err(one) => {
                    next.store(seeds.end, Ordering::Relaxed);
                    failure = Some(one);
                    break;
                }
            }
        }
        let mut found = found.lock().unwrap();
        found.0.merge(&cover);
        if failure.is_some() {
            found.1 = failure;
        }
    };
    thread::scope(|scope| {
        for _ in 0..thread::available_parallelism().map_or(1, usize::from) {
            scope.spawn(worker);
        }
    });
    let (cover, failure) = found.into_inner().unwrap();
    failure.map_or(Ok(cover), Err)
}

#[test]
fn the_invariants_hold_for_every_seed() {
    if let Some(seed) = number("QUORATE_SIM_SEED") {
        if let Err(failure) = run::seed(seed, None, true) {
            panic!("{}", failure.report());
        }
        return;
    }
    let seeds = number("QUORATE_SIM_SEEDS").unwrap_or(SEEDS);
    let start = Instant::now();
    let cover = all(0..seeds, None).unwrap_or_else(|failure| panic!("{}", failure.report()));
    let seconds = start.elapsed().as_secs_f64();
    let rate = seeds as f64 / seconds;
    let (steps, passes, longest) = (cover.steps, cover.passes, cover.longest / 1000);
    println!(
        "simulator: {seeds} seeds, {passes} passes, {steps} steps in {seconds:.1} s ({rate:.0} seeds/s); at \
         rest {longest} s after the last fault at the latest"
    );
    println!("simulator: {cover}");
    let missing = cover.missing();
    assert!(seeds < 1000 || missing.is_empty(), "never happened: {missing:?}");
}

mod long {
    mod simulation {
        #[test]
        fn every_mutation_is_caught() {
            crate::catch_every_mutation();
        }

        #[test]
        fn the_invariants_hold_for_new_seeds() {
            let first = crate::new_seed();
            let count = crate::number("QUORATE_SIM_SEEDS").unwrap_or(crate::SEEDS);

            if let Err(failure) = crate::all(first..first + count, None) {
                panic!("{}", failure.report());
            }
        }

        #[test]
        fn no_operation_makes_a_lasting_fault_worse() {
            crate::sweep::run_all();
        }
    }
}

/// Every broken rule must violate an invariant, or the simulator proves nothing about that rule. Most
/// mutations show in only a few seeds, so the seed that last caught each is tried first.
fn catch_every_mutation() {
    if number("QUORATE_SIM_SEED").is_some() {
        return;
    }
    let mut wrong = Vec::new();
    let only = env::var("QUORATE_SIM_MUTATION").ok();
    let chosen = |name: &Mutation| only.as_ref().is_none_or(|only| *only == format!("{name:?}"));
    for (mutation, invariant, known) in TABLE.iter().filter(|row| chosen(&row.0)) {
        let broken = Some((*mutation, *invariant));
        let description = format!("simulator: {mutation:?} -> \"{invariant}\" at seed");
        if run::seed(*known, broken, false).is_err() {
            println!("{description} {known}");
            continue;
        }
        match all(0..MUTANT_SEEDS, broken) {
            Ok(_) => wrong.push(format!("{mutation:?} never breaks \"{invariant}\"")),
            Err(failure) => {
                println!("{description} {} instead of {known}: update mutations.rs", failure.seed)
            }
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}
