//! The library's interface: an explicit list of the items that have been released.
//!
//! An item that is `pub` in another crate of the workspace is internal unless it is listed here. The commands do not use
//! this module. `tests/interface` checks that the listed items keep their shape.

pub mod api;
pub mod backup;
pub mod cli;
pub mod engine;
pub mod etcd;
pub mod files;
pub mod hosts;
pub mod join;
pub mod keys;
pub mod kubernetes;
pub mod member;
pub mod pki;
pub mod plan;
pub mod process;
pub mod programs;
pub mod registrator;
pub mod shutdown;
pub mod telemetry;
pub mod yaml;
