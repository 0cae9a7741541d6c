//! The operations behind the commands for a cluster on Kubernetes. They read what the operator publishes, and write
//! requests into the custom resources.
//!
//! They only talk to the API server, because the Pod network is usually not reachable from a workstation.

mod cluster;
mod connect;
mod error;
pub mod export;
pub mod flags;
mod forward;
mod operator;
pub mod replace_data;
mod restart;
mod restore_status;
mod server;
mod store_pod;

pub use self::{
    cluster::{Cluster, backup_policy, has_empty_dirs},
    connect::Connection,
    error::AdminError,
    forward::Forwarder,
    operator::{OperatorHealth, OperatorState},
    restart::Restarts,
    server::{Server, is_name},
    store_pod::{NOTE, StorePod, announce_restore, read_store_end},
};
