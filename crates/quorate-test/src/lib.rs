//! Helpers that the test binaries and the benchmarks share.

#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    clippy::indexing_slicing,
    reason = "tests report failure by panicking"
)]
#![allow(
    missing_docs,
    unreachable_pub,
    clippy::new_without_default,
    reason = "only the tests of this workspace use the crate"
)]

pub mod age;
pub mod bench;
pub mod bucket;
pub mod cases;
pub mod cgroup;
pub mod clients;
pub mod clock;
pub mod cloud;
pub mod contents;
pub mod corruption;
pub mod crd;
pub mod etcd;
pub mod gateway;
pub mod guard;
pub mod guide;
pub mod history;
pub mod hosts;
pub mod in_process;
pub mod keys;
pub mod kubectl;
pub mod kubernetes;
pub mod leader;
pub mod load;
pub mod nested_json;
pub mod old;
pub mod output;
pub mod pages;
pub mod ports;
pub mod prometheus;
pub mod readiness;
pub mod registrator;
pub mod report;
pub mod rows;
pub mod scenario;
pub mod schema;
pub mod shell;
pub mod slow;
pub mod source;
pub mod sweep;
pub mod systemd;
pub mod terminal;
pub mod tree;
pub mod up;
pub mod users;
pub mod voters;
mod workstation;

use std::time::Duration;

pub use quorate_test_tag::tag;

pub const SECONDS: fn(u64) -> Duration = Duration::from_secs;
pub const MILLIS: fn(u64) -> Duration = Duration::from_millis;

/// The timeout for operations that normally take a few seconds. It detects hangs and is not a speed limit.
pub const HANG_TIMEOUT: Duration = Duration::from_secs(90);

pub fn number(variable: &str) -> Option<u64> {
    std::env::var(variable).ok()?.parse().ok()
}

/// Returns the seed of a test's random choices. It is the same in every run, unless `QUORATE_SEED` sets another one, as
/// `make soak` does for the tests with the tag `seeded`.
pub fn seed() -> u64 {
    std::env::var("QUORATE_SEED").map_or(1, |text| text.parse().expect("QUORATE_SEED is a number"))
}
