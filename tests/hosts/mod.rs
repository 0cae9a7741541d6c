//! Clusters over several hosts, each under a client that writes all the time.

mod by_hand;
mod changes;
mod data;
mod disks;
mod engine;
mod power;
mod setup;

use crate::common::hosts::Hosts;

/// Puts a second. Gaps are the benchmark's to measure.
const RATE: u32 = 20;

/// Ends the load of planned changes, in which no put may fail after its retry.
fn end_planned(hosts: &Hosts, what: &str) {
    let outcome = hosts.end_load(what);
    assert_eq!(outcome.rejected, 0, "{what}: {outcome}");
}
