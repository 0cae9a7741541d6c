//! Keeps etcd in sync with the latest desired keys, writing only the differences.
//!
//! The writer alternates between a pass over the keys and one task of bookkeeping, and each of them fails
//! alone. A write without a response may be applied at any later time, so its key is read again at every check.

mod claim;
mod conflicts;
mod converge;
mod members;
mod observe;
mod tasks;

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    sync::Arc,
    time::Duration,
};

use quorate_telemetry::last_error::LastError;
use tokio::{
    sync::{oneshot, watch},
    time::{Instant, sleep_until, timeout},
};

use super::{
    error::{CallError, Kind},
    identity::NO_ADDRESS,
    lease::Scope,
    ledger::Ledger,
    marker::{MAX_CHECK_INTERVAL, Marker},
    ownership::Ownership,
    predecessors::Predecessors,
    renewal::Renewal,
    store::Store,
};
use crate::{
    cli::{LEASE_TTL, Settings},
    diff::{Change, Entries, Mirror, OnConflict},
    docker::Engine,
    host::holds_address,
    layout::{Prefix, key::digest},
    metrics::Metrics,
    namespace,
    rules::{Host, Rules},
};
use claim::Claim;
use tasks::{Failures, Task, Work};

/// The container engine whose keys a writer maintains.
pub(crate) struct Source {
    pub(crate) engine: Engine,
    /// The product name of the engine.
    pub(crate) kind: String,
    pub(crate) host: Host,
    /// The container on this engine that the registrator runs in.
    pub(crate) container: Option<String>,
    /// Whether the registrator is known to run outside the host's network namespace.
    pub(crate) has_own_network: bool,
}

/// Why the registrator exits.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Exit {
    /// It has received its stop signal.
    Requested,
    /// It cannot continue, and leaves everything in etcd for the next registrator.
    Failed,
}

/// Receives the latest desired keys. The value is `None` until the initial sync is complete.
pub type DesiredKeysReceiver = watch::Receiver<Option<Arc<Entries>>>;

/// Keeps this host's keys in etcd in sync with the desired keys.
pub struct Writer {
    store: Store,
    ownership: Ownership,
    rules: Rules,
    ttl: Option<i64>,
    refresh: Duration,
    on_conflict: OnConflict,
    on_exit: bool,
    cleanup: bool,
    /// Whether the registrator is limited to one Compose project.
    is_sidecar: bool,
    /// Whether to use other members when no configured endpoint responds.
    discovers: bool,
    /// Whether the member list updates `is_etcd_on_loopback`.
    checks_loopback: bool,
    is_etcd_on_loopback: watch::Sender<bool>,
    members_error: LastError,
    marker: Marker,
    claim: Claim,
    renewal: Renewal,
    ledger: Ledger,
    is_ledger_read: bool,
    updates: DesiredKeysReceiver,
    runs: watch::Receiver<Vec<u64>>,
    /// The run of the engine itself, which only a registrator in a container can see.
    engine_run: Option<u64>,
    predecessors: Option<Predecessors>,
    /// Whether the lease and the host name are held.
    is_ready: bool,
    mirror: Mirror,
    /// The prefixes that must still be searched for this host's keys.
    unscanned: Vec<Prefix>,
    /// The keys whose state in the mirror may be outdated.
    stale_keys: BTreeSet<Arc<str>>,
    /// The writes whose response was late or lost, and when they were last sent.
    unconfirmed: BTreeMap<Change, Instant>,
    /// The writes that etcd has rejected.
    rejected: BTreeMap<Change, CallError>,
    /// The rejected write that was last tried again.
    retried: Option<Change>,
    /// Other writers' keys that point to this host, and whether each has been reported.
    unclaimed: BTreeMap<Arc<str>, bool>,
    /// The container and service of each written key, to log when the key is removed.
    labels: BTreeMap<Arc<str>, Arc<str>>,
    conflicts: BTreeSet<Arc<str>>,
    /// With `-on-conflict=take`, the desired keys that this process has already held.
    held: Entries,
    tasks: VecDeque<Task>,
    failures: Failures,
    short_lease: LastError,
    ticks: u128,
    full_read_ticks: u128,
}

/// How long a pass or a task may take before the keys no longer count as in sync.
const STALL_TIME: Duration = Duration::from_secs(5);

/// The time limit for removing the keys at shutdown. It is short because the sender of SIGTERM is waiting.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_millis(900);

/// The maximum number of ticks between full reads of this host's keys. The lease lists keys without their
/// values, and the values are stale after etcd is restored from a snapshot.
const FULL_READ_TICKS: u128 = 6;

impl Writer {
    /// Creates a writer for a host without connecting to etcd.
    pub fn new(settings: &Settings, host: &str, metrics: Metrics) -> Self {
        let id = Scope::new(settings).lease_id(host);
        let outputs = settings.outputs_of(host);
        let lease = if settings.lease_ttl.is_some() { id } else { 0 };
        let time = Duration::from_secs(settings.lease_ttl.unwrap_or(LEASE_TTL).unsigned_abs());
        let refresh = settings.refresh.min(settings.resync).min(MAX_CHECK_INTERVAL);
        let ticks_per_resync = settings.resync.as_millis() / refresh.as_millis().max(1);

        Self {
            store: Store::new(settings.etcd.clone(), metrics),
            ownership: Ownership { id, lease, outputs },
            rules: settings.rules.clone(),
            ttl: settings.lease_ttl,
            refresh,
            on_conflict: settings.on_conflict,
            on_exit: settings.on_exit,
            cleanup: settings.cleanup,
            is_sidecar: settings.rules.compose_project.is_some(),
            discovers: false,
            checks_loopback: false,
            is_etcd_on_loopback: watch::Sender::new(settings.rules.is_etcd_on_loopback),
            members_error: LastError::default(),
            marker: Marker::new(id, time),
            claim: Claim::Pending,
            renewal: Renewal::default(),
            ledger: Ledger::new(id),
            is_ledger_read: false,
            updates: watch::channel(None).1,
            runs: watch::channel(Vec::new()).1,
            engine_run: None,
            predecessors: None,
            is_ready: false,
            mirror: Mirror::new(),
            unscanned: Vec::new(),
            stale_keys: BTreeSet::new(),
            unconfirmed: BTreeMap::new(),
            rejected: BTreeMap::new(),
            retried: None,
            unclaimed: BTreeMap::new(),
            labels: BTreeMap::new(),
            conflicts: BTreeSet::new(),
            held: Entries::new(),
            tasks: VecDeque::new(),
            failures: Failures::default(),
            short_lease: LastError::default(),
            ticks: 0,
            full_read_ticks: ticks_per_resync.clamp(1, FULL_READ_TICKS),
        }
    }

    /// Creates a writer that recognizes the other registrators of an engine by `runs`, the digests of the
    /// running containers' IDs and start times.
    pub(crate) fn for_engine(
        settings: &Settings,
        source: &Source,
        runs: watch::Receiver<Vec<u64>>,
        metrics: Metrics,
    ) -> Self {
        let Source { engine, kind, host, container, .. } = source;
        let engine_run = if container.is_some() {
            namespace::engine_run()
        } else {
            None
        };

        let mut writer = Self { runs, engine_run, ..Self::new(settings, &host.name, metrics) };
        writer.predecessors = Some(Predecessors::new(engine.clone(), Scope::new(settings)));

        let address = settings.rules.forced_ip().or(host.address()).unwrap_or(NO_ADDRESS);
        writer.set_location(format!("{} {address} {kind}", host.name));
        writer.marker.identity.starts_at_address = holds_address(host);
        writer.marker.identity.container = container.clone();
        writer.marker.is_optional = writer.is_sidecar;
        writer.discovers = settings.discover_endpoints;
        writer.checks_loopback = settings.rules.depends_on_members();

        writer
    }

    /// Sets the host's name and address, and the kind of container engine, for the marker.
    pub fn set_location(&mut self, place: String) {
        self.marker.identity.location = place;
    }

    /// Syncs keys until `leave` resolves, then removes them if `-deregister-on-exit` is set.
    pub async fn run(mut self, updates: DesiredKeysReceiver, leave: oneshot::Receiver<Exit>) {
        self.updates = updates;
        let exit = tokio::select! {
            biased;
            exit = leave => exit.unwrap_or(Exit::Failed),
            () = Box::pin(self.follow()) => Exit::Failed,
        };

        self.updates = watch::channel(None).1;
        if !self.is_ready {
            return;
        }

        if exit == Exit::Failed {
            self.log_remaining_keys();
            return;
        }

        if !self.on_exit {
            self.log_remaining_keys();

            // Without this notice, the successor only starts later.
            let _ =
                timeout(SHUTDOWN_TIMEOUT, self.marker.retire(&mut self.store, self.ownership.lease)).await;
            return;
        }

        let result = timeout(SHUTDOWN_TIMEOUT, Box::pin(self.deregister())).await;
        if result.is_err() {
            tracing::warn!("timed out removing this host's keys from etcd; {}", self.leftover_note());
        }
    }

    /// Follows the desired keys. Never returns.
    async fn follow(&mut self) {
        let metrics = self.store.metrics.clone();
        let mut last_check = Instant::now();
        let mut retries = 0;
        // Whether the next pass waits for the next check, so that an outage causes no flood of requests.
        let mut is_paused = false;

        loop {
            let renewal_result = self.renewal.result.borrow_and_update().clone();
            self.record(Work::Renewal, renewal_result);

            let is_check_due = last_check.elapsed() >= self.check_interval(retries);
            let is_checking = self.tasks.contains(&Task::ListMembers);
            if is_check_due && !is_checking {
                retries = if self.failures.affect_keys() { retries + 1 } else { 0 };
                last_check = Instant::now();
                is_paused = false;
                self.begin_check();
            }

            let desired = self.updates.borrow_and_update().clone();
            let is_marker_outdated = self.sample_runs();
            if is_marker_outdated && !is_paused {
                self.enqueue(Task::CheckMarker);
            }

            let mut is_in_sync = false;
            if !is_paused && let Some(desired) = &desired {
                let result = report_stall(&metrics, self.pass(desired)).await;
                is_in_sync = result == Ok(true);
                is_paused = result
                    .as_ref()
                    .is_err_and(|error| !self.is_ready || error.kind.needs_connection());

                let was_interrupted = result == Ok(false);
                if !was_interrupted {
                    self.record(Work::Keys, result.map(drop));
                }
            }
            metrics.writing(is_in_sync && !self.failures.affect_keys());

            if !self.is_ready {
                self.tasks.clear();
            }
            if let Some(task) = self.tasks.pop_front() {
                report_stall(&metrics, self.perform(task)).await;
                continue;
            }

            let next_check = last_check + self.check_interval(retries);
            tokio::select! {
                Ok(()) = self.updates.changed() => {}
                Ok(()) = self.runs.changed() => {}
                Ok(()) = self.renewal.result.changed() => {}
                () = sleep_until(next_check) => {}
            }
        }
    }

    async fn pass(&mut self, desired: &Entries) -> Result<bool, CallError> {
        if self.is_ready {
            return self.converge(desired).await;
        }

        self.store.metrics.writing(false);
        Box::pin(self.prepare()).await?;
        self.converge(&self.desired()).await
    }

    fn desired(&self) -> Arc<Entries> {
        self.updates.borrow().clone().unwrap_or_default()
    }

    /// Returns the time between two checks, which is shorter while the keys may be wrong.
    fn check_interval(&self, retries: u64) -> Duration {
        if self.is_ready && !self.failures.affect_keys() {
            return self.refresh;
        }

        let max_millis = if self.failures.is_outage() { 2_000 } else { 5_000 };
        let base = (100_u64 << retries.min(10)).min(max_millis);

        // Add jitter, so that the hosts do not all reconnect at once after an etcd outage.
        let jitter = digest(&format!("{}{retries}", self.marker.identity.instance)) % (base / 2 + 1);
        self.refresh.min(Duration::from_millis(base / 2 + jitter))
    }

    fn begin_check(&mut self) {
        self.ticks += 1;

        // etcd may have been restored during an outage.
        if self.ticks.is_multiple_of(self.full_read_ticks) || self.failures.is_outage() {
            self.stale_keys.extend(self.mirror.keys().cloned());
            if self.ttl.is_none() {
                self.is_ledger_read = false;
            }
        }

        self.retry_one_rejected();
        self.tasks = Task::CHECK.into();
    }

    fn enqueue(&mut self, task: Task) {
        if !self.tasks.contains(&task) {
            self.tasks.push_back(task);
        }
    }

    async fn perform(&mut self, task: Task) {
        let desired = self.desired();
        let result = match task {
            Task::ListLease => Box::pin(self.list_lease()).await,
            Task::CheckMarker => Box::pin(self.check_marker()).await,
            Task::ReadKeys => Box::pin(self.read_keys(&desired)).await,
            Task::Scan => Box::pin(self.scan(&desired)).await,
            Task::ReadLedger => Box::pin(self.read_ledger()).await,
            Task::TakeOver => Box::pin(self.take_over(&desired)).await,
            Task::WriteLedger => Box::pin(self.write_ledger()).await,
            Task::ListMembers => {
                self.store.prefer_configured();
                Box::pin(self.list_members()).await
            }
        };

        self.record(Work::Task(task), result);
    }

    fn record(&mut self, work: Work, result: Result<(), CallError>) {
        match result {
            Err(error) if error.kind == Kind::LeaseGone && self.is_ready => self.on_lease_lost(),
            result => self.failures.record(work, result),
        }
    }

    /// Says which keys outlive this process, because nothing removes them when their containers exit.
    fn log_remaining_keys(&self) {
        let keys = self.key_count();
        if keys == 0 {
            return;
        }

        if self.ttl.is_some() {
            tracing::info!(
                keys,
                "leaving this host's keys in etcd, where they expire within {} s unless a registrator takes \
                 them over; to remove them at exit, set -deregister-on-exit",
                self.marker.ttl.as_secs()
            );
        } else {
            tracing::warn!(
                keys,
                "leaving this host's keys in etcd, where they never expire, even if their containers exit; to \
                 remove them, start the registrator with -deregister-on-exit and stop it again"
            );
        }
    }

    /// Removes this host's keys at shutdown, unless another registrator has taken over.
    async fn deregister(&mut self) {
        let has_successor = self.marker.withdraw(&mut self.store, self.ownership.lease).await;
        if has_successor {
            tracing::info!("leaving the keys in place because another registrator has taken over");
            return;
        }

        let count = self.key_count();
        let result = match self.ownership.lease {
            0 => self.delete_all().await,
            lease => self.store.revoke(lease).await,
        };

        match result {
            Ok(()) => tracing::info!(keys = count, "removed this host's keys"),
            Err(error) => {
                tracing::warn!(%error, "failed to remove this host's keys; {}", self.leftover_note());
            }
        }
    }

    async fn delete_all(&mut self) -> Result<(), CallError> {
        self.read_keys(&Entries::new()).await?;
        self.converge(&Entries::new()).await?;

        if self.marker.is_denied {
            Ok(())
        } else {
            self.ledger.clear(&mut self.store).await
        }
    }

    /// Describes what happens to keys that could not be removed.
    fn leftover_note(&self) -> &'static str {
        match self.ownership.lease {
            0 => "they have no lease and will not expire",
            _ => "they will expire with the lease",
        }
    }
}

/// Awaits work, and fails the readiness check in the meantime if the work takes long.
async fn report_stall<T>(metrics: &Metrics, work: impl Future<Output = T>) -> T {
    tokio::pin!(work);
    if let Ok(result) = timeout(STALL_TIME, &mut work).await {
        return result;
    }

    metrics.writing(false);
    tracing::warn!(seconds = STALL_TIME.as_secs(), "still waiting for etcd; the keys may be out of date");
    work.await
}
