//! Holds the lease and the host name, and reads from etcd which keys belong to this host.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use super::Writer;
use crate::{
    diff::{DesiredKey, Entries, ObservedKey, Owner, has_value},
    etcd::{
        error::{CallError, Kind, optional},
        ledger::Ledger,
        marker::Finding,
        ownership::Evidence,
        read::{KeyState, KeyStates},
    },
    host::points_elsewhere,
    layout::address_in,
};

impl Writer {
    /// Acquires the lease and the host name, and reads this host's existing keys.
    ///
    /// # Errors
    /// Returns an error if an etcd call fails, or if a registrator of another engine holds the host name.
    pub(crate) async fn prepare(&mut self) -> Result<(), CallError> {
        if let Some(ttl) = self.ttl
            && self.store.acquire_lease(self.ownership.lease, ttl).await?
        {
            self.compare_ttl(ttl).await?;
        }
        self.sample_runs();
        self.marker.claim(&mut self.store, self.ownership.lease).await?;
        let mut keys: BTreeSet<String> = self.mirror.keys().map(|key| key.to_string()).collect();
        for output in &self.ownership.outputs {
            keys.extend(self.store.keys(&self.ownership, output.prefix.as_str()).await?);
        }
        let found = self.store.get(&Vec::from_iter(keys)).await?;
        self.update_mirror(found, &Entries::new());
        self.load_ledger().await?;
        if let Some(predecessors) = self.predecessors.as_mut().filter(|_| !self.marker.denied) {
            predecessors.search(&mut self.store, &self.marker, &self.ownership.outputs).await?;
        }
        self.store.refresh_endpoints().await;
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

    pub(super) fn on_lease_lost(&mut self) {
        tracing::warn!("this host's lease expired or was revoked; recreating the lease and its keys");
        self.store.metrics.lease_lost();
        self.mirror.clear();
        self.ready = false;
    }

    /// Renews the lease, and reads the keys that may have changed in etcd.
    pub(super) async fn tick(&mut self, desired: &Entries) -> Result<(), CallError> {
        if !self.ready {
            return Ok(());
        }
        let mut to_read = match self.renew().await {
            Ok(Some(unexpected)) => unexpected,
            Ok(None) => {
                self.on_lease_lost();
                return Ok(());
            }
            Err(error) => {
                if error.kind == Kind::Denied {
                    self.check_marker().await?;
                }
                return Err(error);
            }
        };
        // A rival writes its marker before its keys, so the marker is read after the lease's keys.
        self.check_marker().await?;
        to_read.extend(self.conflicts.iter().cloned());
        self.ticks += 1;
        // etcd may have been restored during an outage.
        let is_full_read = self.ticks.is_multiple_of(self.full_read_ticks) || self.failures > 0;
        if is_full_read {
            to_read.extend(self.mirror.keys().cloned());
        }
        let keys: Vec<String> = to_read.iter().map(|key| key.to_string()).collect();
        let found = self.store.get(&keys).await?;
        self.update_mirror(found, desired);
        if is_full_read && self.ttl.is_none() {
            self.load_ledger().await?;
        }
        self.store.refresh_endpoints().await;
        Ok(())
    }

    /// Renews the lease. Returns the keys that are unexpectedly on it or missing from it, or `None` if the
    /// lease no longer exists.
    async fn renew(&mut self) -> Result<Option<BTreeSet<Arc<str>>>, CallError> {
        let Some(ttl) = self.ttl else { return Ok(Some(BTreeSet::new())) };
        if !self.store.keep_alive(self.ownership.lease, ttl).await? {
            return Ok(None);
        }
        let Some((_, mut attached)) = self.store.lease_keys(self.ownership.lease).await? else {
            return Ok(None);
        };
        attached.remove(&*self.marker.key);
        let owned = self.mirror.iter().filter(|(_, seen)| seen.owner == Owner::Mine);
        let owned: BTreeSet<Arc<str>> = owned.map(|(key, _)| key.clone()).collect();
        Ok(Some(attached.symmetric_difference(&owned).cloned().collect()))
    }

    /// Takes the latest runs. Returns whether the marker must be updated.
    pub(super) fn sample_runs(&mut self) -> bool {
        self.marker.runs.clone_from(&self.runs.borrow_and_update());
        self.marker.own.sample(&self.marker.runs)
    }

    pub(super) async fn check_marker(&mut self) -> Result<(), CallError> {
        match (self.marker.check(&mut self.store, self.ownership.lease).await?, self.ttl) {
            (Finding::RolledBack, _) => self.ready = false,
            // etcd denies the use of a lease that holds an inaccessible key, so move to a second lease.
            (Finding::AccessLost, Some(ttl)) => {
                self.ownership.lease = self.ownership.lease % i64::MAX + 1;
                let owned = self.mirror.values_mut().filter(|seen| seen.owner == Owner::Mine);
                owned.for_each(|seen| seen.owner = Owner::Left);
                self.store.acquire_lease(self.ownership.lease, ttl).await?;
            }
            (Finding::AccessLost, None) | (Finding::Nothing, _) => {}
        }
        Ok(())
    }

    async fn load_ledger(&mut self) -> Result<(), CallError> {
        if !self.marker.denied && !self.marker.has_rival() {
            let found = self.ledger.load(&mut self.store, |key| self.ownership.covers(key)).await?;
            self.adopt(found);
        }
        Ok(())
    }

    /// Adopts the keys that the predecessor with this ID wrote under this host's prefixes, and returns the
    /// predecessor's ledger.
    pub(super) async fn inherit(&mut self, id: i64) -> Result<Ledger, CallError> {
        let (_, leased) = optional(self.store.lease_keys(id).await)?.unwrap_or_default();
        let leased: Vec<_> =
            leased.iter().filter(|key| self.ownership.covers(key)).map(|key| key.to_string()).collect();
        let mut found = self.store.get(&leased).await?;
        found.retain(|(_, state)| state.as_ref().is_some_and(|state| state.lease == id));
        let mut ledger = Ledger::new(id);
        found.extend(ledger.load(&mut self.store, |key| self.ownership.covers(key)).await?);
        self.adopt(found);
        Ok(ledger)
    }

    /// Adds keys to the mirror that are known to belong to this host.
    fn adopt(&mut self, states: KeyStates) {
        for (key, state) in states {
            let Some(KeyState { value, revision, lease }) = state else { continue };
            let owner = if lease == self.ownership.lease { Owner::Mine } else { Owner::Left };
            self.mirror.insert(key, ObservedKey { value, revision, owner });
        }
    }

    /// Updates the mirror from keys that were read, and determines the owner of each.
    pub(super) fn update_mirror(&mut self, states: KeyStates, desired: &Entries) {
        for (key, found) in states {
            let Some(KeyState { value, revision, lease }) = found else {
                self.mirror.remove(&key);
                continue;
            };
            let target = desired.get(&key);
            match self.mirror.get(&key) {
                // Neither the name nor the lease of an adopted key shows its owner.
                Some(seen) if seen.owner == Owner::Left && seen.revision == revision => continue,
                None if target.is_none() && self.marker.has_rival() => continue,
                _ => {}
            }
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
}
