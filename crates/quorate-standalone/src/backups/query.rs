//! Asks a backup store what it can restore, while the cluster is down. Any machine that has the store can do that.

use std::time::Duration;

use quorate_api::BackupStore;
use quorate_backup::{CheckRequest, announce_and_check, format::layout::Owner};
use quorate_plan::{World, backups::StoreCheck};
use serde::{Deserialize, Serialize};
use tokio::time::timeout;

use super::open;
use crate::supervisor::state::RecordFile;

/// A check of the store in `spec.backup`. A command sends this to the agents.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct StoreQuery {
    store: BackupStore,
    cluster: String,
    request: CheckRequest,
}

impl StoreQuery {
    /// How long a recovery waits for a store, which may be a hung network share.
    pub(crate) const TIMEOUT: Duration = Duration::from_secs(30);

    /// Returns `None` if the cluster has no `spec.backup`, or has never formed.
    pub(crate) fn new(record: &RecordFile, world: &World) -> Option<Self> {
        let newest = world.backups.as_ref().and_then(|backups| backups.newest.as_ref());
        let request = CheckRequest {
            cluster_id: record.record.cluster_id?,
            provenance: record.provenance(),
            version: Some(world.desired.version),
            expected: newest.map(|backup| backup.place.clone()),
        };
        Some(Self {
            store: record.spec.backup.as_ref()?.store.clone(),
            cluster: record.name.clone(),
            request,
        })
    }

    /// Reads the store with the settings of this process.
    pub(crate) async fn run(&self) -> StoreCheck {
        match timeout(Self::TIMEOUT, Box::pin(self.read())).await {
            Ok(check) => check,
            Err(_) => StoreCheck::failed(None, &format!("no result within {} s", Self::TIMEOUT.as_secs())),
        }
    }

    async fn read(&self) -> StoreCheck {
        let store = match open(&self.store).await {
            Ok(store) => store,
            Err(error) => return StoreCheck::failed(None, &error),
        };
        let check = announce_and_check(&store, &Owner::named(&self.cluster), &self.request)
            .await
            .status;

        // A share that is not mounted looks like an empty store.
        if check.problem.is_none() && check.newest.is_none() && store.is_missing() {
            return StoreCheck::failed(None, &format!("{} does not exist", self.store.address("")));
        }
        check
    }
}
