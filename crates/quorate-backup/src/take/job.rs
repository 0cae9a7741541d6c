//! Runs a complete backup on any platform: takes it, verifies it, and deletes expired backups.

use std::{path::Path, time::Duration};

use jiff::Timestamp;
use serde::{Deserialize, Serialize};
use tracing::warn;

use super::{BackupError, Lifetime, LiveCluster, take};
use crate::{
    OnProgress,
    etcd::temporary::EtcdBinaries,
    format::layout::{Manifest, Owner},
    retention,
    store::Store,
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
    /// The scratch directory for verification, and for reading a long history. Without verification, the path may be empty.
    pub scratch: &'j Path,
    /// The retention period, such as `14d`. If `None`, backups are kept forever.
    pub keep: Option<&'j str>,
    /// The other retention periods.
    pub periods: Periods<'j>,
}

/// The result of a backup that was stored. A backup Pod writes it as its termination message.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Outcome {
    /// The URL or path of the backup.
    #[serde(rename = "place")]
    pub location: String,
    /// The backup's manifest.
    pub manifest: Manifest,
    /// The error message, if verification failed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[serde(rename = "unproven")]
    pub verification_error: Option<String>,
    /// A summary of what retention deleted, or of why it failed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[serde(rename = "older")]
    pub retention_summary: Option<String>,
}

impl Outcome {
    /// Converts a failed verification into an error.
    ///
    /// # Errors
    /// Returns the error message if the backup failed verification.
    pub fn proven(mut self) -> Result<Self, String> {
        match self.verification_error.take() {
            Some(reason) => Err(reason),
            None => Ok(self),
        }
    }
}

/// Decides how long a backup stays in the store.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum BackupKind {
    /// It stays for `spec.backup.keep`.
    #[default]
    Regular,
    /// It shortens the change log, and stays for this period.
    Extra(Duration),
    /// It follows a change of users or CAs, and stays until the next backup.
    Interim,
}

/// The retention periods besides [`Job::keep`].
#[derive(Debug, Clone, Copy, Default)]
pub struct Periods<'p> {
    /// Decides the period of this backup.
    pub kind: BackupKind,
    /// `spec.backup.keep` for this store. A job without a period of its own applies it only if the store is full.
    pub when_full: Option<&'p str>,
}

impl Job<'_> {
    /// Takes the backup, and records the cluster's provenance if the store does not have it yet. If the store is full, the
    /// expired backups are deleted first.
    ///
    /// # Errors
    /// Returns an error if no backup was stored. A failed verification is reported in the [`Outcome`] instead.
    pub async fn run(
        self,
        cluster: LiveCluster<'_>,
        on_progress: OnProgress<'_>,
    ) -> Result<Outcome, BackupError> {
        let Job { store, owner, programs: binaries, scratch, keep, periods } = self;
        let store = &if binaries.is_some() {
            store.with_temporary_key()
        } else {
            store.clone()
        };
        let expires = match periods.kind {
            BackupKind::Extra(period) => Timestamp::now().checked_add(period).ok(),
            BackupKind::Regular | BackupKind::Interim => None,
        };
        let lifetime = Lifetime { retention: keep, expires, is_interim: periods.kind == BackupKind::Interim };

        let attempt =
            || take(cluster, store, owner.clone(), lifetime, binaries.is_some(), scratch, on_progress);
        let (location, manifest) = match attempt().await {
            Err(BackupError::Store(error)) if error.is_full() => {
                let (cluster_id, _) = cluster.member.revision().await?;
                match retention::make_room(store, &owner, cluster_id, keep.or(periods.when_full)).await {
                    Ok(deleted) => warn!(deleted, "the backup store is full, deleted the expired backups"),
                    Err(error) => {
                        warn!(%error, "the backup store is full, and its expired backups cannot be deleted");
                    }
                }
                attempt().await?
            }
            result => result?,
        };
        let outcome = Outcome {
            location: store.address(&location),
            manifest,
            verification_error: None,
            retention_summary: None,
        };

        let Some(binaries) = binaries else {
            return Ok(outcome);
        };
        let manifest =
            match verify(store, &location, &outcome.manifest, &binaries, scratch, on_progress).await {
                Ok(verified) => verified,
                Err(error) => {
                    let reason = format!("backup {} was stored but NOT VERIFIED: {error}", outcome.location);
                    return Ok(Outcome { verification_error: Some(reason), ..outcome });
                }
            };

        let retention_summary = match retention::after_backup(store, &location, keep).await {
            Ok(count) => keep.map(|keep| format!("{count} older than {keep} deleted")),
            Err(error) => Some(format!("not deleted: {error}")),
        };
        Ok(Outcome { manifest, retention_summary, ..outcome })
    }
}
