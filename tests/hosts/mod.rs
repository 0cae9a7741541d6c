//! Clusters on several hosts, tested under a continuous write load.

mod adoption;
mod binaries;
mod changes;
mod data;
mod disks;
mod engine;
mod keys;
mod manifests;
mod network;
mod own_ca;
mod power;
mod procedures;
mod reboots;
mod recorder;
mod scenario;
mod services;
mod setup;
mod systems;
mod unmanaged;

use crate::common::hosts::Hosts;

/// Puts per second. The rate is low because the benchmarks, not these tests, measure write gaps.
const RATE: u32 = 20;

/// Stops the load and asserts that no put failed after its retry, as planned changes require.
fn finish_planned_load(hosts: &Hosts, description: &str) {
    let outcome = hosts.finish_load(description);
    assert_eq!(outcome.rejected, 0, "{description}: {outcome}");
}
