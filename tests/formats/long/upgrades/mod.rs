//! The long suite `upgrades`.

mod backups;
mod registrator;
pub mod running;
