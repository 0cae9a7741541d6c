//! The long-running part of `quorate up` in local mode: the reconcile loop, the backups and the shutdown.

use std::{
    ops::ControlFlow,
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

use jiff::Timestamp;
use quorate_api::Tls;
use quorate_plan::{
    self as plan, Decision, Policy, Scheme, WaitingOn,
    auth::ADMIN,
    status::{ClusterStatus, ConditionType},
};
use quorate_reconciler::{Driver, Pass, PassError, PassPermit, Reconciler};
use quorate_telemetry::{
    health::{Health, PassGuard, Stage},
    logs::SUMMARY,
    metrics::Metrics,
};
use quorate_util::{files, subprocess::quoted};
use tokio::sync::watch;
use tracing::info;

use super::{LocalPlatform, heartbeat};
use crate::{
    backups::policy::{self, Backups},
    supervisor::{
        SupervisorError,
        cluster_dir::ClusterDir,
        lock::{Lock, LockError},
        state::RecordFile,
    },
    test_timers,
};

/// The delay after a failed reconcile pass.
const RETRY_INTERVAL: Duration = Duration::from_secs(2);

/// The reason that a local cluster did not stop cleanly.
#[derive(Debug, thiserror::Error)]
pub enum DaemonError {
    /// The lock on the cluster directory was lost.
    #[error("stopped the members: {0}")]
    Lock(#[source] LockError),
    /// The members could not be stopped, or the last status could not be written.
    #[error(transparent)]
    Process(#[from] SupervisorError),
}

/// Progress to display.
#[derive(Debug, Clone, Copy)]
pub enum Update<'s> {
    /// A reconcile pass has ended with this status.
    Status(&'s ClusterStatus),
    /// The members are being stopped.
    Stopping,
}

/// Runs a cluster until `stop` resolves or `quorate down` is run, and then stops the members.
///
/// # Errors
/// Returns an error if the directory's lock was lost or the members cannot be stopped.
pub async fn run(
    platform: LocalPlatform,
    mut lock: Lock,
    (metrics, health): (Arc<Metrics>, Arc<Health>),
    stop: impl Future<Output = ()>,
    show: &mut dyn FnMut(Update<'_>),
) -> Result<(), DaemonError> {
    let dir = platform.dir().clone();
    let recording = Arc::clone(&platform.recording);
    let check = Arc::clone(&platform.check);
    let published = files::read_yaml(&dir.status()).ok().flatten();
    let mut reconciler = Reconciler::new(platform, test_timers::apply(Policy::default()), metrics, published);
    let backups = Backups::new(&dir, &dir, &recording, &check, reconciler.platform().backlog.clone());
    let (backup_generation, generation) = watch::channel(policy::Settled::default());

    let members = async {
        // The driver is dropped only after the members have stopped, because that ends the change log.
        let mut driver = LocalDriver {
            lock: &mut lock,
            health,
            backup_generation,
            announced: None,
            stops_backups: false,
            show,
        };
        tokio::select! {
            () = reconciler.run(&mut driver) => {}
            () = stop => {}
        }

        (driver.show)(Update::Stopping);
        // If the lock is lost, the directory may belong to another process. Write nothing to it, and stop only
        // the members that this process knows.
        if let Err(error) = driver.lock.keep(&dir) {
            drop(driver);
            reconciler.platform().members.stop_known().await?;
            return Err(DaemonError::Lock(error));
        }

        backups.close().await;
        info!(target: SUMMARY, "stopping the members, the leader last");
        Ok(reconciler.platform().members.stop_all().await?)
    };
    tokio::join!(Box::pin(members), Box::pin(backups.follow(generation))).0?;

    Ok(publish_stopped(reconciler).await?)
}

async fn publish_stopped(mut reconciler: Reconciler<LocalPlatform>) -> Result<(), SupervisorError> {
    files::remove(&reconciler.platform().dir().down_request())?;
    files::remove(&reconciler.platform().dir().heartbeat())?;

    let (mut world, generation) = reconciler.observe().await?;
    for member in &mut world.members {
        member.blocker.get_or_insert(plan::Blocker::Stopped);
    }

    let stopped = Decision::Wait {
        on: WaitingOn::Administrator,
        operation: None,
        reason: "`quorate up` was stopped".into(),
        requeue_after: RETRY_INTERVAL,
    };
    let status = plan::status::describe(&world, &stopped, generation, reconciler.status(), Timestamp::now());
    reconciler.publish(status).await
}

struct LocalDriver<'d> {
    lock: &'d mut Lock,
    health: Arc<Health>,
    backup_generation: watch::Sender<policy::Settled>,
    /// The variables for etcdctl that were last announced, as long as each successful pass finds a member that takes clients.
    announced: Option<String>,
    /// Whether the manifest stopped the backups in the last successful pass.
    stops_backups: bool,
    show: &'d mut dyn FnMut(Update<'_>),
}

impl LocalDriver<'_> {
    /// Prints how to connect when the cluster becomes available, and again when it has settled with other endpoints.
    fn announce(&mut self, status: &ClusterStatus, dir: &ClusterDir) {
        let ready = status.members.iter().filter(|member| member.ready).count();
        let is_settled = status.holds(ConditionType::Ready) && ready == status.members.len();

        if !status.holds(ConditionType::Available) || ready == 0 {
            self.announced = None;
        } else if is_settled || self.announced.is_none() {
            let variables = etcdctl(status, dir);
            if self.announced.as_ref() != Some(&variables) {
                info!(target: SUMMARY, "the cluster is ready: {variables}");
            }
            self.announced = Some(variables);
        }
    }

    /// Announces the cluster, and passes the status on to the backups.
    fn record_success(&mut self, platform: &LocalPlatform, status: &ClusterStatus) {
        self.health.stage(Stage::Synced);
        self.announce(status, platform.dir());
        policy::notify(&self.backup_generation, status);

        // A rejected edit does not change the generation.
        let stops_backups = platform.stops_backups.load(Ordering::Relaxed);
        let has_changed = self.stops_backups != stops_backups;
        self.stops_backups = stops_backups;
        self.backup_generation
            .send_if_modified(|generation| has_changed && *generation != policy::Settled::default());
    }
}

impl Driver<LocalPlatform> for LocalDriver<'_> {
    type Guard = PassGuard;

    async fn begin(&mut self, reconciler: &Reconciler<LocalPlatform>) -> PassPermit<PassGuard> {
        match self.lock.keep(reconciler.platform().dir()) {
            Ok(()) => PassPermit::Run(self.health.pass("the cluster")),
            Err(LockError::Held { .. }) => PassPermit::Stop,
            // Keep the members running: their open files are the only remaining copy of the data.
            Err(gone @ LockError::Gone { .. }) => PassPermit::Fail(format!(
                "{gone}: the members are still running, and their data will be lost when they stop. If the cluster \
                 does not use TLS, save a copy with `etcdctl snapshot save` (with TLS, the certificates were \
                 deleted too). Then press Ctrl-C"
            )),
            Err(error) => PassPermit::Fail(error.to_string()),
        }
    }

    fn retry_after(&mut self, _: &PassError<SupervisorError>, _: u32) -> Option<Duration> {
        Some(RETRY_INTERVAL)
    }

    /// Deletes the outdated status, which frees space if the disk is full.
    fn unpublished(&mut self, platform: &LocalPlatform, _: SupervisorError) -> bool {
        let _ = files::remove(&platform.dir().status());
        true
    }

    fn end(&mut self, platform: &LocalPlatform, result: Result<&Pass, &ClusterStatus>) -> ControlFlow<()> {
        if let Ok(Pass { status, .. }) = result {
            self.record_success(platform, status);
        }

        heartbeat::beat(platform.dir());
        let status = match result {
            Ok(pass) => &pass.status,
            Err(status) => status,
        };
        (self.show)(Update::Status(status));

        if matches!(files::exists(&platform.dir().down_request()), Ok(true)) {
            ControlFlow::Break(())
        } else {
            ControlFlow::Continue(())
        }
    }
}

/// Returns a shell `export` command with the variables that etcdctl needs to reach the cluster.
pub fn etcdctl(status: &ClusterStatus, dir: &ClusterDir) -> String {
    EtcdctlAccess::new(status, dir).export(dir)
}

/// How etcdctl connects to a cluster.
#[derive(Debug)]
pub struct EtcdctlAccess {
    endpoints: String,
    /// Whether it uses the client certificate in the cluster directory.
    pub uses_tls: bool,
    /// Whether it logs in with the admin password.
    pub uses_password: bool,
}

impl EtcdctlAccess {
    /// Returns the access to the ready members.
    pub fn new(status: &ClusterStatus, dir: &ClusterDir) -> Self {
        let urls: Vec<_> = status
            .members
            .iter()
            .filter(|member| member.ready)
            .map(|member| member.client_url.as_str())
            .collect();

        let uses_tls = urls.iter().any(|url| Scheme::from_url(url) == Scheme::Https);
        let record = files::read_yaml::<RecordFile>(&dir.record()).ok().flatten();
        let server_only = record.is_some_and(|record| Tls::server_only(record.spec.tls.as_ref()));
        let uses_password = (!uses_tls || server_only) && status.get(ConditionType::AuthReady).is_some();

        Self { endpoints: urls.join(","), uses_tls, uses_password }
    }

    /// Returns a shell `export` command with etcdctl's variables.
    pub fn export(&self, dir: &ClusterDir) -> String {
        let mut variables = vec![format!("ETCDCTL_ENDPOINTS={}", quoted(&self.endpoints))];
        if self.uses_tls {
            let files = [("CACERT", "ca.crt"), ("CERT", "client.crt"), ("KEY", "client.key")];
            let path = |file: &str| quoted(dir.tls().join(file).display());
            variables.extend(files.map(|(variable, file)| format!("ETCDCTL_{variable}={}", path(file))));
        }
        if self.uses_password {
            variables.push(format!(
                "ETCDCTL_USER={ADMIN}:$(cat {})",
                quoted(dir.login().join("password").display())
            ));
        }

        format!("export {}", variables.join(" "))
    }
}
