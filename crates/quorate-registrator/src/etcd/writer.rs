//! Keeps etcd in sync with the latest desired keys, writing only the differences.
//!
//! A failure only delays the next attempt. It is safe to retry a write whose response was lost, because its
//! guard holds again only if the write did not take effect.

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
    lease::lease_id,
    marker::Marker,
    ownership::{Evidence, Ownership},
    read::{KeyState, KeyStates},
    store::Store,
    write::Outcome,
};
use crate::{
    cli::{LEASE_TTL, Settings},
    diff::{
        DesiredKey, Difference, Entries, Mirror, ObservedKey, OnConflict, Operation, Owner, applied,
        difference, has_value,
    },
    host::points_elsewhere,
    layout::{address_in, key::digest},
    metrics::Metrics,
    rules::Rules,
};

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
    /// Whether the lease is held and this host's existing keys have been read.
    ready: bool,
    mirror: Mirror,
    /// The container and service of each written key, to log when the key is removed.
    labels: BTreeMap<Arc<str>, Arc<str>>,
    conflicts: BTreeSet<Arc<str>>,
    last_error: LastError,
    short_lease: LastError,
    failures: u32,
    ticks: u64,
}

/// The time limit for removing the keys at shutdown. It is short because the sender of SIGTERM is waiting.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_millis(900);

/// The number of ticks between full reads of this host's keys. The lease lists keys without their values, and
/// the values are stale after etcd is restored from a snapshot.
const FULL_READ_TICKS: u64 = 6;

impl Writer {
    /// Creates a writer for a host without connecting to etcd.
    pub fn new(settings: &Settings, host: &str, metrics: Metrics) -> Self {
        let outputs = settings.outputs_of(host);
        let id = lease_id(&outputs, host);
        let lease = if settings.lease_ttl.is_some() { id } else { 0 };
        let time = Duration::from_secs(settings.lease_ttl.unwrap_or(LEASE_TTL).unsigned_abs());
        Self {
            store: Store::new(settings.etcd.clone(), metrics),
            ownership: Ownership { lease, outputs },
            rules: settings.rules.clone(),
            ttl: settings.lease_ttl,
            refresh: settings.refresh,
            on_conflict: settings.on_conflict,
            on_exit: settings.on_exit,
            marker: Marker::new(id, time),
            ready: false,
            mirror: Mirror::new(),
            labels: BTreeMap::new(),
            conflicts: BTreeSet::new(),
            last_error: LastError::default(),
            short_lease: LastError::default(),
            failures: 0,
            ticks: 0,
        }
    }

    /// Acquires the lease and reads this host's existing keys. `host` distinguishes this host and its
    /// container engine from others with the same host name.
    ///
    /// # Errors
    /// Returns an error if an etcd call fails, or if a registrator with different containers uses the same
    /// host name.
    pub async fn begin(&mut self, host: String) -> Result<(), CallError> {
        self.marker.host = host;
        self.prepare().await
    }

    async fn prepare(&mut self) -> Result<(), CallError> {
        if let Some(ttl) = self.ttl
            && self.store.acquire_lease(self.ownership.lease, ttl).await?
        {
            self.compare_ttl(ttl).await?;
        }
        self.marker.claim(&mut self.store, self.ownership.lease).await?;
        let mut keys = Vec::new();
        for output in &self.ownership.outputs {
            keys.extend(self.store.keys(&self.ownership, output.prefix.as_str()).await?);
        }
        let found = self.store.get(&keys).await?;
        self.mirror.clear();
        self.update_mirror(found, &Entries::new());
        if !self.mirror.is_empty() {
            tracing::info!(keys = self.mirror.len(), "found existing keys of this host in etcd");
        }
        self.ready = true;
        Ok(())
    }

    async fn compare_ttl(&mut self, desired: i64) -> Result<(), CallError> {
        let Some((granted, _)) = self.store.lease_keys(self.ownership.lease).await? else { return Ok(()) };
        self.marker.time = Duration::from_secs(granted.unsigned_abs());
        if granted < desired {
            // A shorter lease must be renewed more often than configured.
            self.refresh = self.refresh.min(self.marker.time / 3);
            let message = format!(
                "reusing this host's existing lease with a TTL of {granted} s, because etcd cannot change a \
                 TTL; the configured {desired} s applies once the lease expires or is revoked"
            );
            if self.short_lease.is_new(&message) {
                tracing::warn!("{message}");
            }
        }
        Ok(())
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
                () = sleep_until(tick) => {}
            }
            let desired = updates.borrow_and_update().clone();
            let work = async {
                if Instant::now() >= tick {
                    tick = Instant::now() + self.refresh;
                    self.tick(&desired.clone().unwrap_or_default()).await?;
                }
                match &desired {
                    Some(desired) => self.converge(desired).await,
                    None => Ok(()),
                }
            };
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
        let message = error.to_string();
        if self.last_error.is_new(&message) {
            tracing::warn!("{message}");
        }
        self.failures = self.failures.saturating_add(1);
        let longest = if error.kind == Kind::Away || error.kind == Kind::Login { 2_000 } else { 5_000 };
        let base = 50_u64.saturating_mul(1 << self.failures.min(10)).min(longest);
        // Add jitter, so that the hosts do not all reconnect at once after an etcd outage.
        let jitter = digest(&format!("{}{}", self.marker.instance, self.failures)) % (base / 2 + 1);
        Some(Duration::from_millis(base / 2 + jitter))
    }

    fn on_lease_lost(&mut self) {
        tracing::warn!("this host's lease expired or was revoked; recreating the lease and its keys");
        self.store.metrics.lease_lost();
        self.mirror.clear();
        self.ready = false;
    }

    /// Renews the lease, and reads the keys that may have changed in etcd.
    async fn tick(&mut self, desired: &Entries) -> Result<(), CallError> {
        self.ticks += 1;
        if !self.ready {
            return Ok(());
        }
        let lease = self.ownership.lease;
        let mut to_read: BTreeSet<Arc<str>> = self.conflicts.clone();
        if self.ticks.is_multiple_of(FULL_READ_TICKS) {
            to_read.extend(self.mirror.keys().cloned());
        }
        if lease != 0 {
            if !self.store.keep_alive(lease, self.ttl.unwrap_or_default()).await? {
                self.on_lease_lost();
                return Ok(());
            }
            let Some((_, mut attached)) = self.store.lease_keys(lease).await? else {
                self.on_lease_lost();
                return Ok(());
            };
            attached.remove(&*self.marker.key);
            let owned = self.mirror.iter().filter(|(_, seen)| seen.owner == Owner::Mine);
            let owned: BTreeSet<Arc<str>> = owned.map(|(key, _)| key.clone()).collect();
            to_read.extend(attached.symmetric_difference(&owned).cloned());
        }
        self.marker.write(&mut self.store, lease).await?;
        let keys: Vec<String> = to_read.iter().map(|key| key.to_string()).collect();
        let found = self.store.get(&keys).await?;
        self.update_mirror(found, desired);
        Ok(())
    }

    /// Updates the mirror from keys that were read, and determines the owner of each.
    fn update_mirror(&mut self, states: KeyStates, desired: &Entries) {
        for (key, found) in states {
            let Some(KeyState { value, revision, lease }) = found else {
                self.mirror.remove(&key);
                continue;
            };
            let target = desired.get(&key);
            // A stale value from this host has this host's address. A value that replaced a mirrored one is
            // not stale: another live writer wrote it.
            let is_old = |target: &DesiredKey| {
                !self.mirror.contains_key(&key)
                    && address_in(&value).is_some_and(|address| address_in(&target.value) == Some(address))
            };
            // A value that this host wrote earlier also counts, because it must be updated or deleted.
            let is_written = target.is_some_and(|target| target.value == value || is_old(target))
                || has_value(&self.mirror, &key, &value);
            let points_elsewhere = lease == 0 && target.is_none() && points_elsewhere(&value, &self.rules);
            let evidence = Evidence { is_written, is_desired: target.is_some(), points_elsewhere };
            match self.ownership.of(&key, lease, evidence) {
                Owner::Foreign if target.is_none() => _ = self.mirror.remove(&key),
                owner => _ = self.mirror.insert(key, ObservedKey { value, revision, owner }),
            }
        }
    }

    /// Returns the number of this host's keys in etcd.
    fn count(&self) -> usize {
        self.mirror.values().filter(|seen| seen.owner == Owner::Mine).count()
    }

    /// Writes the difference between the desired keys and the mirror.
    async fn converge(&mut self, desired: &Entries) -> Result<(), CallError> {
        if !self.ready {
            self.prepare().await?;
        }
        // A failed guard returns the current state of its keys for the next round. A few rounds are enough
        // unless another client keeps writing the same keys.
        for _ in 0..8 {
            self.mirror.retain(|key, seen| seen.owner != Owner::Foreign || desired.contains_key(key));
            let found = difference(desired, &self.mirror, self.on_conflict);
            self.log_conflicts(&found, desired);
            if found.batches.is_empty() {
                self.store.metrics.written(self.count(), found.conflicts.len());
                return Ok(());
            }
            let mut full = None;
            for batch in &found.batches {
                match self.commit(batch, desired).await {
                    Err(error) if error.kind == Kind::NoSpace => {
                        full = Some(error);
                        // A full database rejects transactions with puts, but accepts those that only delete.
                        let deletes: Vec<Operation> =
                            batch.iter().filter(|op| op.value.is_none()).cloned().collect();
                        if !deletes.is_empty() {
                            self.commit(&deletes, desired).await?;
                        }
                    }
                    result => result?,
                }
            }
            if let Some(error) = full {
                return Err(error);
            }
        }
        Err(CallError::other("write the keys", self.store.endpoint(), "another client keeps modifying them"))
    }

    async fn commit(&mut self, batch: &[Operation], desired: &Entries) -> Result<(), CallError> {
        match self.store.commit(self.ownership.lease, batch).await? {
            Outcome::Done(revision) => {
                self.log_changes(batch, desired);
                applied(&mut self.mirror, batch, revision);
            }
            Outcome::GuardFailed(found) => self.update_mirror(found, desired),
        }
        Ok(())
    }

    /// Logs one line for each change.
    fn log_changes(&mut self, batch: &[Operation], desired: &Entries) {
        for op in batch {
            match (desired.get(&op.key), &op.value) {
                (Some(target), Some(_)) => {
                    let verb = if self.mirror.contains_key(&op.key) { "refreshed" } else { "added" };
                    tracing::info!("{verb}: {} {} = {}", target.service, op.key, target.value);
                    self.labels.insert(op.key.clone(), target.service.clone());
                }
                _ => {
                    let service = self.labels.remove(&op.key);
                    tracing::info!("removed: {} {}", service.as_deref().unwrap_or("-"), op.key);
                }
            }
        }
    }

    fn log_conflicts(&mut self, found: &Difference, desired: &Entries) {
        let now: BTreeSet<Arc<str>> = found.conflicts.iter().cloned().collect();
        for key in now.difference(&self.conflicts) {
            let service = desired.get(key).map(|target| target.service.as_ref()).unwrap_or_default();
            tracing::warn!(
                "conflict: {service} is not registered because another writer owns {key}; set a different \
                 SERVICE_ID, or use -on-conflict=take to overwrite the key"
            );
        }
        self.conflicts = now;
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
