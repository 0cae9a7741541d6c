//! Fault injection between the unmodified operator and a real API server.
//!
//! A proxy in this process kills the operator at a chosen write, drops responses, injects errors, cuts
//! watches and returns stale lists. The tests bypass the proxy when they check the results.
//!
//! Each test starts its own operator, so `scripts/test` scales the installed operator to zero meanwhile.

mod api_server;
mod connection;
mod crash_loop;
mod idle;
mod kills;
mod manual_changes;
mod observation;
pub mod operator;
mod pagination;
pub mod proxy;
pub mod scenario;
pub mod script;
mod stale_lists;
mod storm;
mod two_operators;
mod watches;
