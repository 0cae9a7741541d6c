//! The commands for clusters on Kubernetes. They call [`quorate_kubernetes::admin`] and print its results.

mod backup;
mod client;
pub(crate) mod explain;
mod export;
mod keys;
mod operator;
mod replace_data;
mod status;
mod store;

use std::time::Duration;

pub(crate) use backup::backup;
pub(crate) use client::KubernetesClient;
pub(crate) use explain::explain;
pub(crate) use export::export;
pub(crate) use keys::KubernetesKeys;
pub(crate) use replace_data::KubernetesRestorer;
pub(crate) use status::status_of_all;
pub(crate) use store::{choose_timeline, list_backups, set_hold, verify_backups};

/// Longer than on the other platforms, because each poll makes several API calls.
const POLL_INTERVAL: Duration = Duration::from_millis(500);
