//! The long suite `upgrades`.

mod registrator;
pub mod running;
