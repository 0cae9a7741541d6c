//! Writes this host's keys to etcd, all attached to one lease.

mod connect;
mod diagnosis;
mod endpoints;
mod error;
mod identity;
mod lease;
mod ledger;
mod marker;
mod ownership;
mod predecessors;
mod read;
mod renewal;
mod store;
mod write;
pub mod writer;

pub(crate) use diagnosis::{Diagnosis, diagnose};
pub(crate) use error::CallError;
pub use error::Kind;
