//! Reads from etcd which keys belong to this host.

use std::{collections::BTreeSet, sync::Arc};

use super::{Task, Work, Writer};
use crate::{
    container::printable,
    diff::{Entries, ObservedKey, Owner},
    etcd::{
        error::{CallError, Kind},
        ledger::Ledger,
        marker::{PREFIX, marker_key},
        ownership::leases,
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
        self.suspects.extend(self.mirror.keys().cloned());
        self.is_ledger_read = false;
        self.predecessors.iter_mut().for_each(|all| all.is_searched = false);
    }

    fn prefixes(&self) -> Vec<Prefix> {
        self.ownership.outputs.iter().map(|output| output.prefix.clone()).collect()
    }

    /// Finds the keys that are unexpectedly on the lease or missing from it.
    pub(super) async fn list_lease(&mut self) -> Result<(), CallError> {
        if self.ttl.is_none() {
            return Ok(());
        }
        if self.failures.of(Work::Renewal).is_some_and(|error| error.kind == Kind::Denied) {
            return self.change_lease().await;
        }
        let owned = self.mirror.iter().filter(|(_, seen)| seen.owner == Owner::Mine);
        let owned: BTreeSet<Arc<str>> = owned.map(|(key, _)| key.clone()).collect();
        match self.store.lease_keys(self.ownership.lease).await {
            Ok(mut attached) => {
                attached.remove(&*self.marker.key);
                self.suspects.extend(attached.symmetric_difference(&owned).cloned());
                Ok(())
            }
            // etcd cannot send the list in pages, so it may exceed the size limit of a response.
            Err(error) if error.kind == Kind::Refused => {
                self.suspects.extend(owned);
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
        self.suspects.extend(self.conflicts.iter().cloned());
        self.suspects.extend(self.unconfirmed.keys().map(|(key, _)| key.clone()));
        let found = self.store.get(self.suspects.iter().cloned().collect()).await?;
        self.reclaim_overwritten(&found).await?;

        self.suspects.clear();
        self.update_mirror(found, desired);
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
        self.marker.follows_unrecorded &= result.is_err();
        self.cleanup &= result.is_err();
        result
    }

    async fn scan_prefix(&mut self, prefix: &Prefix, desired: &Entries) -> Result<(), CallError> {
        // Without a lease and a ledger, only their form identifies the keys of an earlier registrator. The keys of another
        // sidecar on this host have the same form.
        let trusts_form = !self.may_have_rival()
            && !self.is_sidecar
            && (self.cleanup || self.marker.follows_unrecorded || (self.ttl.is_none() && self.marker.denied));
        let (mut leased, mut unrecorded, mut targets) = (Vec::new(), Vec::new(), None::<BTreeSet<String>>);
        let visit = |key: &str, state: KeyState| {
            if leases(self.ownership.id).contains(&state.lease) {
                leased.push((key.into(), Some(state)));
            } else if state.lease == 0 {
                let has_form = self.ownership.has_default_form(key, &state.value);
                let address = address_in(&state.value);
                let looks_own = match desired.get(key) {
                    Some(target) => has_form || address == address_in(&target.value),
                    None => has_form && !points_elsewhere(&state.value, &self.rules),
                };
                let targets = targets
                    .get_or_insert_with(|| desired.values().map(|key| target_in(&key.value)).collect());
                if looks_own && trusts_form {
                    unrecorded.push((key.into(), Some(state)));
                } else if looks_own
                    || address.is_some_and(|address| Some(&*address) == self.marker.own.address())
                    || targets.contains(&target_in(&state.value))
                {
                    self.unclaimed.entry(key.into()).or_default();
                }
            }
        };
        self.store.scan_prefix(prefix.as_str(), visit).await?;
        self.update_mirror(leased, desired);
        self.adopt(unrecorded);
        Ok(())
    }

    pub(super) async fn read_ledger(&mut self) -> Result<(), CallError> {
        if !self.is_ledger_read && !self.marker.denied && !self.may_have_rival() {
            let found = self.ledger.load(&mut self.store, |key| self.ownership.covers(key)).await?;
            self.adopt(found);
            self.is_ledger_read = true;
        }
        Ok(())
    }

    /// Adopts the keys of predecessors with another host name, and reports the keys that remain unexplained.
    pub(super) async fn take_over(&mut self, desired: &Entries) -> Result<(), CallError> {
        if !self.marker.denied
            && let Some(predecessors) = &mut self.predecessors
        {
            let exited = predecessors.exited(&mut self.store, &self.marker).await?;
            let is_undecided = predecessors.is_probing();
            for predecessor in exited {
                let mut ledger = self.inherit(predecessor.id).await?;
                // The marker is deleted last, so that a successor can finish an interrupted takeover.
                if self.converge(desired).await? {
                    self.write_ledger().await?;
                    ledger.clear(&mut self.store).await?;
                    self.store
                        .swap(&marker_key(predecessor.id), predecessor.revision, None, 0)
                        .await?;
                    tracing::info!(
                        host = predecessor.name,
                        "took over the keys of this engine's previous registrator"
                    );
                }
            }
            if is_undecided {
                return Ok(());
            }
        }
        self.unclaimed
            .retain(|key, _| !desired.contains_key(key) && !self.mirror.contains_key(key));
        for (key, is_reported) in &mut self.unclaimed {
            if !std::mem::replace(is_reported, true) {
                tracing::warn!(
                    "unclaimed: {} points to this host and never expires; delete the key if another \
                     registrator left it behind",
                    printable(key)
                );
            }
        }
        Ok(())
    }

    /// Adopts the keys that the predecessor with this ID wrote, and returns the predecessor's ledger.
    async fn inherit(&mut self, id: i64) -> Result<Ledger, CallError> {
        let mut ledger = Ledger::new(id);
        let mut found = ledger.load(&mut self.store, |key| self.ownership.covers(key)).await?;
        for prefix in self.prefixes() {
            let visit = |key: &str, state: KeyState| {
                if leases(id).contains(&state.lease) {
                    found.push((key.into(), Some(state)));
                }
            };
            if !self.unscanned.contains(&prefix) {
                self.store.scan_prefix(prefix.as_str(), visit).await?;
            }
        }
        self.adopt(found);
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
            let mut found = self.store.get(Vec::from_iter(keys)).await?;
            found.retain(|(_, state)| state.as_ref().is_some_and(|state| state.lease == lease));
            self.adopt(found);
        }
        Ok(())
    }

    /// Adds keys to the mirror that are known to belong to this host.
    fn adopt(&mut self, states: KeyStates) {
        for (key, state) in states {
            let Some(KeyState { value, revision, lease }) = state else {
                continue;
            };
            self.unclaimed.remove(&key);
            self.mirror
                .insert(key, ObservedKey { value, revision, owner: self.ownership.of_proven(lease) });
        }
    }

    /// Returns whether a registrator of another engine may be using this host's lease and ledger.
    fn may_have_rival(&self) -> bool {
        let failure = self.failures.of(Work::Task(Task::CheckMarker));
        self.marker.has_rival() || failure.is_some_and(|error| error.kind.needs_connection())
    }

    /// Updates the mirror from keys that were read, and determines the owner of each.
    pub(super) fn update_mirror(&mut self, states: KeyStates, desired: &Entries) {
        for (key, found) in states {
            let seen = self.mirror.get(&key).filter(|seen| seen.owner != Owner::Foreign);
            let change = (key.clone(), found.as_ref().map(|state| state.value.clone()));
            let is_known = seen.map(|seen| &seen.value) == change.1.as_ref();
            // Neither the name nor the lease of an adopted key shows its owner.
            if is_known
                && seen.map(|seen| seen.revision) == found.as_ref().map(|state| state.revision)
                && found.is_some()
            {
                continue;
            }
            let is_sent = self.unconfirmed.contains_key(&change);
            if is_sent && !is_known {
                self.log_change(&change, desired);
            }
            let Some(KeyState { value, revision, lease }) = found else {
                self.mirror.remove(&key);
                continue;
            };
            let target = desired.get(&key).map(|target| &*target.value);
            let is_written = is_known || is_sent;
            // A key is adopted only once, or two registrators would take it from each other forever.
            let is_taken = lease != 0
                && self.mirror.get(&key).is_some_and(|last| match last.owner {
                    Owner::Mine => revision > last.revision,
                    Owner::Left => false,
                    Owner::Foreign => true,
                });
            let owner = match is_taken {
                // A duplicate with another TTL uses this host's other lease.
                true if leases(self.ownership.id).contains(&lease) => Owner::Mine,
                true => Owner::Foreign,
                false => self.ownership.of(&value, lease, is_written, target),
            };
            if target.is_none() && (owner == Owner::Foreign || (!is_written && self.may_have_rival())) {
                self.mirror.remove(&key);
            } else {
                self.mirror.insert(key, ObservedKey { value, revision, owner });
            }
        }
    }
}
