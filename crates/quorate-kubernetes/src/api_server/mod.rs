//! Access to the API server: the client, all writes, and a handle for the objects of one cluster.

pub mod client;
pub(crate) mod cluster;
pub(crate) mod patch;
pub(crate) mod store_reader;
pub(crate) mod terminating_namespaces;
pub(crate) mod writes;
