//! The cluster, member, backup and user controllers, and the work queue that wakes them.

pub(crate) mod backoff;
pub mod backup;
pub mod cluster;
pub mod member;
pub mod queue;
mod reconcile;
pub mod run;
mod slots;
pub(crate) mod user;
