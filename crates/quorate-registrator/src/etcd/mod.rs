//! Writes this host's keys to etcd, all attached to one lease.

mod connect;
mod error;
mod lease;
mod marker;
mod ownership;
mod read;
mod store;
mod write;
pub mod writer;

pub use error::{CallError, Kind};
