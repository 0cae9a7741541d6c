//! Unusual sequences of changes and failures in local mode.

mod configurations;
mod damage;
mod divergence;
mod explain;
mod faults;
mod guard;
mod inactive_peers;
mod join;
mod maintenance;
mod options;
mod repair;
mod resize;
mod rolling;
mod tls_clock;
