//! The commands that keep data and bring it back, on one machine and in Pods. Those that ask the operator are in `kubernetes`.

pub(super) mod pod;
pub(super) mod policy;
mod record;
pub(super) mod recover;
pub(super) mod restore;
mod store;
pub(super) mod take;
