//! Restores a backup onto the volume of a cluster's first member, before etcd first starts.
//!
//! The volume is marked before the data is moved into place. If the guard crashes in between, the operator
//! sees a member that lost its data before the cluster formed, and starts over.

use std::{error::Error, fs, time::Duration};

use quorate_backup::{Origin, Programs, Restored, Seed, Source, pod, progress_text};
use quorate_util::files;

use super::{protocol::Phase, run::Guard};

/// The back-off after a failed restore.
const RETRY_INTERVAL: Duration = Duration::from_secs(20);

impl Guard {
    /// Restores the member's data from a backup, and retries until it succeeds.
    pub(super) async fn restore(&self, source: &Source) {
        loop {
            let why = match self.try_restore(source).await {
                Ok(restored) => return tracing::info!("{}", restored.message()),
                Err(error) => format!("cannot restore the backup: {error}; retrying"),
            };
            self.state.set_phase(Phase::Waiting, Some(why));
            tokio::time::sleep(RETRY_INTERVAL).await;
        }
    }

    async fn try_restore(&self, source: &Source) -> Result<Restored, Box<dyn Error>> {
        let (state, assignment) = (&self.state, &self.state.assignment);
        let dir = state.markers.restoring();
        files::make_empty(&dir)?;
        let programs = Programs::beside(&self.etcd)?;
        let origin = Origin::find(source, &pod::settings()?).await?;
        let admission = state.admission();
        let mut peers = admission.iter().flat_map(|admission| &admission.initial_cluster);
        let own = peers.find(|peer| peer.name == assignment.name.0);
        let seed = Seed {
            name: &assignment.name,
            peer_url: own.map_or(&assignment.peer_url, |own| &own.url),
            token: admission.as_ref().map_or("", |admission| &admission.token),
            folder: &dir,
        };
        let show = |what, done, total| {
            state.set_phase(Phase::Waiting, Some(format!("{}: {origin}", progress_text(what, done, total))));
        };
        let restored = origin.restore(&programs, &seed, source.seen, &show).await?;
        files::write(&state.markers.restored(), &restored.message())?;
        self.mark(true)?;
        let data = state.markers.data();
        // The data directory may exist, but it is empty, because etcd has never started on it.
        let _ = fs::remove_dir(&data);
        files::rename(&dir.join("data"), &data)?;
        files::remove_folder(&dir)?;
        Ok(restored)
    }
}
