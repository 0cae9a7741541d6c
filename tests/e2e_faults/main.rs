//! Fault injection between the unmodified operator and a real API server.
//!
//! A proxy in this process kills the operator at a chosen write, drops responses, injects errors, cuts
//! watches and returns stale lists. The tests bypass the proxy when they check the results.
//!
//! Each test starts its own operator, so `scripts/test` scales the installed operator to zero meanwhile.

#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    clippy::indexing_slicing,
    reason = "tests report failures by panicking"
)]

#[path = "../common/mod.rs"]
mod common;
mod connection;
mod crash_loop;
mod kills;
mod manual_changes;
mod mixed_versions;
#[path = "../e2e/namespace.rs"]
#[allow(dead_code, reason = "the other test program that uses this module uses more of it")]
mod namespace;
mod observation;
mod operator;
mod pagination;
mod proxy;
mod scenario;
mod script;
mod stale_lists;
mod storm;
mod two_operators;
mod watches;
