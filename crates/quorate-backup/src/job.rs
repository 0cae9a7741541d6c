//! Runs a complete backup on any platform: takes it, verifies it, and deletes expired backups.

use std::{path::Path, time::Duration};

use jiff::Timestamp;
use serde::{Deserialize, Serialize};

use super::{
    OnProgress, extra,
    layout::{Manifest, Owner},
    retention, schedule,
    store::Store,
    take::{BackupError, LiveCluster, take},
    temporary_etcd::EtcdBinaries,
    timeline::BackupFacts,
    verify::verify,
};

/// The parameters of a backup.
#[derive(Debug)]
pub struct Job<'j> {
    /// The backup store to write to.
    pub store: &'j Store,
    /// The cluster that is backed up.
    pub owner: Owner,
    /// The binaries for verification. If `None`, the backup is not verified and no backups are deleted.
    pub programs: Option<EtcdBinaries>,
    /// The scratch directory for verification.
    pub scratch: &'j Path,
    /// The retention period, such as `14d`. If `None`, backups are kept forever.
    pub keep: Option<&'j str>,
}

/// The result of a backup that was stored. A backup Pod writes it as its termination message.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Outcome {
    /// The URL or path of the backup.
    pub place: String,
    /// The backup's manifest.
    pub manifest: Manifest,
    /// The error message, if verification failed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub unproven: Option<String>,
    /// A summary of what retention deleted, or of why it failed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub older: Option<String>,
}

impl Outcome {
    /// Converts a failed verification into an error.
    ///
    /// # Errors
    /// Returns the error message if the backup failed verification.
    pub fn proven(mut self) -> Result<Self, String> {
        self.unproven.take().map_or(Ok(self), Err)
    }
}

/// Takes the backup, and records the cluster's provenance if the store does not have it yet. `extra` is the
/// retention period of an extra backup.
///
/// # Errors
/// Returns an error if no backup was stored. A failed verification is reported in the [`Outcome`] instead.
pub async fn run_job(
    job: Job<'_>,
    extra: Option<Duration>,
    cluster: LiveCluster<'_>,
    on_progress: OnProgress<'_>,
) -> Result<Outcome, BackupError> {
    let Job { store, owner, programs: binaries, scratch, keep } = job;
    let store = &if binaries.is_some() { store.with_temporary_key() } else { store.clone() };
    let facts = BackupFacts {
        retention: keep.map(str::to_owned),
        expires: extra.and_then(|lifetime| Timestamp::now().checked_add(lifetime).ok()),
        ..BackupFacts::default()
    };
    let (location, manifest) = take(cluster, store, (owner, facts), binaries.is_some(), on_progress).await?;
    let taken = Outcome { place: store.address(&location), manifest, unproven: None, older: None };
    let Some(binaries) = binaries else { return Ok(taken) };
    let manifest = match verify(store, &location, &taken.manifest, &binaries, scratch, on_progress).await {
        Ok(verified) => verified,
        Err(error) => {
            let reason = format!("backup {} was stored but NOT VERIFIED: {error}", taken.place);
            return Ok(Outcome { unproven: Some(reason), ..taken });
        }
    };
    let oldest = keep.and_then(|keep| schedule::oldest(keep, Timestamp::now()));
    // Extra backups go first, so that none takes the place of a scheduled backup as the base of the change log.
    let expired = extra::expire(store, &location, oldest).await;
    let deleted = retention::apply(store, &location, oldest).await;
    let older = match expired.and(deleted) {
        Ok(count) => keep.map(|keep| format!("{count} older than {keep} deleted")),
        Err(error) => Some(format!("not deleted: {error}")),
    };
    Ok(Outcome { manifest, older, ..taken })
}
