//! The work of the Pod of an EtcdBackup, and of the Pod of a cluster's change log recorder.

use std::{
    fs::File,
    io::Write,
    ops::ControlFlow,
    path::{Path, PathBuf},
    pin::pin,
    sync::Arc,
    time::Duration,
};

use futures::future::join_all;
use quorate_etcd::{Credentials, CredentialsError, Endpoint, MemberClient, http::Http, tls_config};
use quorate_pki::{Password, SecretKey};
use quorate_plan::{ClusterId, Side, Sides};
use quorate_util::files::{self, FileError};
use tokio::time::{Instant, sleep};
use tracing::info;

use super::{CERTIFICATES, RECORDER_TIMEOUT, WORK};
use crate::{
    BackupError, BackupKind, CheckRequest, Checked, ClusterCredentials, EtcdBinaries, Flusher, Job,
    LiveCluster, OnProgress, Outcome, Periods, Protection, ToolError, announce_and_check,
    format::layout::Owner,
    pod,
    recorder::{
        Recorder,
        state::{RecorderCheck, RecorderState},
        supervise::{Health, supervise_with},
    },
    store::{Store, StoreError},
    timeline::Provenance,
};

/// The file from which Kubernetes reads a container's termination message.
const TERMINATION_LOG: &str = "/dev/termination-log";
/// How long a backup waits for a member. A new Pod may have no network at first.
const MEMBER_TIMEOUT: Duration = Duration::from_secs(60);
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// The cluster that a Pod backs up, and the backup store that it writes to.
#[derive(Debug)]
pub struct PodWork {
    /// The cluster, as `NAMESPACE/NAME`.
    pub cluster: String,
    /// The client URLs of the members.
    pub members: Vec<String>,
    /// The URL of the backup store.
    pub store: String,
    /// The etcd binary. etcdutl must be in the same directory.
    pub etcd: PathBuf,
    /// The ID of the cluster. Members of another cluster, such as a restored successor, are not used.
    pub cluster_id: Option<ClusterId>,
    /// The cluster's last restore.
    pub provenance: Provenance,
    /// See [`Periods::when_full`].
    pub keep_when_full: Option<String>,
    /// How backups and the change log are written.
    pub protection: Protection,
    /// Whether backups include the mounted CAs and admin password.
    pub include_credentials: bool,
    /// See [`ClusterCredentials::is_managed`].
    pub managed_cas: Sides<bool>,
}

/// The reason that the work of a Pod failed.
#[derive(Debug, thiserror::Error)]
pub enum PodError {
    /// A mounted file cannot be read or written.
    #[error(transparent)]
    File(#[from] FileError),
    /// The client certificate is unusable.
    #[error(transparent)]
    Credentials(#[from] CredentialsError),
    /// The backup store cannot be opened.
    #[error(transparent)]
    Store(#[from] StoreError),
    /// The binaries for verification are missing.
    #[error(transparent)]
    Tool(#[from] ToolError),
    /// No backup was stored.
    #[error(transparent)]
    Backup(#[from] BackupError),
    /// No member is serving.
    #[error("no member of cluster {cluster} is serving{}", reason.as_ref().map(|reason| format!(": {reason}")).unwrap_or_default())]
    NoMember {
        /// The name of the cluster.
        cluster: String,
        /// The error of the first member that did not respond.
        reason: Option<String>,
    },
    /// The base backup of the change log failed verification, or recording kept failing.
    #[error("{0}")]
    Recording(String),
}

impl PodWork {
    /// Takes a backup.
    ///
    /// # Errors
    /// Returns an error if no backup was stored. The [`Outcome`] reports a failed verification.
    pub async fn back_up(
        &self,
        kind: BackupKind,
        verify: bool,
        keep: Option<&str>,
        on_progress: OnProgress<'_>,
    ) -> Result<Outcome, PodError> {
        let binaries = verify.then(|| EtcdBinaries::locate(&self.etcd)).transpose()?;
        let credentials = self
            .include_credentials
            .then(|| cluster_credentials(&self.protection.secret, self.managed_cas))
            .transpose()?;
        let protection = Protection { credentials, ..self.protection.clone() };
        let store = &Store::open(&self.store, &pod::settings()?)?.protected(protection);
        let owner = Owner::named(&self.cluster);

        let deadline = Instant::now() + MEMBER_TIMEOUT;
        let (member, others) = loop {
            match self.voters().await {
                Err(PodError::NoMember { .. }) if Instant::now() < deadline => sleep(POLL_INTERVAL).await,
                voters => break voters?,
            }
        };

        // Without verification, the Pod has requested no disk space, and could be evicted for using any.
        let scratch = if verify { WORK } else { "" };
        let job = Job {
            store,
            owner,
            programs: binaries,
            scratch: scratch.as_ref(),
            keep,
            periods: Periods { kind, when_full: self.keep_when_full.as_deref() },
        };
        let cluster = LiveCluster { member: &member, others: &others, provenance: self.provenance };
        Ok(job.run(cluster, on_progress).await?)
    }

    /// Records changes until `stop` resolves, and then flushes the change log. Follows changes to the store's
    /// Secret.
    ///
    /// # Errors
    /// Returns an error, and writes it to the termination message, once recording has failed for
    /// [`RECORDER_TIMEOUT`]. A slow store or a refused write is no such failure, because a new process would have to read
    /// the same changes again.
    pub async fn record(
        &self,
        RecorderState { recording: state, meter }: &RecorderState,
        stop: impl Future<Output = ()>,
        on_progress: OnProgress<'_>,
    ) -> Result<(), PodError> {
        let flusher = Flusher::default();
        let health = Health::new(state);
        let mut stop = pin!(stop);
        let back_up = async || {
            self.back_up(BackupKind::Regular, true, None, on_progress)
                .await?
                .proven()
                .map_err(PodError::Recording)
        };

        loop {
            let settings = pod::settings()?;
            let store = Store::open(&self.store, &settings)?.protected(self.protection.clone());
            let recorder = Recorder::new(&store, Owner::named(&self.cluster))
                .flushed_by(&flusher)
                .measured_by(meter);
            let recorder = recorder.with_scratch(WORK.into());

            let interrupted = async {
                tokio::select! {
                    () = &mut stop => ControlFlow::Break(flusher.flush().await),
                    () = changed(&settings) => ControlFlow::Continue(()),
                }
            };
            tokio::select! {
                never = supervise_with(&recorder, async || Ok(self.voters().await?.0), &back_up, &health) => match never {},
                reason = persistent_failure(&health) => {
                    write_termination_message(&reason)?;
                    return Err(PodError::Recording(reason));
                }
                interrupted = interrupted => match interrupted {
                    ControlFlow::Break(flushed) => {
                        info!(flushed, "stopped recording");
                        return Ok(());
                    }
                    ControlFlow::Continue(()) => info!("reopening the backup store, because its Secret has changed"),
                },
            }
        }
    }

    /// Checks the store on the operator's request. Returns `None` if the request is about another cluster or store.
    pub async fn check(&self, RecorderCheck { store, request }: RecorderCheck) -> Option<Checked> {
        if store != self.store || Some(request.cluster_id) != self.cluster_id {
            return None;
        }

        // Anyone can send a request, so it must not decide what is written to the store.
        let request = CheckRequest { provenance: self.provenance, ..request };

        let settings = pod::settings().ok()?;
        let store = Store::open_async(&store, settings).await.ok()?;
        Some(announce_and_check(&store, &Owner::named(&self.cluster), &request).await)
    }

    /// Returns the member to read from, and the members that can confirm it.
    async fn voters(&self) -> Result<(MemberClient, Vec<MemberClient>), PodError> {
        let (member, others) = self.serving(&self.members).await?;
        if self.members.len() > 1 {
            return Ok((member, others));
        }

        // The recorder knows only the client Service, behind which each connection may reach another member.
        let urls = member.direct_client_urls().await.unwrap_or_default();
        Ok(self.serving(&urls).await.unwrap_or((member, others)))
    }

    /// Returns the healthy voters among `urls`. Certificates are reloaded on every call, since they get renewed.
    async fn serving(&self, urls: &[String]) -> Result<(MemberClient, Vec<MemberClient>), PodError> {
        let http = Http::with(credentials(CERTIFICATES.as_ref())?.with_password(password()?));
        let members: Vec<_> = urls
            .iter()
            .map(|url| MemberClient::new(Endpoint::at(url), http.clone(), None))
            .collect();
        let reports = join_all(members.iter().map(MemberClient::report)).await;

        let candidates = members
            .iter()
            .zip(&reports)
            .filter_map(|(member, report)| Some((member, report.as_ref().ok()?)))
            .filter(|(_, report)| self.cluster_id.is_none_or(|id| id == report.cluster_id));
        let mut voters = crate::sources(candidates).into_iter().cloned();

        let Some(first) = voters.next() else {
            let error = reports.iter().find_map(|report| report.as_ref().err());
            return Err(PodError::NoMember {
                cluster: self.cluster.clone(),
                reason: error.map(ToString::to_string),
            });
        };
        Ok((first, voters.collect()))
    }
}

/// Reads the mounted admin password, if the cluster has one.
///
/// # Errors
/// Returns an error if a file of the Secret cannot be read.
pub fn password() -> Result<Option<Password>, FileError> {
    let login = |name| files::read(&Path::new(pod::LOGIN).join(name));
    Ok(Password::from_login(login("username")?.as_ref(), login("password")?.as_ref()))
}

/// Reads the mounted CAs and admin password.
fn cluster_credentials(cluster_uid: &str, is_managed: Sides<bool>) -> Result<ClusterCredentials, FileError> {
    let read = |side: Side| {
        ClusterCredentials::read_authorities(&Path::new(pod::AUTHORITIES).join(side.to_string()))
    };
    let authorities = Sides { peer: read(Side::Peer)?, client: read(Side::Client)? };
    Ok(ClusterCredentials {
        authorities,
        is_managed,
        password: password()?,
        cluster_uid: Some(cluster_uid.to_owned()),
    })
}

/// Loads TLS credentials from a mounted `kubernetes.io/tls` Secret. Returns empty credentials if a file is
/// missing.
fn credentials(dir: &Path) -> Result<Credentials, PodError> {
    let authorities = files::read(&dir.join("ca.crt"))?;
    let certificate = files::read(&dir.join("tls.crt"))?;
    let key = files::read(&dir.join("tls.key"))?;
    let (Some(authorities), Some(certificate), Some(key)) = (authorities, certificate, key) else {
        return Ok(Credentials::default());
    };

    let config = tls_config(&authorities, Some((&certificate, &SecretKey::new(key))))?;
    Ok(Credentials { client: Some(Arc::new(config)), ..Credentials::default() })
}

/// Resolves once the kubelet has replaced the files of the store's Secret.
async fn changed(settings: &[(String, String)]) {
    while pod::settings().ok().is_none_or(|now| now == settings) {
        sleep(POLL_INTERVAL).await;
    }
}

async fn persistent_failure(health: &Health<'_>) -> String {
    loop {
        if let Some(reason) = health.failure_for(RECORDER_TIMEOUT) {
            return reason;
        }
        sleep(POLL_INTERVAL).await;
    }
}

/// Writes the termination message of this container.
///
/// # Errors
/// Returns an error if the process does not run in a Pod.
pub fn write_termination_message(message: &str) -> Result<(), FileError> {
    // Kubernetes provides the file in every container. It must not be created anywhere else.
    File::options()
        .write(true)
        .truncate(true)
        .open(TERMINATION_LOG)
        .and_then(|mut file| file.write_all(message.as_bytes()))
        .map_err(|error| FileError::io("writing", TERMINATION_LOG.as_ref(), error))
}
