//! The commands for clusters on Kubernetes. They read the status that the operator publishes, and write
//! requests into the custom resources.
//!
//! They only talk to the API server, because the Pod network is usually not reachable from a workstation.

mod api_error;
mod backup;
mod client;
pub(in crate::cli) mod explain;
mod export;
mod forward;
mod keys;
mod replace_data;
pub(in crate::cli) mod server;
mod status;
mod store_pod;

pub(super) use backup::backup;
pub(super) use client::KubernetesClient;
pub(super) use explain::explain;
pub(super) use export::export;
pub(super) use keys::KubernetesKeys;
pub(super) use replace_data::KubernetesRestorer;
pub(super) use status::status_of_all;
pub(super) use store_pod::list_backups;
