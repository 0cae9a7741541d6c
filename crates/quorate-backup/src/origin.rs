//! Runs a complete restore on any platform: finds and fetches the data, replays the change log, and creates
//! the data directory of the first member.

use std::{
    fmt,
    path::{Path, PathBuf},
};

use quorate_etcd::snapshot::{SnapshotError, check_room};
use quorate_plan::MemberName;
use quorate_util::files::{self, FileError};

use super::{
    OnProgress,
    alone::{Programs, ToolError},
    find::{FindError, Found, Source, find},
    layout::{ChoiceError, Until},
    replay::{ReplayError, replay},
    restore::{Restored, Seed, SourceError, check, restore},
    salvage::{SalvageError, data_in, salvage},
    store::{Store, StoreError},
};

/// An error restoring a cluster.
#[derive(Debug, thiserror::Error)]
pub enum RestoreError {
    /// No suitable backup was found.
    #[error(transparent)]
    Find(#[from] FindError),
    /// The source contains several data directories.
    #[error("found the data directories of several members; specify one of {0:?}")]
    Several(Vec<PathBuf>),
    /// A recovery target was given for a source without a change log.
    #[error(
        "{0} holds a single point in time, so it cannot be restored to a time or revision; omit the target"
    )]
    OneMoment(String),
    /// The snapshot file is unreadable or incomplete.
    #[error(transparent)]
    Source(#[from] SourceError),
    /// The backup cannot be fetched, or is damaged.
    #[error(transparent)]
    Store(#[from] StoreError),
    /// The data directory cannot be converted to a snapshot.
    #[error(transparent)]
    Salvage(#[from] SalvageError),
    /// There is not enough disk space.
    #[error(transparent)]
    Room(#[from] SnapshotError),
    /// The change log cannot be replayed.
    #[error("cannot replay the change log: {0}")]
    Replay(#[from] ReplayError),
    /// `etcdutl` or etcd rejected the data.
    #[error(transparent)]
    Tool(#[from] ToolError),
    /// A file operation failed.
    #[error(transparent)]
    File(#[from] FileError),
}

/// The source of the data for a restore.
#[derive(Debug)]
pub enum Origin {
    /// A snapshot file from `etcdctl snapshot save`.
    File(PathBuf),
    /// A snapshot in an object store, and its size. The store's URL names the object itself.
    Object(Store, u64),
    /// The data directory of a stopped etcd.
    Folder(PathBuf),
    /// A snapshot of the data of a surviving member of this cluster.
    Survivor(MemberName, PathBuf),
    /// A backup, and the change log from there to the recovery target.
    Backup(Store, Box<Found>, Option<Until>),
}

/// The data of an [`Origin`], as a local snapshot.
#[derive(Debug)]
pub struct Fetched {
    /// The path of the snapshot.
    pub file: PathBuf,
    /// Notes for the user, as in [`Restored::notes`].
    pub notes: Vec<(String, String)>,
    /// The highest revision in the cluster's newest backup.
    pub newest: Option<i64>,
}

impl Origin {
    /// Resolves a source, and checks its integrity as far as possible without downloading it.
    ///
    /// # Errors
    /// Returns an error if the source has nothing that can be restored.
    pub async fn find(source: &Source, settings: &[(String, String)]) -> Result<Self, RestoreError> {
        let path = Path::new(source.url.strip_prefix("file://").unwrap_or(&source.url));
        let origin = match &data_in(path)[..] {
            [] if path.is_file() => Self::File(check(path).await.map(|()| path.to_owned())?),
            [] => {
                let store = Store::open(&source.url, settings)?;
                match find(&store, source).await {
                    Ok(found) => return Ok(Self::Backup(store, Box::new(found), source.at)),
                    Err(empty @ FindError::Choice(_, ChoiceError::Empty)) => {
                        let size = store.object_size().await.ok_or(empty)?;
                        Self::Object(store, size)
                    }
                    Err(error) => return Err(error.into()),
                }
            }
            [data] => Self::Folder(data.clone()),
            several => return Err(RestoreError::Several(several.to_vec())),
        };
        if source.at.is_some() { Err(RestoreError::OneMoment(origin.to_string())) } else { Ok(origin) }
    }

    /// Creates the data directory of the seed member, with revisions above `seen`. The directory is unusable
    /// unless this call succeeds.
    ///
    /// # Errors
    /// Returns an error if the data cannot be fetched, or etcd rejects it.
    pub async fn restore(
        &self,
        programs: &Programs,
        seed: &Seed<'_>,
        seen: Option<i64>,
        on_progress: OnProgress<'_>,
    ) -> Result<Restored, RestoreError> {
        let work = seed.folder.join("fetched");
        files::make_empty(&work)?;
        let Fetched { file, notes, newest } = self.fetch(programs, &work, on_progress).await?;
        on_progress("restoring", 0, 0);
        let mut restored = restore(programs, &file, seed, seen.max(newest)).await?;
        files::remove_folder(&work)?;
        restored.notes.splice(..0, notes);
        Ok(restored)
    }

    /// Returns the data as one local snapshot, which is created in the directory `work` unless it exists
    /// already.
    ///
    /// # Errors
    /// Returns an error if the data cannot be fetched, or the change log cannot be replayed.
    pub async fn fetch(
        &self,
        programs: &Programs,
        work: &Path,
        on_progress: OnProgress<'_>,
    ) -> Result<Fetched, RestoreError> {
        let mut newest = None;
        let mut notes = vec![("restored".into(), self.to_string())];
        let mut file = work.join("snapshot.db");
        match self {
            Self::File(there) | Self::Survivor(_, there) => file.clone_from(there),
            Self::Folder(data) => file = salvage(programs, data, work, on_progress).await?.file,
            Self::Object(store, size) => {
                check_room(work, *size)?;
                store.download(store.prefix(), *size, &file, on_progress).await?;
            }
            Self::Backup(store, found, until) => {
                newest = found.newest;
                check_room(work, found.manifest.size)?;
                store.fetch(&found.place, &found.manifest, &file, on_progress).await?;
                if !found.chain.segments.is_empty() {
                    let log = (store, &found.chain.segments[..]);
                    let replayed =
                        replay(log, *until, programs, (&file, &work.join("replay")), on_progress).await?;
                    notes.push(("replayed".into(), replayed.to_string()));
                }
            }
        }
        Ok(Fetched { file, notes, newest })
    }
}

impl fmt::Display for Origin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::File(path) | Self::Folder(path) => path.display().fmt(f),
            Self::Object(store, _) => f.write_str(&store.named(store.prefix())),
            Self::Survivor(name, _) => write!(f, "the data of member {name}"),
            Self::Backup(store, found, _) => {
                let Found { place, manifest, chain, missing, .. } = &**found;
                let verified = if manifest.verified.is_some() { "" } else { ", NOT VERIFIED" };
                write!(
                    f,
                    "{} (cluster {}, revision {}{verified})",
                    store.address(place),
                    place.owner,
                    manifest.revision
                )?;
                if !chain.segments.is_empty() {
                    f.write_str(" plus the change log")?;
                }
                missing.iter().try_for_each(|what| write!(f, "; {what}"))
            }
        }
    }
}
