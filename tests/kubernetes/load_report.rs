//! Prints the outcome of a write load and asserts the guarantees for it.

use std::time::Duration;

use quorate_test::load::{Load, Outcome};

/// Reports a load that ran during a failure. No acknowledged write may be lost, and most writes must succeed.
pub fn unplanned(description: &str, elapsed: Duration, outcome: &Outcome) {
    println!("{description}: {:.1} s, {outcome}", elapsed.as_secs_f64());
    assert_nothing_lost(description, outcome);
    outcome.assert_most_acknowledged(description);
}

/// Reports a load that ran while all members failed. Writes must resume, and no acknowledged write may be
/// lost.
pub fn interrupted(description: &str, elapsed: Duration, load: Load) {
    load.wait_for_write();
    let outcome = load.finish();
    println!("{description}: {:.1} s, {outcome}", elapsed.as_secs_f64());
    assert_nothing_lost(description, &outcome);
}

/// Reports a load that ran during a planned change. On an idle machine no put fails after a retry, but one in
/// 500 may fail to allow for a busy machine.
pub fn planned(description: &str, outcome: &Outcome) {
    println!("{description}: {outcome}");
    outcome.assert_uninterrupted(description);
    assert!(
        outcome.rejected <= outcome.puts / 500,
        "{description}: {} puts failed after a retry",
        outcome.rejected
    );
}

fn assert_nothing_lost(description: &str, outcome: &Outcome) {
    assert_eq!(outcome.lost, 0, "{description}: acknowledged writes were lost");
}
