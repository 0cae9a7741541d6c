//! Writes the difference between the desired keys and the keys that were observed in etcd.

use std::{collections::BTreeSet, sync::Arc};

use super::Writer;
use crate::{
    diff::{Difference, Entries, Operation, Owner, applied, difference},
    etcd::{
        error::{CallError, Kind},
        ledger::{Records, records},
        write::Outcome,
    },
};

impl Writer {
    /// Returns the number of this host's keys in etcd.
    pub(super) fn count(&self) -> usize {
        self.mirror.values().filter(|seen| seen.owner == Owner::Mine).count()
    }

    /// Writes the difference between the desired keys and the mirror.
    pub(super) async fn converge(&mut self, desired: &Entries) -> Result<(), CallError> {
        let is_recorded = self.ttl.is_none() && !self.marker.denied;
        let records = if is_recorded { records(desired) } else { Records::new() };
        self.ledger.add(&mut self.store, &records).await?;
        self.write_difference(desired).await?;
        self.ledger.retain(&mut self.store, &records).await
    }

    async fn write_difference(&mut self, desired: &Entries) -> Result<(), CallError> {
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
}
