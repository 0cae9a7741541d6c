//! Reads from etcd which keys belong to this host.

use quorate_util::text::printable;
use std::{
    collections::BTreeSet,
    sync::{Arc, LazyLock},
};

use super::{Task, Work, Writer};
use crate::{
    diff::{Entries, ObservedKey, Owner},
    etcd::{
        error::{CallError, Kind},
        ledger::Ledger,
        marker::{PREFIX, marker_key},
        ownership::leases,
        predecessors::Predecessor,
        read::{KeyState, KeyStates},
        write::MAX_WRITE_DELAY,
    },
    host::points_elsewhere,
    layout::{Prefix, address_in, target_in},
};

impl Writer {
    /// Schedules everything to be read again.
    pub(super) fn forget_scans(&mut self) {
        self.unscanned = self.prefixes();
        self.stale_keys.extend(self.mirror.keys().cloned());
        self.is_ledger_read = false;
        if let Some(predecessors) = &mut self.predecessors {
            predecessors.is_searched = false;
        }
    }

    fn prefixes(&self) -> Vec<Prefix> {
        self.ownership.outputs.iter().map(|output| output.prefix.clone()).collect()
    }

    /// Finds the keys that are unexpectedly on the lease or missing from it.
    pub(super) async fn list_lease(&mut self) -> Result<(), CallError> {
        if self.ttl.is_none() {
            return Ok(());
        }
        if self.failures.get(Work::Renewal).is_some_and(|error| error.kind == Kind::Denied) {
            return self.change_lease().await;
        }

        let owned: BTreeSet<Arc<str>> = self
            .mirror
            .iter()
            .filter(|(_, seen)| seen.owner == Owner::Mine)
            .map(|(key, _)| key.clone())
            .collect();

        match self.store.lease_keys(self.ownership.lease).await {
            Ok(mut attached) => {
                attached.remove(&*self.marker.key);
                self.stale_keys.extend(attached.symmetric_difference(&owned).cloned());
                Ok(())
            }
            // etcd cannot send the list in pages, so it may exceed the size limit of a response.
            Err(error) if error.kind == Kind::Refused => {
                self.stale_keys.extend(owned);
                if self.ticks.is_multiple_of(self.full_read_ticks) {
                    self.unscanned = self.prefixes();
                }
                Ok(())
            }
            Err(error) if error.kind == Kind::Denied => self.change_lease().await,
            Err(error) => Err(error),
        }
    }

    /// Reads the keys that may have changed in etcd.
    pub(super) async fn read_keys(&mut self, desired: &Entries) -> Result<(), CallError> {
        self.stale_keys.extend(self.conflicts.iter().cloned());
        self.stale_keys.extend(self.unconfirmed.keys().map(|(key, _)| key.clone()));
        let states = self.store.get(self.stale_keys.iter().cloned().collect()).await?;
        self.reclaim_overwritten(&states).await?;

        self.stale_keys.clear();
        self.update_mirror(states, desired);
        self.unconfirmed.retain(|_, sent| sent.elapsed() < MAX_WRITE_DELAY);
        Ok(())
    }

    /// Searches the outputs that have not been read yet for this host's keys.
    pub(super) async fn scan(&mut self, desired: &Entries) -> Result<(), CallError> {
        let mut result = Ok(());
        for prefix in self.unscanned.clone() {
            match self.scan_prefix(&prefix, desired).await {
                Ok(()) => self.unscanned.retain(|other| *other != prefix),
                Err(error) => result = Err(error),
            }
        }

        // Both apply only to the keys that exist at startup.
        if result.is_ok() {
            self.marker.follows_unrecorded = false;
            self.cleanup = false;
        }
        result
    }

    /// Returns whether a key counts as this host's because of its form. Without a lease and a ledger, nothing
    /// else identifies the keys of an earlier registrator.
    fn trusts_form(&self) -> bool {
        // The keys of a competitor, or of another sidecar on this host, have the same form.
        if self.may_have_competitor() || self.is_sidecar {
            return false;
        }

        let lacks_lease_and_ledger = self.ttl.is_none() && self.marker.is_denied;
        self.cleanup || self.marker.follows_unrecorded || lacks_lease_and_ledger
    }

    async fn scan_prefix(&mut self, prefix: &Prefix, desired: &Entries) -> Result<(), CallError> {
        let trusts_form = self.trusts_form();
        let targets: LazyLock<BTreeSet<String>, _> =
            LazyLock::new(|| desired.values().map(|key| target_in(&key.value)).collect());
        let mut leased = Vec::new();
        let mut unrecorded = Vec::new();

        let scan = self.store.scan_prefix(prefix.as_str(), |key, state| {
            if leases(self.ownership.id).contains(&state.lease) {
                leased.push((key.into(), Some(state)));
                return;
            }
            if state.lease != 0 {
                return;
            }

            let has_form = self.ownership.has_default_form(key, &state.value);
            let address = address_in(&state.value);
            let looks_own = match desired.get(key) {
                Some(target) => has_form || address == address_in(&target.value),
                None => has_form && !points_elsewhere(&state.value, &self.rules),
            };
            if looks_own && trusts_form {
                unrecorded.push((key.into(), Some(state)));
                return;
            }

            let has_own_address = address.is_some() && address.as_deref() == self.marker.identity.address();
            if looks_own || has_own_address || targets.contains(&target_in(&state.value)) {
                self.unclaimed.entry(key.into()).or_default();
            }
        });
        scan.await?;

        self.update_mirror(leased, desired);
        self.adopt(unrecorded);
        Ok(())
    }

    pub(super) async fn read_ledger(&mut self) -> Result<(), CallError> {
        if self.is_ledger_read || self.marker.is_denied || self.may_have_competitor() {
            return Ok(());
        }

        let states = self.ledger.load(&mut self.store, |key| self.ownership.covers(key)).await?;
        self.adopt(states);
        self.is_ledger_read = true;
        Ok(())
    }

    /// Adopts the keys of predecessors with another host name, and reports the keys that remain unexplained.
    pub(super) async fn take_over(&mut self, desired: &Entries) -> Result<(), CallError> {
        if !self.marker.is_denied
            && let Some(predecessors) = &mut self.predecessors
        {
            let exited = predecessors.exited(&mut self.store, &self.marker).await?;
            let is_undecided = predecessors.is_probing();
            for predecessor in exited {
                self.take_over_from(&predecessor, desired).await?;
            }
            if is_undecided {
                return Ok(());
            }
        }

        self.report_unclaimed(desired);
        Ok(())
    }

    async fn take_over_from(
        &mut self,
        predecessor: &Predecessor,
        desired: &Entries,
    ) -> Result<(), CallError> {
        let mut ledger = self.inherit(predecessor.id).await?;
        let is_in_sync = self.converge(desired).await?;
        if !is_in_sync {
            return Ok(());
        }

        // The marker is deleted last, so that a successor can finish an interrupted takeover.
        self.write_ledger().await?;
        ledger.clear(&mut self.store).await?;
        self.store
            .swap(&marker_key(predecessor.id), predecessor.revision, None, 0)
            .await?;

        tracing::info!(host = predecessor.name, "took over the keys of this engine's previous registrator");
        Ok(())
    }

    fn report_unclaimed(&mut self, desired: &Entries) {
        self.unclaimed
            .retain(|key, _| !desired.contains_key(key) && !self.mirror.contains_key(key));

        for (key, is_reported) in &mut self.unclaimed {
            if !*is_reported {
                *is_reported = true;
                tracing::warn!(
                    "unclaimed: {} points to this host and never expires; delete the key if another \
                     registrator left it behind",
                    printable(key)
                );
            }
        }
    }

    /// Adopts the keys that the predecessor with this ID wrote, and returns the predecessor's ledger.
    async fn inherit(&mut self, id: i64) -> Result<Ledger, CallError> {
        let mut ledger = Ledger::new(id);
        let mut states = ledger.load(&mut self.store, |key| self.ownership.covers(key)).await?;

        for prefix in self.prefixes() {
            if self.unscanned.contains(&prefix) {
                continue;
            }

            let scan = self.store.scan_prefix(prefix.as_str(), |key, state| {
                if leases(id).contains(&state.lease) {
                    states.push((key.into(), Some(state)));
                }
            });
            scan.await?;
        }

        self.adopt(states);
        self.adopt_dropped_outputs(id).await?;
        Ok(ledger)
    }

    /// Adopts the keys on the leases of the host with this ID that no output covers, so that they are removed.
    pub(super) async fn adopt_dropped_outputs(&mut self, id: i64) -> Result<(), CallError> {
        for lease in leases(id) {
            let mut keys = match self.store.lease_keys(lease).await {
                Ok(keys) => keys,
                Err(error) if error.kind.needs_connection() => return Err(error),
                // The lease is gone, or etcd refuses to list it.
                Err(_) => continue,
            };

            keys.retain(|key| !self.ownership.covers(key) && !key.starts_with(PREFIX));
            let mut states = self.store.get(Vec::from_iter(keys)).await?;
            states.retain(|(_, state)| state.as_ref().is_some_and(|state| state.lease == lease));
            self.adopt(states);
        }

        Ok(())
    }

    /// Adds keys to the mirror that are known to belong to this host.
    fn adopt(&mut self, states: KeyStates) {
        for (key, state) in states {
            let Some(KeyState { value, revision, lease }) = state else {
                continue;
            };

            let owner = self.ownership.classify_proven(lease);
            self.unclaimed.remove(&key);
            self.mirror.insert(key, ObservedKey { value, revision, owner });
        }
    }

    /// Returns whether a registrator of another engine may be using this host's lease and ledger.
    fn may_have_competitor(&self) -> bool {
        let failure = self.failures.get(Work::Task(Task::CheckMarker));
        self.marker.has_competitor() || failure.is_some_and(|error| error.kind.needs_connection())
    }

    /// Updates the mirror from keys that were read, and determines the owner of each.
    pub(super) fn update_mirror(&mut self, states: KeyStates, desired: &Entries) {
        for (key, state) in states {
            self.update_key(key, state, desired);
        }
    }

    fn update_key(&mut self, key: Arc<str>, state: Option<KeyState>, desired: &Entries) {
        let seen = self.mirror.get(&key).filter(|seen| seen.owner != Owner::Foreign);
        let value = state.as_ref().map(|state| &state.value);
        let is_known = seen.map(|seen| &seen.value) == value;

        // An unchanged key keeps its owner, which neither the name nor the lease of an adopted key shows.
        if is_known
            && let (Some(seen), Some(state)) = (seen, &state)
            && seen.revision == state.revision
        {
            return;
        }

        let change = (key.clone(), value.cloned());
        let is_sent = self.unconfirmed.contains_key(&change);
        if is_sent && !is_known {
            self.log_change(&change, desired);
        }

        let Some(KeyState { value, revision, lease }) = state else {
            self.mirror.remove(&key);
            return;
        };

        let target = desired.get(&key).map(|target| &*target.value);
        let is_written = is_known || is_sent;
        let owner = if !self.is_taken(&key, revision, lease) {
            self.ownership.classify(&value, lease, is_written, target)
        } else if leases(self.ownership.id).contains(&lease) {
            // A duplicate with another TTL uses this host's other lease.
            Owner::Mine
        } else {
            Owner::Foreign
        };

        let may_be_foreign = owner == Owner::Foreign || (!is_written && self.may_have_competitor());
        if target.is_none() && may_be_foreign {
            self.mirror.remove(&key);
        } else {
            self.mirror.insert(key, ObservedKey { value, revision, owner });
        }
    }

    /// Returns whether a key with a lease was foreign already, or was rewritten since this host held it. A key
    /// is adopted only once, or two registrators would take it from each other forever.
    fn is_taken(&self, key: &str, revision: i64, lease: i64) -> bool {
        if lease == 0 {
            return false;
        }

        self.mirror.get(key).is_some_and(|last| match last.owner {
            Owner::Mine => revision > last.revision,
            Owner::Left => false,
            Owner::Foreign => true,
        })
    }
}
