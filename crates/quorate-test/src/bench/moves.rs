//! Measures planned moves on any platform. Each move is followed by the same load without a change, for the same
//! time, because a longer run has a larger longest gap by chance alone.

use std::{
    thread::sleep,
    time::{Duration, Instant},
};

use super::report::{Report, format_durations, ms};
use crate::{
    load::{Load, Outcome},
    voters::{VoterWatch, Voters},
};

const RUNS: usize = 3;
/// How long the load runs before and after each move.
const MARGIN: Duration = Duration::from_secs(2);

/// A named move, which returns when the cluster is ready again.
pub type Move<'a> = (&'a str, &'a dyn Fn());

pub fn compare(report: &mut Report, title: &str, start_load: &dyn Fn() -> Load, moves: &[Move<'_>]) {
    let head = [
        title,
        "duration",
        "fewest voters",
        "four voters (sampled every 20 ms)",
        "slowest put",
        "longest gap (target: 100 ms more)",
        "undisturbed",
        "failed / lost",
    ];
    let rows: Vec<_> = moves.iter().map(|(name, work)| measure(name, start_load, work)).collect();
    report.table(&head, &rows);
}

/// Runs a move [`RUNS`] times, and returns its row of the table.
fn measure(name: &str, start_load: &dyn Fn() -> Load, work: &dyn Fn()) -> Vec<String> {
    let mut durations = Vec::new();
    let mut even_periods = Vec::new();
    let mut fewest_voters = usize::MAX;
    let mut failed = 0;
    let mut lost = 0;
    let mut slowest_put = Duration::ZERO;
    let mut gap = Duration::ZERO;
    let mut undisturbed_gap = Duration::ZERO;

    for _ in 0..RUNS {
        let (elapsed, voters, outcome) = run_under_load(start_load, work);
        durations.push(elapsed);
        even_periods.extend(voters.even);
        fewest_voters = fewest_voters.min(voters.fewest);
        failed += outcome.failed;
        lost += outcome.lost;
        slowest_put = slowest_put.max(outcome.slowest_put());
        gap = gap.max(outcome.longest_gap());

        let (_, _, baseline) = run_under_load(start_load, &|| sleep(elapsed));
        undisturbed_gap = undisturbed_gap.max(baseline.longest_gap());
    }

    vec![
        name.to_owned(),
        format_durations(&durations),
        fewest_voters.to_string(),
        even_periods.into_iter().map(ms).collect::<Vec<_>>().join(", "),
        ms(slowest_put),
        ms(gap),
        ms(undisturbed_gap),
        format!("{failed} / {lost}"),
    ]
}

fn run_under_load(start_load: &dyn Fn() -> Load, work: &dyn Fn()) -> (Duration, Voters, Outcome) {
    let load = start_load();
    let watch = VoterWatch::begin(&load);
    sleep(MARGIN);

    let start = Instant::now();
    work();
    let elapsed = start.elapsed();
    sleep(MARGIN);

    let voters = watch.finish();
    let outcome = load.finish();
    eprintln!("{elapsed:.1?}: {outcome}; {voters}");
    (elapsed, voters, outcome)
}
