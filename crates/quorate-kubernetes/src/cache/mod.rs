//! In-memory caches of the watched objects, so that a reconcile pass never has to list them.

pub(crate) mod cached;
pub(crate) mod guarded;
pub(crate) mod managed_fields;
pub(crate) mod partial_types;
pub(crate) mod pod_progress;
mod pod_readiness;
pub(crate) mod pod_resources;
pub(crate) mod pod_wait;
pub(crate) mod store;
pub(crate) mod users;
pub(crate) mod watch;
