//! Bringing a backup to where it is restored, and what was recorded after it.

use std::path::{Path, PathBuf};

use super::{
    Found, Programs, Watch,
    log::{ReplayError, Replayed, replay},
    store::{Store, StoreError},
};
use crate::etcd::snapshot::{SnapshotError, check_room};

/// Why it is not there.
#[derive(Debug, thiserror::Error)]
pub enum FetchError {
    /// It can't be fetched, or is damaged.
    #[error(transparent)]
    Store(#[from] StoreError),
    /// There is too little room.
    #[error(transparent)]
    Room(#[from] SnapshotError),
    /// What was recorded can't be added.
    #[error("what was recorded after the backup can't be added: {0}")]
    Replay(#[from] ReplayError),
}

/// What can be restored.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Fetched {
    /// The snapshot.
    pub file: PathBuf,
    /// How far the log led, if there was any.
    pub replayed: Option<Replayed>,
}

/// Makes a snapshot in a folder, of the data as it was at the moment that was asked for.
///
/// # Errors
/// When the store does not give it, or there is too little room.
pub async fn fetch(
    store: &Store,
    found: &Found,
    programs: &Programs,
    folder: &Path,
    watch: Watch<'_>,
) -> Result<Fetched, FetchError> {
    check_room(folder, found.manifest.size)?;
    let file = folder.join("snapshot.db");
    store.fetch(&found.place, &found.manifest, &file, watch).await?;
    let segments = &found.chain.segments;
    if segments.is_empty() {
        return Ok(Fetched { file, replayed: None });
    }
    let work = folder.join("replay");
    let replayed = replay((store, segments), found.until, programs, (&file, &work), watch).await?;
    Ok(Fetched { file, replayed: Some(replayed) })
}
