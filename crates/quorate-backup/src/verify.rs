//! Proving a backup: it is fetched again and restored, and an etcd on it has to hold what the cluster held.

use std::path::Path;

use jiff::Timestamp;
use quorate_etcd::{
    Failure,
    snapshot::{SnapshotError, check_room},
};
use quorate_util::files::{self, FileError};

use super::{
    OnProgress, Programs, ToolError, flush,
    layout::{Manifest, Place},
    restore::{DATABASE, start_copy},
    store::{Store, StoreError},
};

/// Why a backup is not verified.
#[derive(Debug, thiserror::Error)]
pub enum VerifyError {
    /// It can't be fetched, or is damaged in the store.
    #[error(transparent)]
    Store(#[from] StoreError),
    /// There is too little room to restore it.
    #[error(transparent)]
    Room(#[from] SnapshotError),
    /// It can't be restored, or etcd does not run with it.
    #[error(transparent)]
    Tool(#[from] ToolError),
    /// The etcd on it does not answer.
    #[error(transparent)]
    Etcd(#[from] Failure),
    /// The folder for it can't be made or deleted.
    #[error(transparent)]
    File(#[from] FileError),
    /// Nobody knows what it should hold.
    #[error(
        "no member told its HashKV while the backup was taken, so there is nothing to compare with; take another one"
    )]
    Unknown,
    /// The two can't be compared.
    #[error(
        "the cluster compacted its history up to revision {0} while the backup was taken, so that the two can't be compared; \
         take another one"
    )]
    Compacted(i64),
    /// It holds something else.
    #[error(
        "it does not hold what the cluster held: at revision {revision} HashKV is {found:x} instead of {expected:x}. It will never \
         be restored; compare the members (`quorate status`) and take another one"
    )]
    Differs {
        /// The revision that was compared.
        revision: i64,
        /// The hash of the restored data.
        found: u32,
        /// That of the cluster.
        expected: u32,
    },
}

/// Verifies a backup below the folder `scratch`, and notes the result in the manifest.
///
/// # Errors
/// When it can't be proven to hold what the cluster held. It stays in the store.
pub(super) async fn verify(
    store: &Store,
    place: &Place,
    manifest: &Manifest,
    programs: &Programs,
    scratch: &Path,
    on_progress: OnProgress<'_>,
) -> Result<Manifest, VerifyError> {
    let folder = scratch.join("verified");
    let file = folder.join("snapshot.db");
    files::make_empty(&folder)?;
    let compared = async {
        check_room(&folder, manifest.size)?;
        store.fetch(place, manifest, &file, on_progress).await?;
        on_progress("verifying", 0, 0);
        compare(manifest, programs, &file, &folder).await
    }
    .await;
    match &compared {
        Ok(verified) => store.publish(place, verified).await?,
        Err(VerifyError::Differs { .. } | VerifyError::Store(StoreError::Damaged { .. })) => {
            store.publish(place, &Manifest { bad: true, ..manifest.clone() }).await?;
        }
        // A full disk or a store that is away says nothing against the backup.
        Err(_) => {}
    }
    for large in [file, folder.join(DATABASE)] {
        // It may never have been made, and what is left of it goes with the folder.
        let _ = flush::shrink(&large).await;
    }
    files::remove_folder(&folder)?;
    compared
}

/// Runs an etcd on a snapshot, and gives the manifest with what that has shown.
async fn compare(
    manifest: &Manifest,
    programs: &Programs,
    file: &Path,
    folder: &Path,
) -> Result<Manifest, VerifyError> {
    let expected = manifest.hash_kv.ok_or(VerifyError::Unknown)?;
    let alone = start_copy(programs, file, folder, &[]).await?;
    // At once: a lease that runs out makes a revision that the snapshot does not have.
    let revision = alone.report().await?.revision;
    let (current, (mut found, compacted)) = alone.client().current_hash_kv().await?;
    if compacted != expected.compacted {
        return Err(VerifyError::Compacted(compacted));
    }
    if current != expected.revision {
        (found, _) = alone.client().hash_kv(expected.revision).await?;
    }
    let authentication = alone.has_authentication().await;
    alone.end().await?;
    if found != expected.hash {
        return Err(VerifyError::Differs { revision: expected.revision, found, expected: expected.hash });
    }
    Ok(Manifest {
        revision,
        highest_revision: revision,
        authentication: Some(authentication),
        verified: Some(Timestamp::now()),
        ..manifest.clone()
    })
}
