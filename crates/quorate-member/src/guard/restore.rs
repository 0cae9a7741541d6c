//! Restores a backup onto the volume of a cluster's first member, before etcd first starts.
//!
//! The volume is marked before the data is moved into place. If the guard crashes in between, the operator
//! sees a member that lost its data before the cluster formed, and starts over.

use std::{env, error::Error, fs, time::Duration};

use quorate_backup::{
    EtcdBinaries, KeyError, Origin, RestoreError, Restored, Seed, SelectError, Source, SourceError, pod,
    progress_text,
    store::StoreError,
    timeline::{Lineage, Refusal, Selection},
};
use quorate_util::files;

use super::{
    protocol::{Phase, ReasonCode},
    run::Guard,
};

/// The back-off after a failed restore.
const RETRY_INTERVAL: Duration = Duration::from_secs(20);

impl Guard {
    /// Restores the member's data from a backup, and retries until it succeeds. Returns `false` if the restore is
    /// optional and the store has nothing of the cluster.
    pub(super) async fn restore(&self, source: &Source) -> bool {
        loop {
            let (code, reason) = match self.try_restore(source).await {
                Ok(Some(restored)) => {
                    tracing::info!("{}", restored.message());
                    return true;
                }
                Ok(None) => {
                    tracing::info!(
                        store = source.url,
                        "starting empty, because the store has no backup of the cluster"
                    );
                    return false;
                }
                Err(error) if is_refusal(&*error) => {
                    (ReasonCode::RestoreRefused, format!("{}{error}", pod::REFUSED))
                }
                Err(error) => (ReasonCode::Other, format!("cannot restore the backup: {error}; retrying")),
            };
            self.state.set_phase_with_code(Phase::Waiting, Some(reason), code);
            tokio::time::sleep(RETRY_INTERVAL).await;
        }
    }

    async fn try_restore(&self, source: &Source) -> Result<Option<Restored>, Box<dyn Error>> {
        let (state, assignment) = (&self.state, &self.state.assignment);
        let selection: Selection =
            env::var(pod::SELECTION).map_or(Ok(Selection::default()), |text| serde_json::from_str(&text))?;
        let origin = match Origin::select(source, &selection, &pod::settings()?).await {
            // The kubelet has mounted the PVC, so a missing directory on it shows that there is no backup.
            Err(SelectError::Refused(url, Refusal::NoDirectory))
                if selection.optional && selection.timeline.is_none() && url.starts_with(pod::VOLUME) =>
            {
                None
            }
            selected => selected?,
        };
        let Some(origin) = origin else {
            self.mark(true)?;
            return Ok(None);
        };
        let origin = origin.unlock(pod::identities()?).await.map_err(RestoreError::from)?;
        let dir = state.markers.restoring();
        files::create_empty_dir(&dir)?;
        let binaries = EtcdBinaries::locate(&self.etcd)?;
        let admission = state.admission();
        let mut peers = admission.iter().flat_map(|admission| &admission.initial_cluster);
        let own_peer = peers.find(|peer| peer.name == assignment.name.0);
        let seed = Seed {
            name: &assignment.name,
            peer_url: own_peer.map_or(&assignment.peer_url, |own| &own.url),
            token: admission.as_ref().map_or("", |admission| &admission.token),
            folder: &dir,
        };
        let show = |stage, done, total| {
            let progress = format!("{}: {origin}", progress_text(stage, done, total));
            state.set_phase_with_code(Phase::Waiting, Some(progress), ReasonCode::Restoring);
        };
        let (mut restored, parent) = origin.restore_with_parent(&binaries, &seed, source.seen, &show).await?;
        restored.notes.extend(Lineage::replacing(selection.replaces));
        let lineage = Lineage { parent, replaces: selection.replaces.map(Into::into) };
        files::write(&state.markers.lineage(), &serde_json::to_string(&lineage)?)?;
        files::write(&state.markers.restored(), &restored.message())?;
        self.mark(true)?;
        let data = state.markers.data();
        // The data directory may exist, but it is empty, because etcd has never started on it.
        let _ = fs::remove_dir(&data);
        files::rename(&dir.join("data"), &data)?;
        files::remove_dir(&dir)?;
        Ok(Some(restored))
    }
}

/// Returns whether a restore cannot succeed until the request or the store is changed.
fn is_refusal(error: &(dyn Error + 'static)) -> bool {
    let restore = match error.downcast_ref() {
        Some(SelectError::Refused(..)) => return true,
        Some(SelectError::Restore(error)) => Some(error),
        None if error.is::<KeyError>() => return true,
        None => error.downcast_ref(),
    };
    matches!(restore, Some(RestoreError::Store(error)) if error.needs_key() || error.is_archived())
        || matches!(
            restore,
            Some(
                RestoreError::Several(_)
                    | RestoreError::OneMoment(_)
                    | RestoreError::Source(SourceError::Damaged(_))
                    | RestoreError::Store(StoreError::Damaged { .. })
            )
        )
}
