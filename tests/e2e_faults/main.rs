//! The operator as it is, on a real Kubernetes, behind an API server that does everything a bad day can bring.
//!
//! A proxy in this process stands between the two: it kills the operator at a chosen write, loses answers, makes up
//! errors, cuts watches and gives out old lists. What there is in the end is looked at past it.
//!
//! Each test starts its own operator, so `scripts/test` scales the installed operator to zero meanwhile.

#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    clippy::indexing_slicing,
    reason = "a panic is how a test says that it failed"
)]

#[path = "../common/mod.rs"]
mod common;
mod connection;
mod crash_loop;
mod kills;
mod manual_changes;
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
