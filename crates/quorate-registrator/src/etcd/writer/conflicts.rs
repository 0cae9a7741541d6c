//! Handles desired keys that another writer owns.
//!
//! `-on-conflict=take` overwrites them. It yields only a key that another registrator has taken from this one,
//! or the two would overwrite each other forever.

use std::{collections::BTreeSet, sync::Arc};

use super::Writer;
use crate::{
    diff::{Difference, Entries, OnConflict, has_value},
    etcd::{
        error::{CallError, Kind},
        ledger::Ledger,
        marker::{marker_id, scan_markers},
        ownership::leases,
        read::{KeyState, KeyStates},
    },
};

impl Writer {
    /// Records the keys that are taken back only after a check of who overwrote them.
    pub(super) fn record_held(&mut self, desired: &Entries) {
        if self.on_conflict != OnConflict::Take {
            return;
        }

        self.held.retain(|key, target| desired.get(key) == Some(&*target));
        for (key, target) in desired {
            if has_value(&self.mirror, key, &target.value) {
                self.held.insert(key.clone(), target.clone());
            }
        }
    }

    /// Lets the next pass take back the keys that a client other than a registrator has overwritten.
    pub(super) async fn reclaim_overwritten(&mut self, states: &KeyStates) -> Result<(), CallError> {
        let mut overwritten = Vec::new();
        for (key, state) in states {
            if let Some(state) = state
                && self.held.get(key).is_some_and(|held| held.value != state.value)
            {
                overwritten.push((key, state));
            }
        }
        if overwritten.is_empty() {
            return Ok(());
        }

        let others = self.other_registrators().await?;
        for (key, state) in overwritten {
            let is_from_registrator = match &others {
                Some(ids) => self.is_written_by(ids, key, state).await?,
                // Without the markers, any lease may be a registrator's.
                None => state.lease != 0,
            };
            if !is_from_registrator {
                self.held.remove(key);
            }
        }
        Ok(())
    }

    /// Returns the IDs of the other registrators, or `None` if the etcd user may not read their markers.
    async fn other_registrators(&mut self) -> Result<Option<Vec<i64>>, CallError> {
        let mut ids = Vec::new();
        let scanned = scan_markers(&mut self.store, |key, _| ids.extend(marker_id(key))).await;
        ids.retain(|id| *id != self.ownership.id);

        match scanned {
            Ok(()) => Ok(Some(ids)),
            Err(error) if error.kind == Kind::Denied => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// Returns whether a key is on a lease, or in the ledger, of one of these registrators.
    async fn is_written_by(&mut self, ids: &[i64], key: &str, state: &KeyState) -> Result<bool, CallError> {
        if state.lease != 0 {
            return Ok(ids.iter().any(|id| leases(*id).contains(&state.lease)));
        }

        let records = ids.iter().map(|id| Ledger::new(*id).record_key(key, &state.value)).collect();
        let states = self.store.get(records).await?;
        Ok(states.iter().any(|(_, record)| record.is_some()))
    }

    pub(super) fn log_conflicts(&mut self, difference: &Difference, desired: &Entries) {
        let conflicts: BTreeSet<Arc<str>> = difference.conflicts.iter().cloned().collect();
        for key in conflicts.difference(&self.conflicts) {
            let service = desired.get(key).map(|target| target.service.as_ref()).unwrap_or_default();
            let current_value = self.mirror.get(key).map(|seen| &seen.value);
            let desired_value = desired.get(key).map(|target| &target.value);
            if current_value == desired_value {
                tracing::warn!(
                    "conflict: another registrator also registers {service} and now owns {key}; stop this \
                     registrator if the other one covers all of its containers, or give each its own prefix"
                );
                continue;
            }

            let advice = match self.on_conflict {
                OnConflict::Keep => "use -on-conflict=take to overwrite the key",
                OnConflict::Take => "restart this registrator to take the key back from another one",
            };
            tracing::warn!(
                "conflict: {service} is not registered because another writer owns {key}; delete the key if \
                 it is stale, set a different SERVICE_ID, or {advice}"
            );
        }

        self.conflicts = conflicts;
    }
}
