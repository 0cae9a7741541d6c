//! Measures `plan::decide` on one thread, for clusters of three, five and nine members.
//!
//! Every reconcile pass makes one decision, so the result bounds the number of clusters that one core could
//! manage if etcd requests took no time. It also reveals a rule that has become too expensive.

#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    clippy::indexing_slicing,
    reason = "a benchmark panics if it cannot take a measurement"
)]
#![allow(unreachable_pub, reason = "a binary exports nothing")]

mod states;

use std::{
    hint::black_box,
    time::{Duration, Instant},
};

use quorate_plan::{Decision, World, decide, fixtures};
use quorate_test::bench::report::{self, quantile};

/// The minimum duration of a sample, long enough to make the cost of reading the clock negligible.
const SAMPLE: Duration = Duration::from_millis(20);
const SAMPLES: usize = 25;

fn main() {
    let mut report = report::Report::open();
    let mut rows = Vec::new();
    for (state, make) in states::ALL {
        for size in [3, 5, 9] {
            let world = make(size);
            let decided = summarize(&decide(&world, fixtures::second(fixtures::NOW)));
            let nanoseconds = nanoseconds(&world);
            rows.push(vec![
                state.to_owned(),
                size.to_string(),
                decided,
                nanoseconds.to_string(),
                (1_000_000_000 / nanoseconds.max(1)).to_string(),
            ]);
        }
    }
    report.paragraph("### Decisions");
    report.paragraph(&format!(
        "`plan::decide` on one thread; median of {SAMPLES} samples of {} ms.",
        SAMPLE.as_millis()
    ));
    report.table(&["state", "members", "decision", "ns", "decisions per second"], &rows);
}

/// Returns the median duration of one decision.
fn nanoseconds(world: &World) -> u64 {
    let now = fixtures::second(fixtures::NOW);
    let mut count = 1;
    loop {
        let elapsed = sample(world, now, count);
        if elapsed >= SAMPLE {
            break;
        }
        count *= 2;
    }
    let samples: Vec<_> = (0..SAMPLES)
        .map(|_| sample(world, now, count).as_nanos() as u64 / u64::from(count))
        .collect();
    quantile(&samples, 0.5)
}

fn sample(world: &World, now: jiff::Timestamp, count: u32) -> Duration {
    let start = Instant::now();
    for _ in 0..count {
        black_box(decide(black_box(world), black_box(now)));
    }
    start.elapsed()
}

/// Summarizes a decision, so that the report shows whether each state matches its name.
fn summarize(decision: &Decision) -> String {
    match decision {
        Decision::Settled => "settled".into(),
        Decision::Wait { .. } => "wait".into(),
        Decision::Act { steps, .. } => format!("{} × {}", steps[0].kind(), steps.len()),
    }
}
