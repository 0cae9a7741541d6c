//! Runs a complete restore on any platform: finds and fetches the data, replays the change log, and creates
//! the data directory of the first member.

use std::{
    fmt,
    io::Read,
    path::{Path, PathBuf},
};

use quorate_etcd::snapshot::{SnapshotError, check_free_space};
use quorate_plan::MemberName;
use quorate_util::files::{self, FileError};

use super::{
    ClientAccess, Restored, Seed, SourceError, check,
    find::{FindError, FoundBackup, Source, find},
    index_at,
    replay::{ReplayError, replay},
    restore,
    salvage::{SalvageError, data_in, salvage},
};
use crate::{
    OnProgress,
    etcd::{
        database,
        temporary::{EtcdBinaries, ToolError},
    },
    format::{
        encoding::is_encoded,
        keys::Identities,
        layout::{ChoiceError, RecoveryTarget},
    },
    log::{Digests, SegmentName},
    store::{Store, StoreError},
    timeline::{Branch, Lineage, Refusal, Selection},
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
        "{0} holds a single point in time, so it cannot be restored to a time, a revision or a timeline; omit the target"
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

/// An error resolving the source of a restore.
#[derive(Debug, thiserror::Error)]
pub enum SelectError {
    /// The backup store at this URL cannot provide what was requested.
    #[error("{0}: {1}")]
    Refused(String, #[source] Refusal),
    /// The source cannot be read.
    #[error(transparent)]
    Restore(#[from] RestoreError),
}

/// The source of the data for a restore.
#[derive(Debug)]
pub enum Origin {
    /// A snapshot file from `etcdctl snapshot save`.
    File(PathBuf),
    /// A snapshot in an object store or an encoded snapshot file, and its size. The store's URL names the object itself.
    Object(Store, u64),
    /// The data directory of a stopped etcd.
    DataDir(PathBuf),
    /// A snapshot of the data of a surviving member of this cluster.
    Survivor(MemberName, PathBuf),
    /// A backup, and the change log from there to the recovery target.
    Backup(Store, Box<FoundBackup>, Option<RecoveryTarget>),
}

/// The data of an [`Origin`], as a local snapshot.
#[derive(Debug)]
pub struct Fetched {
    /// The path of the snapshot.
    pub file: PathBuf,
    /// Notes for the user, as in [`Restored::notes`].
    pub notes: Vec<(String, String)>,
    /// The highest revision that the backup store has of the cluster.
    pub newest: Option<i64>,
    /// The timeline and the revision of the data, if it is from a backup store.
    pub parent: Option<Branch>,
    /// A raft index that the store shows the cluster to have reached, or 0.
    pub raft_index: u64,
}

impl Origin {
    /// Resolves a source for a new cluster, as [`Self::select`] does without a selection.
    ///
    /// # Errors
    /// Returns an error if the source has nothing that can be restored.
    pub async fn find(source: &Source, settings: &[(String, String)]) -> Result<Self, RestoreError> {
        let error = match Self::select(source, &Selection::default(), settings).await {
            Ok(Some(origin)) => return Ok(origin),
            Err(SelectError::Restore(error)) => return Err(error),
            Ok(None) | Err(SelectError::Refused(_, Refusal::NoDirectory)) => ChoiceError::Empty,
            Err(SelectError::Refused(_, Refusal::NoBackup(error))) => error,
            Err(SelectError::Refused(url, refusal)) => {
                return Err(StoreError::Failed {
                    operation: "reading",
                    location: url,
                    reason: refusal.to_string(),
                }
                .into());
            }
        };

        Err(FindError::Choice(source.url.clone(), error).into())
    }

    /// Resolves a source, and checks its integrity as far as possible without downloading it. Returns `None` if
    /// the restore is optional and the store has nothing of the cluster.
    ///
    /// # Errors
    /// Returns an error if the source cannot be read, or cannot provide exactly what was requested.
    pub async fn select(
        source: &Source,
        selection: &Selection,
        settings: &[(String, String)],
    ) -> Result<Option<Self>, SelectError> {
        let refused = |refusal| Err(SelectError::Refused(source.url.clone(), refusal));
        let path = Path::new(source.url.strip_prefix("file://").unwrap_or(&source.url));

        let origin = match &data_directories(path)[..] {
            [] if path.is_file() => Self::from_file(path, &source.url, settings).await?,
            [] => {
                let store = Store::open(&source.url, settings).map_err(RestoreError::from)?;
                match find(&store, source, selection).await.map_err(RestoreError::from)? {
                    Ok(found) => return Ok(Some(Self::Backup(store, Box::new(found), source.at))),
                    Err(Refusal::NoBackup(ChoiceError::Empty)) => {}
                    Err(refusal) => return refused(refusal),
                }

                match store.object_size().await.map_err(RestoreError::from)? {
                    Some(size) => Self::Object(store, size),
                    // A directory that does not exist may be a volume that is not mounted.
                    None if store.is_missing() => return refused(Refusal::NoDirectory),
                    None if selection.optional && selection.timeline.is_none() => {
                        return match store.loose_snapshot().await.map_err(RestoreError::from)? {
                            Some(url) => refused(Refusal::Snapshot(url)),
                            None => Ok(None),
                        };
                    }
                    None => return refused(Refusal::NoBackup(ChoiceError::Empty)),
                }
            }
            [data] => Self::DataDir(data.clone()),
            several => return Err(RestoreError::Several(several.to_vec()).into()),
        };

        if source.at.is_some() || selection.timeline.is_some() {
            return Err(RestoreError::OneMoment(origin.to_string()).into());
        }

        Ok(Some(origin))
    }

    async fn from_file(path: &Path, url: &str, settings: &[(String, String)]) -> Result<Self, RestoreError> {
        if let Some(size) = encoded_size(path) {
            return Ok(Self::Object(Store::open(url, settings)?, size));
        }

        check(path).await?;
        Ok(Self::File(path.to_owned()))
    }

    /// Supplies the private keys for encrypted data, and tries them on the backup and on both ends of the change log,
    /// so that a wrong key shows before any long work.
    ///
    /// # Errors
    /// Returns an error for which [`StoreError::needs_key`] holds if a key is missing. Damage is left to the restore.
    pub async fn unlock(self, identities: Identities) -> Result<Self, StoreError> {
        match self {
            Self::Object(store, size) => {
                let store = store.with_identities(identities);
                store.check_object_key(size).await?;
                Ok(Self::Object(store, size))
            }
            Self::Backup(store, found, at) => {
                let store = store.with_identities(identities);
                ignore_damage(store.secrets(&found.location).await)?;

                let mut segments = found.chain.segments.iter();
                for name in [segments.next(), segments.next_back()].into_iter().flatten() {
                    ignore_damage(store.next_segment(name, &mut Digests::new()).await)?;
                }

                Ok(Self::Backup(store, found, at))
            }
            Self::File(_) | Self::DataDir(_) | Self::Survivor(..) => Ok(self),
        }
    }

    /// Creates the data directory of the seed member, with revisions above `seen`. The directory is unusable
    /// unless this call succeeds. Also returns [`Fetched::parent`].
    /// `clients` is awaited after the data was fetched, because the former cluster keeps serving meanwhile.
    ///
    /// # Errors
    /// Returns an error if the data cannot be fetched, or etcd rejects it.
    pub async fn restore(
        &self,
        binaries: &EtcdBinaries,
        seed: &Seed<'_>,
        seen: Option<i64>,
        clients: impl Future<Output = ClientAccess>,
        on_progress: OnProgress<'_>,
    ) -> Result<(Restored, Option<Branch>), RestoreError> {
        let work = seed.dir.join("fetched");
        files::create_empty_dir(&work)?;
        let Fetched { file, notes, newest, parent, raft_index } =
            self.fetch(binaries, &work, on_progress).await?;

        on_progress("restoring", 0, 0);
        let clients = clients.await.with_index(raft_index);
        let mut restored = restore(clients, binaries, &file, seed, seen.max(newest)).await?;
        files::remove_dir(&work)?;

        restored.notes.splice(..0, notes);
        Ok((restored, parent))
    }

    /// Returns the data as one local snapshot, which is created in the directory `work` unless it exists
    /// already.
    ///
    /// # Errors
    /// Returns an error if the data cannot be fetched, or the change log cannot be replayed.
    pub async fn fetch(
        &self,
        binaries: &EtcdBinaries,
        work: &Path,
        on_progress: OnProgress<'_>,
    ) -> Result<Fetched, RestoreError> {
        let mut file = work.join("snapshot.db");
        let mut notes = vec![("restored".into(), self.to_string())];

        match self {
            Self::File(path) | Self::Survivor(_, path) => file.clone_from(path),
            Self::DataDir(data) => {
                let salvaged = Box::pin(salvage(binaries, data, work, on_progress)).await?;
                file = salvaged.file;
                notes.extend(salvaged.loss.map(|loss| ("lost".to_owned(), loss)));
            }
            Self::Object(store, size) => {
                check_free_space(work, *size)?;
                store.download(store.prefix(), *size, Some(&file), on_progress).await?;
            }
            Self::Backup(store, found, _) => {
                return fetch_backup(store, found, binaries, work, on_progress).await;
            }
        }

        Ok(Fetched { file, notes, newest: None, parent: None, raft_index: 0 })
    }
}

/// Returns the data directories that a path means. Users also name the subdirectory `member` of a data directory.
fn data_directories(path: &Path) -> Vec<PathBuf> {
    if path.ends_with("member")
        && let Some(parent) = path.parent()
        && data_in(parent).contains(&parent.into())
    {
        return vec![parent.into()];
    }

    data_in(path)
}

fn ignore_damage<T>(result: Result<T, StoreError>) -> Result<(), StoreError> {
    match result {
        Err(error) if !error.is_unusable_object() => Err(error),
        _ => Ok(()),
    }
}

/// Fetches a backup and replays the change log. Passes over a snapshot or a segment that turns out to be unusable.
async fn fetch_backup(
    store: &Store,
    found: &FoundBackup,
    binaries: &EtcdBinaries,
    work: &Path,
    on_progress: OnProgress<'_>,
) -> Result<Fetched, RestoreError> {
    let mut found = found.clone();
    loop {
        match fetch_and_replay(store, &found, binaries, work, on_progress).await {
            Err(RestoreError::Store(error) | RestoreError::Replay(ReplayError::Store(error))) => {
                files::remove(&work.join("snapshot.db"))?;
                found = substitute(store, &found, error).await?;
            }
            result => return result,
        }
    }
}

async fn fetch_and_replay(
    store: &Store,
    found: &FoundBackup,
    binaries: &EtcdBinaries,
    work: &Path,
    on_progress: OnProgress<'_>,
) -> Result<Fetched, RestoreError> {
    let file = work.join("snapshot.db");
    let secrets = store.secrets(&found.location).await?;
    check_free_space(work, secrets.plain_size)?;
    store.fetch(&found.location, &found.manifest, Some(&file), on_progress).await?;

    // The replay resets the index in the file.
    let raft_index = index_at(database::raft_index(&file).await, found.manifest.revision, found.newest);

    let mut notes = vec![("restored".into(), describe(store, found))];
    if !found.chain.segments.is_empty() {
        let log = (store, &found.chain.segments[..], secrets.recent);
        let paths = (&*file, &*work.join("replay"));
        let replayed = replay(log, found.branch.revision, binaries, paths, on_progress).await?;
        notes.push(("replayed".into(), replayed.to_string()));
    }

    notes.extend(Lineage { parent: Some(found.branch), replaces: None }.notes());
    Ok(Fetched { file, notes, newest: found.newest, parent: Some(found.branch), raft_index })
}

/// Chooses again if `error` shows that a part of `found` is damaged, archived or has just expired. No other error, such
/// as a wrong key, leads to other data.
async fn substitute(
    store: &Store,
    found: &FoundBackup,
    error: StoreError,
) -> Result<FoundBackup, StoreError> {
    if found.is_own()
        && error.is_unusable_object()
        && !error.is_archived()
        && !store.is_deleted(&found.location).await
    {
        // A restore must also work with read-only access.
        let _ = store.record_damage(&unusable_key(store, found, &error), true).await;
        let _ = store.record_audit(&found.location, true).await;
    }

    choose_again(store, found, error).await
}

/// Like [`substitute`], without a note of the damage in the store.
pub(crate) async fn choose_again(
    store: &Store,
    found: &FoundBackup,
    mut error: StoreError,
) -> Result<FoundBackup, StoreError> {
    if !error.is_unusable_object() && !store.is_deleted(&found.location).await {
        return Err(error);
    }

    let key = unusable_key(store, found, &error);
    found.without(store, key).await?.map_err(|refusal| {
        if let StoreError::Damaged { reason, .. } | StoreError::Failed { reason, .. } = &mut error {
            *reason = format!("{reason}. Without it, {refusal}");
        }
        error
    })
}

/// Returns the key of the segment or the snapshot that `error` is about.
fn unusable_key(store: &Store, found: &FoundBackup, error: &StoreError) -> String {
    let segment = store.unusable_segment(error, &found.chain.segments);
    segment.map_or_else(|| found.location.snapshot(), SegmentName::key)
}

/// Returns the size of a file if it is compressed or encrypted.
fn encoded_size(path: &Path) -> Option<u64> {
    let mut file = std::fs::File::open(path).ok()?;
    let mut start = [0; 20];
    file.read_exact(&mut start).ok()?;
    if !is_encoded(&start) {
        return None;
    }

    Some(file.metadata().ok()?.len())
}

fn describe(store: &Store, found: &FoundBackup) -> String {
    let FoundBackup { location, manifest, chain, missing, branch, .. } = found;
    let verified = if manifest.verified.is_some() {
        ""
    } else {
        ", NOT VERIFIED"
    };
    let mut text = format!(
        "{} (cluster {}, revision {}{verified})",
        store.address(location),
        location.owner,
        manifest.revision
    );

    if !chain.segments.is_empty() {
        text += &format!(" plus the change log up to revision {}", branch.revision);
    }
    for description in missing {
        text += &format!("; {description}");
    }

    text
}

impl fmt::Display for Origin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::File(path) | Self::DataDir(path) => path.display().fmt(f),
            Self::Object(store, _) => f.write_str(&store.url_for(store.prefix())),
            Self::Survivor(name, _) => write!(f, "the data of member {name}"),
            Self::Backup(store, found, _) => f.write_str(&describe(store, found)),
        }
    }
}
