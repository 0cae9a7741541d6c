//! Builds commands for etcd and its tools, in a Pod or on a host.

pub use quorate_util::subprocess::{Watchdog, command, quoted};
