//! The backup, restore and recovery commands, for local mode and for the Pods that work with backups.
//!
//! The variants that send a request to the operator are in the `kubernetes` module.

pub(crate) mod choose;
pub(crate) mod credentials;
pub(crate) mod identity;
pub(crate) mod keep;
pub(crate) mod list;
pub(crate) mod local_restorer;
pub(crate) mod pod;
pub(crate) mod prefix;
pub(crate) mod preview;
mod recorder_server;
pub(crate) mod recover;
pub(crate) mod restore;
pub(crate) mod store;
pub(crate) mod take;
pub(crate) mod verify;
