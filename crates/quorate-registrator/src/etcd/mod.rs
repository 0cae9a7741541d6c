//! Writes this host's keys to etcd, all attached to one lease.

mod connect;
mod lease;
mod marker;
mod ownership;
mod read;
mod store;
mod trouble;
mod write;
pub mod writer;

pub use trouble::{Kind, Trouble};
