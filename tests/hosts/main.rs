//! Clusters on several hosts, tested under a continuous write load.

#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    clippy::indexing_slicing,
    reason = "tests report failure by panicking"
)]
#![allow(unreachable_pub, reason = "a binary exports nothing")]

mod administrator;
mod backups;
mod cleanup;
mod exit_codes;
mod helpers;
mod installation;
mod isolation;
mod migration;
mod monitoring;
mod outages;
mod report;
mod scenario;
mod slow;
mod sweep;
mod systemd;
mod tls;
mod updates;
mod users;

use quorate_test::{hosts::Hosts, load::Outcome};

/// Puts per second. The rate is low because the benchmarks, not these tests, measure write gaps.
const RATE: u32 = 20;

/// Stops the load and asserts that no client was interrupted and no put failed after its retry.
fn finish_planned_load(hosts: &Hosts, description: &str) -> Outcome {
    let outcome = hosts.finish_load(description);
    outcome.assert_uninterrupted(description);
    assert_eq!(outcome.rejected, 0, "{description}: {outcome}");
    outcome
}
