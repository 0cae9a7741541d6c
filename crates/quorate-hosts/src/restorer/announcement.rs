//! Tells the backup stores about a restore, once the cluster has switched to the new data.

use std::time::Duration;

use quorate_backup::{Origin, announce, layout::Owner, store::Store};
use tokio::time::timeout;

use crate::{
    hosts::{HostsError, backups::open},
    process::state::StoredRecord,
};

/// How long the command waits for the stores. A cluster that starts from a backup is down in the meantime.
const TIMEOUT: Duration = Duration::from_secs(30);

/// The record of a restored cluster, and the stores that are to learn of it.
#[derive(Debug, Clone)]
pub struct Announcement {
    record: Box<StoredRecord>,
    source: Option<Store>,
}

impl Announcement {
    /// Prepares the announcement to the store in `spec.backup`, and to the store of `source`.
    pub(super) fn new(record: StoredRecord, source: Option<&Origin>) -> Self {
        let source = if let Some(Origin::Backup(store, found, _)) = source {
            Some(store.above(&found.location))
        } else {
            None
        };
        Self { record: Box::new(record), source }
    }

    /// Leaves the store in `spec.backup` to the reconciler, whose next check tells it of the restore.
    pub(super) fn skip_own_store(&mut self) {
        self.record.file.spec.backup = None;
    }

    /// Writes to the stores. Returns a note for the user if that fails, because the restore itself has succeeded.
    pub async fn send(self) -> Option<(String, String)> {
        let Self { record, source } = self;
        let (owner, provenance) = (&Owner::named(&record.name), record.provenance());
        let cluster_id = record.record.cluster_id.filter(|_| provenance.is_successor())?;
        let sent = async {
            let own = async {
                let Some(policy) = &record.spec.backup else {
                    return Ok(());
                };
                Ok::<_, HostsError>(
                    announce(&open(&policy.store).await?, owner, cluster_id, provenance).await?,
                )
            };
            let own = own.await;
            if let Some(store) = &source {
                announce(store, owner, cluster_id, provenance).await?;
            }
            own
        };
        let reason = match timeout(TIMEOUT, Box::pin(sent)).await {
            Ok(result) => result.err()?.to_string(),
            Err(_) => format!("no response within {} s", TIMEOUT.as_secs()),
        };
        Some(("warning".into(), quorate_backup::unannounced(&reason)))
    }
}
