//! The commands. Each calls the crates in the right order, asks for confirmation, and prints the result.

pub(crate) mod backup;
mod confirmation;
pub(crate) mod down;
pub(crate) mod dry_run;
pub(crate) mod explain;
pub(crate) mod export;
pub(crate) mod hosts;
pub(crate) mod inspect;
pub(crate) mod join;
pub(crate) mod keys;
pub(crate) mod kubernetes;
pub(crate) mod manual;
pub(crate) mod report;
pub(crate) mod requests;
pub(crate) mod scratch;
pub(crate) mod up;
pub(crate) mod version;
