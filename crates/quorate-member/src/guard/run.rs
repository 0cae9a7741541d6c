//! The guard's main loop: wait until etcd may start, start it, and exit when it exits.

#![deny(clippy::disallowed_methods)]

use std::{io, net::SocketAddr, path::PathBuf, pin::pin, process::ExitStatus, sync::Arc, time::Duration};

use quorate_etcd::http::Http;
use quorate_plan::{Admission, ClusterState, Contents, Stall, evidence::Integrity, initial_check::Start};
use quorate_util::{shutdown::StopSignals, threads};
use tokio::{
    net::TcpListener,
    process::Child,
    time::{Instant, MissedTickBehavior},
};

use super::{
    command, etcd, leadership,
    log::EtcdLog,
    markers::Markers,
    names,
    peers::{self, PeerReport},
    pressure::SAMPLE_INTERVAL,
    protocol::{Assignment, DataReport, ExitReport, Phase, REQUIRE_INITIAL_CHECK, ResourceReport},
    readiness::Readiness,
    resources::Monitor,
    server,
    start_check::{Peers, Verdict},
    state::SharedState,
    version,
};
use crate::{
    Addresses, clean_stop,
    damage::{Ending, Exit, Inspection},
    data_present, has_log, is_unresponsive,
    trial::Scratch,
};

/// The interval for rechecking whether etcd may start, and for checking the data directory while etcd runs.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// The interval for checking whether the first start has created data. It is shorter than the time etcd
/// needs to acknowledge anything to its peers.
pub(super) const FIRST_START_POLL_INTERVAL: Duration = Duration::from_millis(20);

/// The interval for checking whether a joining member has caught up.
const CATCH_UP_POLL_INTERVAL: Duration = Duration::from_millis(250);

/// The configuration of a guard.
#[derive(Debug)]
pub struct Setup {
    /// The member's settings from the operator.
    pub assignment: Assignment,
    /// The path of the etcd binary.
    pub etcd: PathBuf,
    /// The mount point of the member's volume.
    pub volume: PathBuf,
    /// The directory that lasts as long as the Pod.
    pub pod_dir: PathBuf,
    /// The directory of the member's certificates.
    pub certificates: PathBuf,
    /// The address of the guard's HTTP server.
    pub listen: SocketAddr,
    /// etcd's listen and advertise URLs.
    pub addresses: Addresses,
}

/// A fatal error of the guard.
#[derive(Debug, thiserror::Error)]
pub enum GuardError {
    /// The HTTP server cannot bind or serve its address.
    #[error("the guard cannot listen on {0}: {1}; choose another address with --listen")]
    Listen(SocketAddr, #[source] io::Error),
    /// The signal handlers cannot be installed.
    #[error("the guard cannot install its signal handlers: {0}")]
    Signals(#[source] io::Error),
    /// The etcd binary cannot be executed.
    #[error(
        "cannot run {path}: {1}; set the path of the etcd binary as the command of the `etcd` container in \
         spec.podTemplate",
        path = .0.display()
    )]
    NotRun(PathBuf, #[source] io::Error),
    /// Waiting for the etcd process or restarting it failed.
    #[error("the guard cannot supervise the etcd process: {0}")]
    Lost(#[source] io::Error),
}

/// The parameters of an approved start of etcd.
pub(super) struct ApprovedStart {
    start: Start,
    /// Whether a single-member cluster must be forced first.
    force_new_cluster: bool,
}

pub(super) struct Guard {
    pub(super) state: Arc<SharedState>,
    pub(super) etcd: PathBuf,
    pub(super) addresses: Addresses,
    pub(super) readiness: Arc<Readiness>,
    log: EtcdLog,
}

/// Supervises a member until etcd exits or a stop signal arrives. Returns etcd's exit code, or 0 if the guard
/// stopped etcd.
///
/// # Errors
/// Fails if the guard cannot listen, or cannot run or supervise etcd.
pub async fn run(setup: Setup) -> Result<u8, GuardError> {
    let Setup { assignment, etcd, volume, pod_dir, certificates, listen: address, addresses } = setup;

    let mut signals = StopSignals::listen().map_err(GuardError::Signals)?;
    let listen_error = |source| GuardError::Listen(address, source);
    let listener = TcpListener::bind(address).await.map_err(listen_error)?;
    Scratch::delete_leftover(&volume);

    let state = Arc::new(SharedState::new(assignment, Markers::new(&volume, &pod_dir), certificates));
    let readiness = Arc::new(Readiness::new(Http::keeping(), command::readyz(&addresses)));
    state.etcd.get_or_init(|| etcd.clone());
    let guard = Guard {
        state: Arc::clone(&state),
        etcd,
        addresses,
        readiness: Arc::clone(&readiness),
        log: EtcdLog::default(),
    };

    tokio::select! {
        result = server::serve(listener, state, readiness) => {
            Err(listen_error(result.err().unwrap_or_else(|| io::ErrorKind::ConnectionAborted.into())))
        }
        code = guard.supervise(&mut signals) => code,
    }
}

impl Guard {
    async fn supervise(&self, signals: &mut StopSignals) -> Result<u8, GuardError> {
        let mut ready = tokio::select! {
            biased;
            () = signals.received() => return Ok(0),
            ready = self.until_startable() => ready,
        };

        if ready.force_new_cluster {
            let result = tokio::select! {
                biased;
                () = signals.received() => return Ok(0),
                result = self.force_new_cluster(&ready) => result?,
            };
            if let Some(status) = result {
                tracing::warn!(
                    status = status.to_string(),
                    "etcd exited while forcing a single-member cluster"
                );
                return Ok(self.report_exit(status, signals).await);
            }
        }

        if ready.start.is_first
            && let Some(source) = &self.state.assignment.restores
        {
            let is_restored = tokio::select! {
                biased;
                () = signals.received() => return Ok(0),
                is_restored = self.restore(source) => is_restored,
            };
            // The restored data is the member's own, so this is no longer a first start.
            ready.start.is_first = !is_restored;
        }

        self.run_etcd(&ready, signals).await
    }

    /// Runs etcd until it stops, and returns the guard's exit code.
    async fn run_etcd(&self, ready: &ApprovedStart, signals: &mut StopSignals) -> Result<u8, GuardError> {
        let monitor = Monitor::new();
        let mut child = match self.spawn(&self.flags(ready, &self.addresses), &monitor) {
            Ok(child) => child,
            Err(source) => {
                if ready.start.is_first {
                    self.unmark();
                }
                return Err(self.spawn_error(source));
            }
        };
        let is_initial = self
            .state
            .admission()
            .is_some_and(|admission| admission.state == ClusterState::New);
        self.readiness.open(is_initial && !self.state.assignment.started);
        self.state.set_phase(Phase::Running, None);

        let mut has_seen_data = !ready.start.is_first;
        let exit = self.until_exit(&mut child, ready, monitor, signals, &mut has_seen_data).await;
        // A process that never created a log, for example because of an invalid flag, acknowledged nothing.
        if !has_seen_data && !has_log(&self.state.markers.data()) {
            self.unmark();
        }

        match exit.map_err(GuardError::Lost)? {
            Some(status) => Ok(self.report_exit(status, signals).await),
            None => Ok(0),
        }
    }

    pub(super) fn spawn_error(&self, source: io::Error) -> GuardError {
        GuardError::NotRun(self.etcd.clone(), source)
    }

    /// Waits until etcd may start.
    async fn until_startable(&self) -> ApprovedStart {
        let mut report: Option<PeerReport> = None;
        let mut resolved = None;
        let image_version = version::image_version(&self.etcd);

        loop {
            let peers = report.map_or(Peers::NotAsked, |report| report.peers);
            let verdict = self.state.check_start(peers);

            if let Err(error) = self.state.check_certificates()
                && matches!(verdict, Verdict::Ask | Verdict::Start { .. })
            {
                // Before its first start, the member stays in `Waiting` so that it accepts new start
                // requests.
                let is_restart = verdict == Verdict::Start { first: false };
                let phase = if is_restart { Phase::Refused } else { Phase::Waiting };
                self.back_off(phase, error).await;
                continue;
            }

            if matches!(verdict, Verdict::Start { .. })
                && let Some(image_version) = &image_version
                && let Err(error) =
                    version::check(image_version, self.state.assignment.version, &self.state.markers.data())
            {
                self.back_off(Phase::Refused, error).await;
                continue;
            }

            match (verdict, report.take()) {
                (Verdict::Start { first }, Some(report)) => match self.approve(first, report) {
                    Ok(ready) => return ready,
                    Err(error) => self.back_off(Phase::Refused, error).await,
                },
                // After a clean stop, the check is skipped whatever the peers say. One of their addresses may be that of the
                // deleted Pod, which never responds.
                (Verdict::Start { first: false }, None)
                    if !is_check_required() && clean_stop::is_recorded(&self.state.markers.data()) =>
                {
                    report = Some(PeerReport { peers: Peers::NotAsked, has_quorum: false });
                }
                // A member with its own data always starts. The peers only determine whether the initial
                // corruption check can run.
                (Verdict::Start { .. }, None) => {
                    report = Some(self.query_peers(self.state.admission().as_ref()).await);
                }
                (Verdict::Ask, _) => report = self.resolve_and_query(&mut resolved).await,
                (Verdict::Wait(reason), _) => self.back_off(Phase::Waiting, reason.into()).await,
                (Verdict::Refuse(reason), _) => self.back_off(Phase::Refused, reason).await,
            }
        }
    }

    /// Writes the start markers, unless a restore or a forced new cluster comes first.
    fn approve(&self, is_first_start: bool, report: PeerReport) -> Result<ApprovedStart, String> {
        let force_new_cluster = self.must_force_new_cluster()?;
        let restores = is_first_start && self.state.assignment.restores.is_some();
        if !force_new_cluster && !restores {
            self.mark(is_first_start)?;
        }

        let start = Start {
            is_first: is_first_start,
            has_quorum: report.has_quorum,
            was_stopped_cleanly: clean_stop::take(&self.state.markers.data()),
            is_required: is_check_required(),
            has_trusted_data: matches!(self.state.markers.record_single_dissenter(false), Ok(true)),
        };
        Ok(ApprovedStart { start, force_new_cluster })
    }

    /// Prints why etcd has exited and whether its data is damaged, and returns its exit code.
    async fn report_exit(&self, status: ExitStatus, signals: &mut StopSignals) -> u8 {
        let cause = self.log.cause(status).await;
        if cause.has_single_dissenter() {
            // Without the marker, the next start is checked again.
            let _ = self.state.markers.record_single_dissenter(true);
        }

        let database_revision = crate::data::database_revision(&self.state.markers.data());
        let print = |data_after_exit, integrity| {
            cause.print(&ExitReport { data_after_exit, integrity: Some(integrity), database_revision });
        };

        let data = self.state.markers.inspect();
        // This report counts if the guard is stopped during the inspection.
        print(data.clone(), Integrity::Unknown);

        let exit = Exit { ending: ending(status), has_served: self.readiness.has_served() };
        // Without the marker, any crash may be the second.
        let follows_crash = !matches!(self.state.markers.record_exit(exit.is_crash()), Ok(false));
        if data == DataReport::Present && exit.needs_inspection(follows_crash) {
            let inspection =
                Inspection::start(&self.state.markers.data(), self.state.assignment.version.minor());
            tokio::select! {
                () = signals.received() => {}
                contents = inspection.finish() => match contents {
                    Contents::Inspected(integrity) => print(data, integrity),
                    Contents::Unreadable(error) => print(DataReport::Unreadable(error), Integrity::Unknown),
                    _ => {}
                },
            }
        }
        etcd::exit_code(status)
    }

    /// Returns an HTTP client with the member's current certificates.
    pub(super) fn http(&self) -> Http {
        Http::with(self.state.credentials())
    }

    /// Resolves if a joining member has caught up but its client port does not respond. Otherwise, never
    /// resolves.
    async fn client_port_stalled(&self) {
        let client_url = command::to_loopback(leadership::first_url(&self.addresses.listen_client_url));
        loop {
            tokio::time::sleep(CATCH_UP_POLL_INTERVAL).await;
            match is_unresponsive(self.readiness.query().await, || self.http(), &client_url).await {
                None => {}
                Some(true) => return,
                Some(false) => std::future::pending().await,
            }
        }
    }

    pub(super) async fn back_off(&self, phase: Phase, reason: String) {
        self.state.set_phase(phase, Some(reason));
        tokio::select! {
            () = self.state.changed() => {}
            () = tokio::time::sleep(POLL_INTERVAL) => {}
        }
    }

    async fn query_peers(&self, admission: Option<&Admission>) -> PeerReport {
        peers::query(&self.http(), &self.state.assignment, admission).await
    }

    /// Resolves the peers' DNS names once for each admission, then queries the peers. Returns `None` if a new
    /// start request arrives first.
    async fn resolve_and_query(&self, resolved: &mut Option<Admission>) -> Option<PeerReport> {
        let admission = self.state.admission();
        let query = async {
            if *resolved != admission {
                self.resolve_peers(admission.as_ref()).await;
                resolved.clone_from(&admission);
            }
            self.query_peers(admission.as_ref()).await
        };

        tokio::select! {
            () = self.state.changed() => None,
            report = query => Some(report),
        }
    }

    async fn resolve_peers(&self, admission: Option<&Admission>) {
        self.state.set_phase(Phase::Resolving, None);

        // An existing cluster also has Pods that are not in the admission, so their number proves nothing.
        let initial = admission.filter(|admission| admission.state == ClusterState::New);
        let count = initial.map(|admission| admission.initial_cluster.len());
        names::allow_for_new_records(&self.state.assignment.peers, count).await;

        let urls = admission
            .iter()
            .flat_map(|admission| &admission.initial_cluster)
            .map(|peer| peer.url.as_str());
        names::resolve(urls.chain([self.state.assignment.peer_url.as_str()])).await;
    }

    /// Writes the start markers. A failure blocks only the first start.
    pub(super) fn mark(&self, is_first_start: bool) -> Result<(), String> {
        match self.state.markers.mark(&self.state.mark()) {
            Err(error) if is_first_start => {
                Err(format!("cannot write the start marker: {}", self.state.markers.describe_error(&error)))
            }
            Err(error) => {
                tracing::warn!(%error, "failed to write the start marker");
                Ok(())
            }
            Ok(()) => Ok(()),
        }
    }

    fn unmark(&self) {
        if let Err(error) = self.state.markers.unmark() {
            tracing::warn!(%error, "failed to remove the start markers, although etcd created no data");
        }
    }

    pub(super) fn spawn(&self, flags: &[String], monitor: &Monitor) -> io::Result<Child> {
        let extra_env = &self.state.assignment.options.extra_env;
        etcd::command(&self.etcd, flags, extra_env, monitor.go_memory_limit)
            .stderr(self.log.pipe()?)
            .spawn()
    }

    pub(super) fn flags(&self, ready: &ApprovedStart, addresses: &Addresses) -> Vec<String> {
        command::flags(
            &self.state.assignment,
            self.state.admission(),
            addresses,
            &self.state.markers.data(),
            self.state.certificates(),
            ready.start.is_first,
            ready.start.runs_check(),
        )
    }

    /// Returns what etcd is waiting for. DNS matters only until etcd has found its peers, and new records take a moment.
    async fn stall(&self, pid: u32, uptime: Duration) -> Option<Stall> {
        let needs_dns = uptime >= SAMPLE_INTERVAL && !self.readiness.has_served();
        if needs_dns && !names::resolves(&self.state.assignment.peers).await {
            return Some(Stall::Dns);
        }
        threads::waits_for_disk(pid).then_some(Stall::Disk)
    }

    /// Supervises etcd until it stops. Returns its exit status, or `None` if the guard stopped it.
    async fn until_exit(
        &self,
        child: &mut Child,
        ready: &ApprovedStart,
        mut monitor: Monitor,
        signals: &mut StopSignals,
        has_seen_data: &mut bool,
    ) -> io::Result<Option<ExitStatus>> {
        let started = Instant::now();
        let mut was_data_lost = false;
        let mut is_joining = ready.start.is_first
            && self
                .state
                .admission()
                .is_some_and(|admission| admission.state == ClusterState::Existing);
        let mut client_port_stalled = pin!(self.client_port_stalled());
        let mut samples = tokio::time::interval(SAMPLE_INTERVAL);
        samples.set_missed_tick_behavior(MissedTickBehavior::Delay);

        loop {
            let poll_interval = if *has_seen_data {
                POLL_INTERVAL
            } else {
                FIRST_START_POLL_INTERVAL
            };
            tokio::select! {
                () = signals.received() => break,
                status = child.wait() => {
                    let status = status?;
                    log_exit(status);
                    return Ok(Some(status));
                }
                () = &mut client_port_stalled, if is_joining => {
                    is_joining = false;
                    tracing::info!("restarting etcd: it has caught up, but its client port does not respond");
                    etcd::stop(child, &self.state.markers.data()).await;

                    // The data has just become unusable. Exit, and let the restarted guard handle that.
                    if self.state.markers.inspect() != DataReport::Present {
                        return Ok(None);
                    }
                    let start = Start { is_first: false, has_trusted_data: true, ..ready.start };
                    let restart = ApprovedStart { start, ..*ready };
                    *child = self.spawn(&self.flags(&restart, &self.addresses), &monitor)?;
                }
                _ = samples.tick() => {
                    if let Some(pid) = child.id() {
                        self.sample_resources(&mut monitor, pid, started).await;
                    }
                }
                () = tokio::time::sleep(poll_interval) => {
                    let is_present = data_present(&self.state.markers.data());
                    *has_seen_data |= is_present;

                    let is_data_lost = *has_seen_data && !is_present;
                    if is_data_lost && !was_data_lost {
                        tracing::error!(
                            "the data directory was emptied while etcd was running; replace the member"
                        );
                    }
                    was_data_lost = is_data_lost;
                }
            }
        }

        self.stop_gracefully(child).await;
        Ok(None)
    }

    async fn sample_resources(&self, monitor: &mut Monitor, pid: u32, started: Instant) {
        let data = self.state.markers.data();
        let report = monitor.sample(pid, &data, &command::metrics(&self.addresses)).await;
        let stall = self.stall(pid, started.elapsed()).await;
        *self.state.resources.lock() = ResourceReport { stall, ..report };
    }

    async fn stop_gracefully(&self, child: &mut Child) {
        self.state.set_phase(Phase::Stopping, None);
        leadership::transfer(&self.http(), &self.addresses).await;

        let data = self.state.markers.data();
        let has_closed = etcd::stop(child, &data).await;
        if has_closed && self.readiness.has_served() {
            clean_stop::record(&data);
        }

        self.log.finish().await;
    }
}

fn is_check_required() -> bool {
    std::env::var_os(REQUIRE_INITIAL_CHECK).is_some()
}

fn ending(status: ExitStatus) -> Ending {
    match status.code() {
        Some(0) => Ending::Orderly,
        Some(_) => Ending::Failed,
        None => Ending::Killed,
    }
}

fn log_exit(status: ExitStatus) {
    // A removed member usually exits with 0.
    if status.success() {
        tracing::info!(status = status.to_string(), "etcd exited");
    } else {
        tracing::warn!(status = status.to_string(), "etcd exited");
    }
}
