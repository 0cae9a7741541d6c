//! Scaling, and members that fail, diverge or cannot be reached.

mod damage;
pub mod divergence;
mod faults;
mod inactive_peers;
mod repair;
mod resize;
mod scaling;
