//! One restore from beginning to end, the same in a Pod and on one machine: find, fetch, replay, make the first member's data.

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

/// Why data does not come back.
#[derive(Debug, thiserror::Error)]
pub enum RestoreError {
    /// There is no such backup.
    #[error(transparent)]
    Find(#[from] FindError),
    /// It is not clear which data folder is meant.
    #[error("there is the data of several members: name one of {0:?}")]
    Several(Vec<PathBuf>),
    /// A moment was asked of what has only one.
    #[error("{0} has the data of one moment, so no other can be chosen: name none")]
    OneMoment(String),
    /// The file is no whole snapshot.
    #[error(transparent)]
    Source(#[from] SourceError),
    /// The backup can't be fetched, or is damaged.
    #[error(transparent)]
    Store(#[from] StoreError),
    /// The data folder can't be read.
    #[error(transparent)]
    Salvage(#[from] SalvageError),
    /// There is too little room.
    #[error(transparent)]
    Room(#[from] SnapshotError),
    /// The log can't be replayed.
    #[error("what was recorded after the backup can't be added: {0}")]
    Replay(#[from] ReplayError),
    /// etcd does not take the data.
    #[error(transparent)]
    Tool(#[from] ToolError),
    /// A file can't be read, written or deleted.
    #[error(transparent)]
    File(#[from] FileError),
}

/// Where the data of a restore comes from.
#[derive(Debug)]
pub enum Origin {
    /// A file of `etcdctl snapshot save`.
    File(PathBuf),
    /// The same in an object store, whose URL names it, and its size.
    Object(Store, u64),
    /// The data folder of an etcd that does not run.
    Folder(PathBuf),
    /// A snapshot of what a member of this cluster had.
    Survivor(MemberName, PathBuf),
    /// A backup, and the log after it up to a moment.
    Backup(Store, Box<Found>, Option<Until>),
}

/// The data of an origin, on this machine.
#[derive(Debug)]
pub struct Fetched {
    /// The snapshot.
    pub file: PathBuf,
    /// What a person has to know of it, as in [`Restored::notes`].
    pub notes: Vec<(String, String)>,
    /// The highest revision that the store knows of its cluster.
    pub newest: Option<i64>,
}

impl Origin {
    /// Looks what a source names, and whether that is whole, as far as can be told before it is fetched.
    ///
    /// # Errors
    /// When there is nothing to restore.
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

    /// Makes the data of a seed, whose revisions begin beyond `seen`. Its folder is worth nothing until this has ended well.
    ///
    /// # Errors
    /// When the data can't be had, or etcd does not take it.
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

    /// Gives the data as one snapshot, which is made in the folder `work` unless it is one already.
    ///
    /// # Errors
    /// When the data can't be had.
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
                    notes.push(("moment".into(), replayed.to_string()));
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
            Self::Survivor(name, _) => write!(f, "what {name} had"),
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
                    f.write_str(" and what was recorded after it")?;
                }
                missing.iter().try_for_each(|what| write!(f, "; {what}"))
            }
        }
    }
}
