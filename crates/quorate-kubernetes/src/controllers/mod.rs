//! The cluster, member, backup and user controllers, and the work queue that wakes them.

pub(crate) mod backoff;
pub mod backup;
pub(crate) mod cluster;
pub(crate) mod member;
pub(crate) mod queue;
mod reconcile;
pub(crate) mod run;
mod slots;
pub(crate) mod user;
