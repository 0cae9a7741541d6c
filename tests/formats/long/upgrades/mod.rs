//! Upgrades from the binaries and the backups of a released build.

mod backups;
mod registrator;
pub mod running;
