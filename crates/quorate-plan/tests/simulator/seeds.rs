//! Which seeds the tests run.
//!
//! | Variable | Effect |
//! | --- | --- |
//! | `QUORATE_SEED` | Selects other seeds. `make soak` sets it. |
//! | `QUORATE_SIM_SEEDS` | The number of seeds for each test. |
//! | `QUORATE_SIM_SEED` | The only seed to run. |

use std::{collections::BTreeSet, env, ops::Range};

use crate::{coverage::Coverage, invariants::Violation, model::Model, run::Failure};

/// The seeds that once found a bug in the planner or in a model. `git log --grep=SEED` shows which.
const REGRESSIONS: [u64; 17] = [
    139, 159, 170, 240, 333, 373, 436, 637, 1434, 93525, 175503317, 390819055, 410535553, 574434202,
    640608275, 688554044, 802319103,
];

fn number(variable: &str) -> Option<u64> {
    let text = env::var(variable).ok()?;
    Some(text.parse().unwrap_or_else(|_| panic!("{variable}={text} is not a number")))
}

/// Returns the seed to replay, if only one is to run.
pub fn replayed() -> Option<u64> {
    number("QUORATE_SIM_SEED")
}

/// Returns the seeds for a test that runs `0..count` by default.
pub fn range(count: u64) -> Range<u64> {
    if let Some(seed) = replayed() {
        return seed..seed + 1;
    }

    let first = match number("QUORATE_SEED") {
        None | Some(1) => 0,
        Some(seed) => seed * 1_000_000,
    };
    first..first + number("QUORATE_SIM_SEEDS").unwrap_or(count)
}

/// Returns whether the tests run their default seeds. Only these are known to reach every situation.
pub fn are_default() -> bool {
    range(2) == (0..2)
}

/// Returns the seeds of [`range`], and by default also the regressions.
pub fn with_regressions(count: u64) -> impl Iterator<Item = u64> {
    let mut seeds: BTreeSet<u64> = range(count).collect();
    if are_default() {
        seeds.extend(REGRESSIONS);
    }
    seeds.into_iter()
}

/// Runs `live` with a new model for each seed. A failure has the trace and the command that replays it in `test`.
pub fn run_seeds(
    test: &str,
    seeds: impl Iterator<Item = u64>,
    live: impl Fn(&mut Model) -> Result<(), Violation>,
) -> Coverage {
    let mut cover = Coverage::default();
    for seed in seeds {
        let mut model = Model::new(seed, false);
        if live(&mut model).is_err() {
            let mut model = Model::new(seed, true);
            let violation = live(&mut model).expect_err("the replay was not deterministic");
            panic!("{} {test}", Failure { seed, violation, trace: model.trace.unwrap() }.report());
        }
        cover.merge(&model.coverage);
    }
    println!("simulator: {cover}");
    cover
}

#[track_caller]
pub fn assert_covered(cover: &Coverage, events: &[&str]) {
    let missing: Vec<_> = events.iter().filter(|event| cover.count(event) == 0).collect();
    assert!(missing.is_empty() || !are_default(), "never happened: {missing:?}");
}
