//! Restores a backup onto the volume of a cluster's first member, before etcd first starts.
//!
//! The volume is marked before the data is moved into place. If the guard crashes in between, the operator
//! sees a member that lost its data before the cluster formed, and starts over.

use std::{env, error::Error, fs, path::Path, time::Duration};

use futures::future::join_all;
use quorate_backup::{
    ClientAccess, EtcdBinaries, KeyError, RestoreError, Restored, SalvageError, Seed, SelectError, Source,
    SourceError, ToolError,
    pod::{self, credentials::select_in_pod, work},
    progress_text,
    store::StoreError,
    timeline::{Lineage, Selection},
};
use quorate_etcd::{http::Http, report_in_metrics};
use quorate_plan::{Report, transport::Listen};
use quorate_util::files;

use super::{
    names::Host,
    protocol::{ADMINISTRATORS, Assignment, CERTIFICATES, METRICS_PORT, Phase, ReasonCode},
    run::Guard,
};

/// The back-off after a failed restore.
const RETRY_INTERVAL: Duration = Duration::from_secs(20);
/// How often to check whether etcd has released the data directory that is being recovered.
const LOCK_INTERVAL: Duration = Duration::from_secs(1);
/// The timeout for finding the former members, and for querying them.
const QUERY_TIMEOUT: Duration = Duration::from_secs(3);

impl Guard {
    /// Restores the member's data from a backup, and retries until it succeeds. Returns `false` if the restore is
    /// optional and the store has nothing of the cluster.
    pub(super) async fn restore(&self, source: &Source) -> bool {
        loop {
            let (code, reason, delay) = match self.try_restore(source).await {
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
                Err(error) => describe_failure(&*error),
            };

            self.state.set_phase_with_code(Phase::Waiting, Some(reason), code);
            tokio::time::sleep(delay).await;
        }
    }

    async fn try_restore(&self, source: &Source) -> Result<Option<Restored>, Box<dyn Error>> {
        let state = &self.state;
        let assignment = &state.assignment;

        let selection = match env::var(pod::SELECTION) {
            Ok(text) => serde_json::from_str(&text)?,
            Err(_) => Selection::default(),
        };
        let Some(origin) = select_in_pod(source, &selection).await? else {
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
            dir: &dir,
        };

        let report_progress = |stage, done, total| {
            let progress = format!("{}: {origin}", progress_text(stage, done, total));
            state.set_phase_with_code(Phase::Waiting, Some(progress), ReasonCode::Restoring);
        };
        let access = client_access(assignment)?;
        let clients = async { access.with_reports(&former_members(assignment).await) };
        let (mut restored, parent) = origin
            .restore(&binaries, &seed, source.highest_revision, Box::pin(clients), &report_progress)
            .await?;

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

/// Returns the code and the reason to report after a failed restore, and the delay until the next attempt.
fn describe_failure(error: &(dyn Error + 'static)) -> (ReasonCode, String, Duration) {
    if is_refusal(error) {
        return (ReasonCode::RestoreRefused, format!("{}{error}", pod::REFUSED), RETRY_INTERVAL);
    }

    // In a recovery, this Pod may start while the survivor's Pod is terminating.
    if let Some(RestoreError::Salvage(SalvageError::Runs(data))) = error.downcast_ref() {
        let reason = format!("waiting until the etcd that uses {} is stopped", data.display());
        return (ReasonCode::Restoring, reason, LOCK_INTERVAL);
    }

    (ReasonCode::Other, format!("cannot restore the backup: {error}; retrying"), RETRY_INTERVAL)
}

/// Describes how clients log in.
fn client_access(assignment: &Assignment) -> Result<ClientAccess, Box<dyn Error>> {
    let admin = work::password()?;
    let administrators = match files::read(&Path::new(CERTIFICATES).join(ADMINISTRATORS))? {
        Some(text) => serde_json::from_str(&text)?,
        None => Vec::new(),
    };

    let requires_auth = env::var_os(pod::REQUIRES_AUTH).is_some();
    let mut access = ClientAccess {
        administrators,
        needs_admin: assignment.transport.client.listen != Listen::Tls,
        uses_passwords: requires_auth && admin.is_some(),
        admin,
        ..ClientAccess::from_options(&assignment.options)
    };

    // With TLS, the operator has listed the names that its certificates have.
    let has_client_ca = assignment.transport.client.listen != Listen::Plain;
    if !has_client_ca {
        access = access.with_default_administrators(false);
    }
    if requires_auth {
        access = access.requiring_auth(has_client_ca);
    }
    Ok(access)
}

/// Returns the reports of the running members that this member is going to replace.
async fn former_members(assignment: &Assignment) -> Vec<Report> {
    let http = Http::new();
    let all_members = Host { name: assignment.peers.clone(), port: METRICS_PORT };
    let addresses = tokio::time::timeout(QUERY_TIMEOUT, all_members.addresses())
        .await
        .unwrap_or_default();

    let urls: Vec<_> = addresses.iter().map(|address| format!("http://{address}/metrics")).collect();
    let replies = join_all(urls.iter().map(|url| http.get(url, QUERY_TIMEOUT))).await;
    replies
        .iter()
        .flatten()
        .filter_map(|reply| report_in_metrics(&reply.body))
        .collect()
}

/// Returns whether a restore cannot succeed until the request or the store is changed.
pub fn is_refusal(error: &(dyn Error + 'static)) -> bool {
    let restore = match error.downcast_ref() {
        Some(SelectError::Refused(..)) => return true,
        Some(SelectError::Restore(error)) => Some(error),
        None if error.is::<KeyError>() => return true,
        None => error.downcast_ref(),
    };

    match restore {
        Some(
            RestoreError::Several(_)
            | RestoreError::OneMoment(_)
            | RestoreError::Tool(ToolError::OverQuota(_))
            | RestoreError::Source(SourceError::Damaged(_))
            | RestoreError::Store(StoreError::Damaged { .. }),
        ) => true,
        Some(RestoreError::Store(error)) => error.needs_key() || error.is_archived(),
        Some(RestoreError::Source(SourceError::Unreadable(_, error))) => {
            error.kind() == std::io::ErrorKind::InvalidData
        }
        _ => false,
    }
}
