//! The backup, restore and recovery commands, for local mode and for the Pods that work with backups.
//!
//! The variants that send a request to the operator are in the `kubernetes` module.

pub(super) mod choose;
pub(super) mod credentials;
pub(super) mod identity;
pub(super) mod keep;
pub(super) mod list;
pub(super) mod local_restorer;
pub(super) mod pod;
pub(super) mod prefix;
pub(super) mod preview;
mod recorder_server;
pub(super) mod recover;
pub(super) mod restore;
pub(super) mod store;
pub(super) mod take;
pub(super) mod verify;
