//! Keeps etcd in sync with the latest desired keys, writing only the differences.
//!
//! A failure only delays the next attempt. It is safe to retry a write whose response was lost, because its
//! guard holds again only if the write did not take effect.

mod converge;
mod observe;

use std::{
    collections::{BTreeMap, BTreeSet},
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
    lease::lease_id,
    ledger::{Ledger, Records},
    marker::{MAX_CHECK_INTERVAL, Marker, marker_key},
    ownership::Ownership,
    predecessors::Predecessors,
    store::Store,
};
use crate::{
    cli::{LEASE_TTL, Options, Settings},
    diff::{Entries, Mirror, OnConflict},
    docker::Engine,
    layout::key::digest,
    metrics::Metrics,
    rules::{Host, Rules},
};

/// The container engine whose keys a writer maintains.
pub(crate) struct Source {
    pub(crate) engine: Engine,
    /// The product name of the engine.
    pub(crate) kind: String,
    pub(crate) host: Host,
    /// The container on this engine that the registrator runs in.
    pub(crate) container: Option<String>,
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
    marker: Marker,
    ledger: Ledger,
    runs: watch::Receiver<Vec<u64>>,
    predecessors: Option<Predecessors>,
    /// Whether the lease is held and this host's existing keys have been read.
    ready: bool,
    mirror: Mirror,
    /// The container and service of each written key, to log when the key is removed.
    labels: BTreeMap<Arc<str>, Arc<str>>,
    conflicts: BTreeSet<Arc<str>>,
    last_error: LastError,
    short_lease: LastError,
    failures: u32,
    ticks: u128,
    full_read_ticks: u128,
}

/// The time limit for removing the keys at shutdown. It is short because the sender of SIGTERM is waiting.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_millis(900);

/// The maximum number of ticks between full reads of this host's keys. The lease lists keys without their
/// values, and the values are stale after etcd is restored from a snapshot.
const FULL_READ_TICKS: u128 = 6;

impl Writer {
    /// Creates a writer for a host without connecting to etcd.
    pub fn new(settings: &Settings, host: &str, metrics: Metrics) -> Self {
        let outputs = settings.outputs_of(host);
        let id = lease_id(&outputs, host);
        let lease = if settings.lease_ttl.is_some() { id } else { 0 };
        let time = Duration::from_secs(settings.lease_ttl.unwrap_or(LEASE_TTL).unsigned_abs());
        let refresh = settings.refresh.min(settings.resync).min(MAX_CHECK_INTERVAL);
        Self {
            store: Store::new(settings.etcd.clone(), metrics),
            ownership: Ownership { lease, outputs },
            rules: settings.rules.clone(),
            ttl: settings.lease_ttl,
            refresh,
            on_conflict: settings.on_conflict,
            on_exit: settings.on_exit,
            marker: Marker::new(id, time),
            ledger: Ledger::new(id),
            runs: watch::channel(Vec::new()).1,
            predecessors: None,
            ready: false,
            mirror: Mirror::new(),
            labels: BTreeMap::new(),
            conflicts: BTreeSet::new(),
            last_error: LastError::default(),
            short_lease: LastError::default(),
            failures: 0,
            ticks: 0,
            full_read_ticks: (settings.resync.as_millis() / refresh.as_millis().max(1))
                .clamp(1, FULL_READ_TICKS),
        }
    }

    /// Creates a writer that recognizes the other registrators of an engine by `runs`, the digests of the
    /// running containers' IDs and start times.
    pub(crate) fn for_engine(
        settings: &Settings,
        options: Options,
        source: Source,
        runs: watch::Receiver<Vec<u64>>,
        metrics: Metrics,
    ) -> Self {
        let Source { engine, kind, host, container } = source;
        let predecessors = Some(Predecessors::new(engine));
        let mut writer = Self { runs, predecessors, ..Self::new(settings, &host.name, metrics) };
        let address = settings.rules.forced_ip().or(host.address()).unwrap_or(NO_ADDRESS);
        writer.set_place(format!("{} {address} {kind}", host.name));
        writer.marker.own.container = container;
        writer.store.discovers = options.discover_endpoints;
        writer
    }

    /// Sets the host's name and address, and the kind of container engine, for the marker.
    pub(crate) fn set_place(&mut self, place: String) {
        self.marker.own.place = place;
    }

    /// Waits for the initial container sync, and keeps a predecessor's lease alive in the meantime.
    pub(crate) async fn wait_for_keys(&mut self, updates: &DesiredKeysReceiver) {
        let mut updates = updates.clone();
        loop {
            if let Some(ttl) = self.ttl {
                // `prepare` reports a failure that lasts.
                let _ = self.store.keep_alive(self.ownership.lease, ttl).await;
            }
            if timeout(Duration::from_secs(1), updates.wait_for(Option::is_some)).await.is_ok() {
                return;
            }
        }
    }

    /// Syncs keys until `leave` resolves, then removes them if `-deregister-on-exit` is set.
    pub async fn run(mut self, mut updates: DesiredKeysReceiver, mut leave: oneshot::Receiver<()>) {
        let mut tick = Instant::now() + self.refresh;
        let mut failed = false;
        let mut closed = false;
        loop {
            tokio::select! {
                biased;
                _ = &mut leave => break,
                changed = updates.changed(), if !failed && !closed => closed = changed.is_err(),
                Ok(()) = self.runs.changed(), if !failed => {}
                () = sleep_until(tick) => {}
            }
            let desired = updates.borrow_and_update().clone();
            let is_due = Instant::now() >= tick;
            if is_due {
                tick = Instant::now() + self.refresh;
            }
            let work = self.sync(desired.as_deref(), is_due);
            let result = tokio::select! {
                biased;
                _ = &mut leave => break,
                result = work => result,
            };
            let pause = self.record_result(result);
            failed = pause.is_some();
            if let Some(pause) = pause {
                // Start the retry with a lease renewal. With nothing to write, the retry would otherwise
                // report success without contacting etcd.
                tick = tick.min(Instant::now() + pause);
            }
            if updates.borrow().is_none() {
                // Nothing is written before the initial sync, so etcd does not count as in sync yet.
                self.store.metrics.writing(false);
            }
        }
        if timeout(SHUTDOWN_TIMEOUT, self.deregister()).await.is_err() {
            tracing::warn!("timed out removing this host's keys from etcd; {}", self.leftover_note());
        }
    }

    /// Makes one attempt to bring etcd in sync. `is_due` is whether it is time to renew the lease.
    async fn sync(&mut self, desired: Option<&Entries>, is_due: bool) -> Result<(), CallError> {
        let mut is_marker_outdated = self.sample_runs();
        if is_due {
            self.tick(desired.unwrap_or(&Entries::new())).await?;
        }
        let Some(desired) = desired else { return Ok(()) };
        loop {
            if !self.ready {
                self.store.metrics.writing(false);
                self.prepare().await?;
            }
            self.take_over(desired, is_due).await?;
            self.converge(desired).await?;
            if std::mem::take(&mut is_marker_outdated) {
                self.check_marker().await?;
            }
            if self.ready {
                return Ok(());
            }
        }
    }

    /// Replaces the keys of predecessors with another host name by this host's keys.
    async fn take_over(&mut self, desired: &Entries, is_due: bool) -> Result<(), CallError> {
        let predecessors = self.predecessors.as_mut().filter(|all| is_due || all.has_unprobed());
        let Some(predecessors) = predecessors else { return Ok(()) };
        for predecessor in predecessors.exited(&mut self.store, &self.marker).await? {
            let mut ledger = self.inherit(predecessor.id).await?;
            self.converge(desired).await?;
            // The marker is deleted last, so that a successor can finish an interrupted takeover.
            ledger.retain(&mut self.store, &Records::new()).await?;
            self.store.swap(&marker_key(predecessor.id), predecessor.revision, None, 0).await?;
            tracing::info!(
                host = predecessor.name,
                "took over the keys of this engine's previous registrator"
            );
        }
        Ok(())
    }

    /// Records the result of an attempt. Returns the delay before the retry, or `None` after a success.
    fn record_result(&mut self, result: Result<(), CallError>) -> Option<Duration> {
        let error = match result {
            Ok(()) => {
                if self.last_error.settle().is_some() {
                    tracing::info!("etcd calls succeed again; all keys are in sync");
                }
                self.failures = 0;
                self.store.metrics.writing(true);
                return None;
            }
            Err(error) => error,
        };
        self.store.metrics.writing(false);
        if error.kind == Kind::LeaseGone {
            self.on_lease_lost();
            return Some(Duration::ZERO);
        }
        self.marker.interrupt();
        self.predecessors.iter_mut().for_each(Predecessors::interrupt);
        let message = error.to_string();
        if self.last_error.is_new(&message) {
            tracing::warn!("{message}");
        }
        self.failures = self.failures.saturating_add(1);
        let longest = if error.kind == Kind::Away || error.kind == Kind::Login { 2_000 } else { 5_000 };
        let base = 50_u64.saturating_mul(1 << self.failures.min(10)).min(longest);
        // Add jitter, so that the hosts do not all reconnect at once after an etcd outage.
        let jitter = digest(&format!("{}{}", self.marker.own.instance, self.failures)) % (base / 2 + 1);
        Some(Duration::from_millis(base / 2 + jitter))
    }

    /// Removes this host's keys at shutdown, unless another registrator has taken over.
    async fn deregister(&mut self) {
        if !self.on_exit || !self.ready {
            return;
        }
        if self.marker.withdraw(&mut self.store, self.ownership.lease).await {
            tracing::info!("leaving the keys in place because another registrator has taken over");
            return;
        }
        let count = self.count();
        let result = match self.ownership.lease {
            0 => self.converge(&Entries::new()).await,
            lease => self.store.revoke(lease).await,
        };
        match result {
            Ok(()) => tracing::info!(keys = count, "removed this host's keys"),
            Err(error) => {
                tracing::warn!(%error, "failed to remove this host's keys; {}", self.leftover_note());
            }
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
