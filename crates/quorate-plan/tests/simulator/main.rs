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
//! * Only `access.rs` has authentication, users and watches.
//! * Rolled-back data directories, alarms, external certificates and leadership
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

mod access;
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
mod seeds;
mod snapshots;
mod status_checks;
mod sweep;
mod trust;
mod versions;
mod waits;

use std::{
    env,
    sync::{
        Mutex,
        atomic::{AtomicUsize, Ordering},
    },
    thread,
};

use coverage::Coverage;
use mutations::{Mutation, TABLE};
use quorate_test_tag::tag;

/// The number of seeds within which a mutation must be caught.
const MUTANT_SEEDS: u64 = 3_000;

/// Runs the seeds on all cores, and stops soon after the first failure.
fn all(seeds: &[u64], mutation: Option<(Mutation, &str)>) -> Result<Coverage, Box<run::Failure>> {
    let next = AtomicUsize::new(0);
    let found = Mutex::new((Coverage::default(), None));
    let worker = || {
        let mut cover = Coverage::default();
        let mut failure = None;
        while let Some(&seed) = seeds.get(next.fetch_add(1, Ordering::Relaxed)) {
            match run::seed(seed, mutation, false) {
                Ok(one) => cover.merge(&one),
                Err(one) => {
                    next.store(seeds.len(), Ordering::Relaxed);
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

fn fail(failure: &run::Failure) -> ! {
    panic!("{} the_invariants_hold_in_every", failure.report())
}

fn assert_invariants_hold(seeds: impl Iterator<Item = u64>) -> Coverage {
    if let Some(seed) = seeds::replayed() {
        return run::seed(seed, None, true).unwrap_or_else(|failure| fail(&failure));
    }

    let cover = all(&Vec::from_iter(seeds), None).unwrap_or_else(|failure| fail(&failure));
    let Coverage { passes, steps, longest, .. } = &cover;
    println!(
        "simulator: {passes} passes, {steps} steps; idle at most {} s after the last fault",
        longest / 1000
    );
    println!("simulator: {cover}");
    cover
}

#[test]
fn the_invariants_hold_for_the_first_seeds_and_the_regressions() {
    assert_invariants_hold(seeds::with_regressions(200));
}

#[tag(gate, seeded)]
#[test]
fn the_invariants_hold_in_every_modeled_situation() {
    let missing = assert_invariants_hold(seeds::range(1000)).missing();
    assert!(missing.is_empty() || !seeds::are_default(), "never happened: {missing:?}");
}

/// Every broken rule must violate an invariant, or the simulator proves nothing about that rule. Most
/// mutations show in only a few seeds, so the seed that last caught each is tried first.
#[tag(gate)]
#[test]
fn every_mutation_is_caught() {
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
        match all(&Vec::from_iter(0..MUTANT_SEEDS), broken) {
            Ok(_) => wrong.push(format!("{mutation:?} never breaks \"{invariant}\"")),
            Err(failure) => {
                println!("{description} {} instead of {known}: update mutations.rs", failure.seed)
            }
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}
