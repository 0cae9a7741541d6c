//! A member that begins with a backup, as the first of its cluster: it gets its data before etcd starts for the first time.
//!
//! The volume is marked before the data appears on it. Whatever ends the guard in between, the operator then sees a member that
//! lost its data before its cluster formed, and begins anew.

use std::{
    fs,
    io::ErrorKind,
    path::{Path, PathBuf},
    sync::atomic::{AtomicU64, Ordering},
    time::Duration,
};

use super::{protocol::Phase, run::Guard};
use crate::{
    backup::{
        self, FetchError, FindError, Programs, Restored, SalvageError, Seed, Source, ToolError, data_in,
        find,
        pod::SETTINGS,
        store::{Store, StoreError, environment, settings_in},
    },
    files::{self, FileError},
};

/// How long a store that fails is left alone.
const RETRY_INTERVAL: Duration = Duration::from_secs(20);

/// Why a member does not get its data.
#[derive(Debug, thiserror::Error)]
enum RestoreError {
    #[error(transparent)]
    Find(#[from] FindError),
    #[error(transparent)]
    Store(#[from] StoreError),
    #[error(transparent)]
    Fetch(#[from] FetchError),
    #[error(transparent)]
    Tool(#[from] ToolError),
    #[error(transparent)]
    Salvage(#[from] SalvageError),
    #[error(transparent)]
    File(#[from] FileError),
    #[error("{0}")]
    Unmarked(String),
}

impl Guard {
    /// Makes the data of the member from a backup, however often that takes.
    pub(super) async fn restore(&self, source: &Source) {
        loop {
            match self.try_restore(source).await {
                Ok(Restored { revision, leases, .. }) => {
                    tracing::info!(revision, leases, "the member has the data of the backup");
                    return;
                }
                Err(error) => {
                    let why = format!("the backup can't be restored: {error}; it is tried again");
                    self.state.show(Phase::Waiting, Some(why));
                    tokio::time::sleep(RETRY_INTERVAL).await;
                }
            }
        }
    }

    async fn try_restore(&self, source: &Source) -> Result<Restored, RestoreError> {
        let (state, assignment) = (&self.state, &self.state.assignment);
        let folder = state.markers.restoring();
        clear(&folder)?;
        fs::create_dir_all(&folder).map_err(|error| FileError::io("creating", &folder, error))?;
        let programs = Programs::beside(&self.etcd)?;
        let (file, newest) = match &data_in(source.url.as_ref())[..] {
            [data] => {
                let watch = |what: &'static str, _, _| {
                    state.show(Phase::Waiting, Some(format!("{what} the data that a member left")));
                };
                (backup::salvage(&programs, data, &folder, &watch).await?.file, None)
            }
            _ => {
                let (file, newest) = self.fetch(source, &programs, &folder).await?;
                (file, Some(newest))
            }
        };
        state.show(Phase::Waiting, Some("restoring the data".to_owned()));
        let admission = state.admission();
        let mut told = admission.iter().flat_map(|one| &one.initial_cluster);
        let own = told.find(|peer| peer.name == assignment.name.0);
        let seed = Seed {
            name: &assignment.name,
            peer_url: own.map_or(&assignment.peer_url, |own| &own.url),
            token: admission.as_ref().map_or("", |one| &one.token),
            folder: &folder,
        };
        let restored = backup::restore(&programs, &file, &seed, newest.as_slice()).await?;
        self.mark(true).map_err(RestoreError::Unmarked)?;
        let data = state.markers.data();
        // It may be there, and is empty: etcd was never started on it.
        let _ = fs::remove_dir(&data);
        files::rename(&folder.join("data"), &data)?;
        clear(&folder)?;
        Ok(restored)
    }

    /// Fetches a backup. Gives the file, and the highest revision that is known of the cluster that it is of.
    async fn fetch(
        &self,
        source: &Source,
        programs: &Programs,
        folder: &Path,
    ) -> Result<(PathBuf, i64), RestoreError> {
        let settings = [environment(), settings_in(SETTINGS.as_ref())?].concat();
        let store = Store::open(&source.url, &settings)?;
        let found = find(&store, source).await?;
        if let Some(missing) = found.missing() {
            tracing::warn!("{missing}");
        }
        let address = store.address(&found.place);
        let shown = AtomicU64::new(u64::MAX);
        let watch = |what: &'static str, done: u64, total: u64| {
            let tenths = done.saturating_mul(10) / total.max(1);
            if shown.swap(tenths, Ordering::Relaxed) != tenths {
                let text = format!("{what} the backup {address}: {tenths}0 %");
                self.state.show(Phase::Waiting, Some(text));
            }
        };
        let fetched = backup::fetch(&store, &found, programs, folder, &watch).await?;
        if let Some(replayed) = fetched.replayed {
            tracing::info!("what was recorded after the backup is added: the data is {replayed}");
        }
        Ok((fetched.file, found.newest))
    }
}

fn clear(folder: &Path) -> Result<(), FileError> {
    match fs::remove_dir_all(folder) {
        Err(error) if error.kind() != ErrorKind::NotFound => Err(FileError::io("deleting", folder, error)),
        _ => Ok(()),
    }
}
