//! Tells the backup stores about a restore, once the cluster has switched to the new data.

use std::time::Duration;

use quorate_backup::{Origin, announce, format::layout::Owner, store::Store};
use quorate_plan::ClusterId;
use tokio::time::timeout;

use crate::{backups::open, hosts::HostsError, supervisor::state::RecordFile};

/// How long the command waits for the stores. A cluster that starts from a backup is down in the meantime.
const TIMEOUT: Duration = Duration::from_secs(30);

/// The record of a restored cluster, and the stores that are to learn of it.
#[derive(Debug, Clone)]
pub struct Announcement {
    record: Box<RecordFile>,
    source: Option<Store>,
}

impl Announcement {
    /// Prepares the announcement to the store in `spec.backup`, and to the store of `source`.
    pub(super) fn new(record: RecordFile, source: Option<&Origin>) -> Self {
        let source = if let Some(Origin::Backup(store, found, _)) = source {
            Some(store.above(&found.location))
        } else {
            None
        };
        Self { record: Box::new(record), source }
    }

    /// Leaves the store in `spec.backup` to the reconciler, whose next check tells it of the restore.
    pub(super) fn skip_own_store(&mut self) {
        self.record.spec.backup = None;
    }

    /// Writes to the stores. Returns a note for the user if that fails, because the restore itself has succeeded.
    pub async fn send(self) -> Option<(String, String)> {
        let cluster_id = self.record.record.cluster_id?;
        if !self.record.provenance().is_successor() {
            return None;
        }

        let reason = match timeout(TIMEOUT, Box::pin(self.send_to_stores(cluster_id))).await {
            Ok(Ok(())) => return None,
            Ok(Err(error)) => error.to_string(),
            Err(_) => format!("no response within {} s", TIMEOUT.as_secs()),
        };
        Some(("warning".into(), quorate_backup::unannounced(&reason)))
    }

    /// Writes to the source even if the cluster's own store fails.
    async fn send_to_stores(&self, cluster_id: ClusterId) -> Result<(), HostsError> {
        let own_result = self.send_to_own_store(cluster_id).await;
        if let Some(store) = &self.source
            && self.may_write_to(store).await?
        {
            self.send_to(store, cluster_id).await?;
        }
        own_result
    }

    /// Returns whether the replaced cluster has backed up to a store, or the user has passed `--supersede`. Otherwise the
    /// store is that of another cluster, even if its name is the same.
    async fn may_write_to(&self, store: &Store) -> Result<bool, HostsError> {
        let provenance = self.record.provenance();
        match provenance.lineage.replaces {
            _ if provenance.supersede => Ok(true),
            Some(former) => {
                Ok(store.has_cluster(&Owner::named(&self.record.name), former.cluster_id).await?)
            }
            None => Ok(false),
        }
    }

    async fn send_to_own_store(&self, cluster_id: ClusterId) -> Result<(), HostsError> {
        let Some(policy) = &self.record.spec.backup else {
            return Ok(());
        };
        self.send_to(&open(&policy.store).await?, cluster_id).await
    }

    async fn send_to(&self, store: &Store, cluster_id: ClusterId) -> Result<(), HostsError> {
        let owner = Owner::named(&self.record.name);
        Ok(announce(store, &owner, cluster_id, self.record.provenance()).await?)
    }
}
