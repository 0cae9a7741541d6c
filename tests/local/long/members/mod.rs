//! Members that fail, diverge or cannot be reached.

mod damage;
mod divergence;
mod explain;
mod faults;
mod guard;
mod inactive_peers;
mod repair;
