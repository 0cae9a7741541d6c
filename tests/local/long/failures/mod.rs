//! The long suite `failures`.

mod divergence;
mod explain;
mod faults;
mod guard;
mod join;
mod maintenance;
mod repair;
mod resize;
mod rolling;
mod tls_clock;
