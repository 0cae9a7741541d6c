//! A member that begins with a backup, as the first of its cluster: it gets its data before etcd starts for the first time.
//!
//! The volume is marked before the data appears on it. Whatever ends the guard in between, the operator then sees a member that
//! lost its data before its cluster formed, and begins anew.

use std::{error::Error, fs, time::Duration};

use quorate_backup::{Origin, Programs, Restored, Seed, Source, pod, progress_text};
use quorate_util::files;

use super::{protocol::Phase, run::Guard};

/// How long a store that fails is left alone.
const RETRY_INTERVAL: Duration = Duration::from_secs(20);

impl Guard {
    /// Makes the data of the member from a backup, however often that takes.
    pub(super) async fn restore(&self, source: &Source) {
        loop {
            let why = match self.try_restore(source).await {
                Ok(restored) => return tracing::info!("{}", restored.message()),
                Err(error) => format!("the backup can't be restored: {error}; it is tried again"),
            };
            self.state.show(Phase::Waiting, Some(why));
            tokio::time::sleep(RETRY_INTERVAL).await;
        }
    }

    async fn try_restore(&self, source: &Source) -> Result<Restored, Box<dyn Error>> {
        let (state, assignment) = (&self.state, &self.state.assignment);
        let folder = state.markers.restoring();
        files::make_empty(&folder)?;
        let programs = Programs::beside(&self.etcd)?;
        let origin = Origin::find(source, &pod::settings()?).await?;
        let admission = state.admission();
        let mut told = admission.iter().flat_map(|one| &one.initial_cluster);
        let own = told.find(|peer| peer.name == assignment.name.0);
        let seed = Seed {
            name: &assignment.name,
            peer_url: own.map_or(&assignment.peer_url, |own| &own.url),
            token: admission.as_ref().map_or("", |one| &one.token),
            folder: &folder,
        };
        let show = |what, done, total| {
            state.show(Phase::Waiting, Some(format!("{}: {origin}", progress_text(what, done, total))));
        };
        let restored = origin.restore(&programs, &seed, source.seen, &show).await?;
        files::write(&state.markers.restored(), &restored.message())?;
        self.mark(true)?;
        let data = state.markers.data();
        // It may be there, and is empty: etcd was never started on it.
        let _ = fs::remove_dir(&data);
        files::rename(&folder.join("data"), &data)?;
        files::remove_folder(&folder)?;
        Ok(restored)
    }
}
