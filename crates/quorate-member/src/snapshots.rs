//! Snapshots taken before a change of the minor version, with one file for each target version.

use std::{
    collections::BTreeMap,
    fs,
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use jiff::Timestamp;
use parking_lot::Mutex;
use quorate_etcd::{Credentials, snapshot};
use quorate_plan::{Snapshot, SnapshotState, version::Minor};

use crate::v2::Precheck;

/// How long a snapshot stays, so that a problem with the new version has time to show.
const RETENTION: Duration = Duration::from_secs(7 * 24 * 3600);

/// A directory of snapshots. Running and failed snapshots are tracked only in memory, so only complete files
/// are reported after a restart.
#[derive(Debug)]
pub struct Snapshots {
    dir: PathBuf,
    attempts: Mutex<BTreeMap<Minor, SnapshotState>>,
}

impl Snapshots {
    /// Uses `dir` for snapshots. The directory is created with the first snapshot.
    pub fn new(dir: PathBuf) -> Self {
        Self { dir, attempts: Mutex::default() }
    }

    fn path(&self, to: Minor) -> PathBuf {
        self.dir.join(format!("before-{to}.db"))
    }

    /// Returns whether a file name is that of a snapshot, complete or not.
    pub fn is_own_file(name: &str) -> bool {
        let Some((version, "db" | "part")) =
            name.strip_prefix("before-").and_then(|rest| rest.rsplit_once('.'))
        else {
            return false;
        };
        Minor::ALL.iter().any(|minor| minor.to_string() == version)
    }

    /// Starts saving a snapshot of the member at `client_url` in the background. Does nothing if a snapshot
    /// for the version `to` is already running.
    pub fn begin(self: &Arc<Self>, client_url: String, credentials: Credentials, to: Minor) {
        self.begin_after(None, client_url, credentials, to);
    }

    /// Like [`Self::begin`], but the snapshot fails if `precheck` finds v2 data. No version changes without a snapshot.
    pub fn begin_after(
        self: &Arc<Self>,
        precheck: Option<Precheck>,
        client_url: String,
        credentials: Credentials,
        to: Minor,
    ) {
        let previous = self.attempts.lock().insert(to, SnapshotState::Running);
        if previous == Some(SnapshotState::Running) {
            return;
        }

        let this = Arc::clone(self);
        tokio::spawn(async move {
            if let Some(precheck) = precheck
                && let Some(reason) = precheck.obstacle(&this.dir.join(".v2-check")).await
            {
                return this.record_result(to, Err(reason.to_owned()));
            }

            let saved = snapshot::save(&client_url, &credentials, &this.path(to)).await;
            this.record_result(to, saved.map_err(|error| error.to_string()));
        });
    }

    fn record_result(&self, to: Minor, saved: Result<u64, String>) {
        let path = self.path(to);
        let mut attempts = self.attempts.lock();
        match saved {
            Ok(bytes) => {
                tracing::info!(path = %path.display(), bytes, "saved snapshot");
                attempts.remove(&to);
            }
            Err(error) => {
                tracing::warn!(path = %path.display(), error, "failed to save snapshot");
                attempts.insert(to, SnapshotState::Failed { at: Timestamp::now(), reason: error });
            }
        }
    }

    /// Deletes the snapshots that are older than [`RETENTION`].
    pub(crate) fn expire(&self) {
        // The lock keeps a new snapshot from taking the place of an expired one meanwhile.
        let attempts = self.attempts.lock();
        for to in Minor::ALL {
            let path = self.path(to);
            if attempts.contains_key(&to) || !is_expired(&path) {
                continue;
            }

            match fs::remove_file(&path) {
                Ok(()) => tracing::info!(path = %path.display(), "deleted expired snapshot"),
                Err(error) => {
                    tracing::debug!(path = %path.display(), %error, "failed to delete expired snapshot");
                }
            }
        }
    }

    /// Returns the running, failed and saved snapshots.
    pub fn seen(&self) -> Vec<Snapshot> {
        let attempts = self.attempts.lock();
        Minor::ALL
            .into_iter()
            .filter_map(|to| {
                let state = attempts.get(&to).cloned().or_else(|| self.saved_state(to))?;
                Some(Snapshot { to, state })
            })
            .collect()
    }

    fn saved_state(&self, to: Minor) -> Option<SnapshotState> {
        let modified = fs::metadata(self.path(to)).and_then(|meta| meta.modified()).ok()?;
        Some(SnapshotState::Taken { at: Timestamp::try_from(modified).ok()? })
    }
}

fn is_expired(path: &Path) -> bool {
    let Ok(modified) = fs::metadata(path).and_then(|meta| meta.modified()) else {
        return false;
    };
    modified.elapsed().is_ok_and(|age| age > RETENTION)
}
