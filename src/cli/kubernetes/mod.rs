//! The commands for clusters on Kubernetes. They call [`quorate_kubernetes::admin`] and print its results.

mod backup;
mod client;
pub(in crate::cli) mod explain;
mod export;
mod keys;
mod operator;
mod replace_data;
mod status;
mod store;

use std::time::Duration;

pub(super) use backup::backup;
pub(super) use client::KubernetesClient;
pub(super) use explain::explain;
pub(super) use export::export;
pub(super) use keys::KubernetesKeys;
pub(super) use replace_data::KubernetesRestorer;
pub(super) use status::status_of_all;
pub(super) use store::{choose_timeline, list_backups, set_hold, verify_backups};

/// Longer than on the other platforms, because each poll makes several API calls.
const POLL_INTERVAL: Duration = Duration::from_millis(500);
