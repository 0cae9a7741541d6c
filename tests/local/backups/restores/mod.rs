//! Restores after rollbacks, drills, gaps in the change log and changes of the encryption.

mod clients;
mod clocks;
mod configurations;
mod history;
mod in_place;
mod manifests;
pub mod recover;
mod refusals;
mod security;
mod succession;
