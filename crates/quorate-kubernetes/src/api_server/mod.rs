//! Calls to the API server: the connection, every write, and the objects of one cluster that they are about.

pub mod client;
pub mod cluster;
pub(crate) mod patch;
pub(crate) mod terminating_namespaces;
pub mod writes;
