//! Verifies a backup: downloads it, restores it into a temporary etcd, and compares its hash with the
//! cluster's.

pub mod audit;

use std::path::Path;

use jiff::Timestamp;
use quorate_etcd::{
    Failure,
    snapshot::{SnapshotError, check_free_space},
};
use quorate_util::files::{self, FileError};

use crate::{
    EtcdBinaries, OnProgress, ToolError,
    etcd::database::DATABASE,
    format::layout::{BackupLocation, HashKv, Manifest},
    large_files,
    restore::start_copy,
    store::{Store, StoreError},
};

/// The reason why a backup was not verified.
#[derive(Debug, thiserror::Error)]
pub(crate) enum VerifyError {
    /// The backup cannot be downloaded, or is damaged in the store.
    #[error(transparent)]
    Store(#[from] StoreError),
    /// There is not enough disk space for the test restore.
    #[error(transparent)]
    DiskSpace(#[from] SnapshotError),
    /// `etcdutl` or etcd rejected the data.
    #[error(transparent)]
    Tool(#[from] ToolError),
    /// A request to the temporary etcd failed.
    #[error(transparent)]
    Etcd(#[from] Failure),
    /// The scratch directory cannot be created or deleted.
    #[error(transparent)]
    File(#[from] FileError),
    /// The manifest has no hash to compare with.
    #[error(
        "the member did not return a HashKV during the backup, so there is no hash to compare with; take a \
         new backup"
    )]
    Unknown,
    /// A compaction between the hash and the snapshot made the hashes incomparable.
    #[error(
        "the cluster was compacted to revision {0} during the backup, so the hashes cannot be compared; take \
         a new backup"
    )]
    Compacted(i64),
    /// The backup's data differs from the cluster's.
    #[error(
        "the backup does not match the cluster's data and will never be restored: HashKV at revision \
         {revision} is {found:x}, expected {expected:x}; check the members with `quorate status`, then take \
         a new backup"
    )]
    Differs {
        /// The revision that was compared.
        revision: i64,
        /// The hash of the restored data.
        found: u32,
        /// The hash of the cluster's data.
        expected: u32,
    },
}

/// Verifies a backup in the directory `scratch`, and records the result in its manifest.
///
/// # Errors
/// Returns an error if the backup cannot be shown to match the cluster's data. The backup stays in the store.
pub(super) async fn verify(
    store: &Store,
    location: &BackupLocation,
    manifest: &Manifest,
    binaries: &EtcdBinaries,
    scratch: &Path,
    on_progress: OnProgress<'_>,
) -> Result<Manifest, VerifyError> {
    let dir = scratch.join("verified");
    let file = dir.join("snapshot.db");
    files::create_empty_dir(&dir)?;

    let result = async {
        let secrets = store.secrets(location).await?;
        let expected = secrets.hash_kv.ok_or(VerifyError::Unknown)?;
        check_free_space(&dir, secrets.plain_size)?;
        store.fetch(location, manifest, Some(&file), on_progress).await?;

        on_progress("verifying", 0, 0);
        compare(manifest, Some(expected), binaries, &file, &dir).await
    }
    .await;

    match &result {
        Ok(verified) => store.publish(location, verified).await?,
        Err(VerifyError::Differs { .. } | VerifyError::Store(StoreError::Damaged { .. })) => {
            store
                .publish(location, &Manifest { is_damaged: true, ..manifest.clone() })
                .await?;
        }
        // A full disk or an unreachable store does not mean that the backup is bad.
        Err(_) => {}
    }

    for large in [file, dir.join(DATABASE)] {
        // The file may not exist, and removing the directory deletes whatever remains.
        let _ = large_files::shrink(&large).await;
    }
    files::remove_dir(&dir)?;

    result
}

/// Starts a temporary etcd on a snapshot and compares its hash with `expected`, if that is known. Returns the manifest
/// marked as verified.
pub(crate) async fn compare(
    manifest: &Manifest,
    expected: Option<HashKv>,
    binaries: &EtcdBinaries,
    file: &Path,
    dir: &Path,
) -> Result<Manifest, VerifyError> {
    let etcd = start_copy(binaries, file, dir, &[]).await?;
    // Do this immediately, because an expiring lease would add a revision that the snapshot does not have.
    let revision = etcd.report().await?.revision;

    if let Some(expected) = expected {
        let (current, (mut found, compacted)) = etcd.client().current_hash_kv().await?;
        if compacted != expected.compacted {
            etcd.stop().await?;
            return Err(VerifyError::Compacted(compacted));
        }

        if current != expected.revision {
            (found, _) = etcd.client().hash_kv(expected.revision).await?;
        }
        if found != expected.hash {
            etcd.stop().await?;
            return Err(VerifyError::Differs { revision: expected.revision, found, expected: expected.hash });
        }
    }

    let authentication = etcd.has_authentication().await.ok();
    etcd.stop().await?;

    Ok(Manifest {
        revision,
        highest_revision: revision,
        authentication,
        verified: Some(Timestamp::now()),
        ..manifest.clone()
    })
}
