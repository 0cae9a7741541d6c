//! Writes the difference between the desired keys and the keys that were observed in etcd.
//!
//! An operation that etcd rejects is singled out and postponed, so that it holds up no other key.

use std::collections::BTreeMap;

use quorate_util::text::printable;
use tokio::time::Instant;

use super::{Task, Writer};
use crate::{
    diff::{Change, Entries, OnConflict, Operation, Owner, applied, plan},
    etcd::{
        error::{CallError, Kind},
        ledger::records,
        write::Outcome,
    },
    layout::target_in,
};

/// How often the guard of an operation may fail in one pass before the operation is postponed.
const MAX_GUARD_FAILURES: u32 = 3;

impl Writer {
    /// Returns the number of this host's keys in etcd.
    pub(super) fn key_count(&self) -> usize {
        self.mirror.values().filter(|seen| seen.owner == Owner::Mine).count()
    }

    /// Writes the difference between the desired keys and the mirror. Returns `false` if it stopped early
    /// because the desired keys have changed, so that new removals do not wait for a long series of additions.
    pub(super) async fn converge(&mut self, desired: &Entries) -> Result<bool, CallError> {
        let mut guard_failures = BTreeMap::new();
        let mut has_written = false;

        loop {
            self.mirror
                .retain(|key, seen| seen.owner != Owner::Foreign || desired.contains_key(key));
            self.record_held(desired);

            let (difference, postponed) = plan(
                desired,
                &self.mirror,
                |key| self.may_take(key),
                |change| self.rejected.contains_key(change),
            );
            self.rejected.retain(|change, _| postponed.contains(change));
            self.log_conflicts(&difference, desired);

            if difference.batches.is_empty() {
                self.store.metrics.written(self.key_count(), difference.conflicts.len());
                return match self.rejected.values().next() {
                    Some(error) => Err(error.clone()),
                    None => Ok(true),
                };
            }

            self.enqueue(Task::WriteLedger);
            for batch in difference.batches {
                if has_written && self.updates.has_changed().unwrap_or(false) {
                    return Ok(false);
                }

                has_written = true;
                let is_complete = self.write_batch(batch, desired, &mut guard_failures).await?;
                if !is_complete {
                    break;
                }
            }
        }
    }

    fn may_take(&self, key: &str) -> bool {
        self.on_conflict == OnConflict::Take && !self.held.contains_key(key)
    }

    /// Writes a batch, in ever smaller parts if etcd rejects it. Returns whether all of it was written.
    async fn write_batch(
        &mut self,
        batch: Vec<Operation>,
        desired: &Entries,
        guard_failures: &mut BTreeMap<Change, u32>,
    ) -> Result<bool, CallError> {
        if let Err(error) = self.record_ahead(&batch).await {
            // Only the puts need their records.
            let removals = Vec::from_iter(batch.into_iter().take_while(|op| op.value.is_none()));
            if !removals.is_empty() {
                self.commit(&removals, desired).await?;
            }
            return Err(error);
        }

        let mut parts = vec![batch];
        let mut is_complete = true;
        while let Some(mut part) = parts.pop() {
            // A later delete may rely on a put that has failed.
            if !is_complete {
                part.retain(|operation| operation.value.is_some());
            }
            if part.is_empty() {
                continue;
            }

            match self.commit(&part, desired).await {
                Ok(outdated) => {
                    for change in outdated {
                        is_complete = false;
                        self.count_guard_failure(change, guard_failures);
                    }
                }
                // A full database rejects every put, but accepts transactions that only delete.
                Err(error) if error.kind == Kind::NoSpace && part.iter().any(|op| op.value.is_some()) => {
                    is_complete = false;
                    let puts = part.iter().filter(|operation| operation.value.is_some());
                    self.rejected.extend(puts.map(|put| (put.change(), error.clone())));
                }
                Err(error) if error.kind.is_rejection() => match part.as_slice() {
                    [operation] => {
                        is_complete = false;
                        self.postpone(operation.change(), error);
                    }
                    _ => {
                        let second_half = part.split_off(part.len() / 2);
                        parts.push(second_half);
                        parts.push(part);
                    }
                },
                Err(error) => return Err(error),
            }
        }

        Ok(is_complete)
    }

    /// Postpones an operation once its guard has failed too often.
    fn count_guard_failure(&mut self, change: Change, guard_failures: &mut BTreeMap<Change, u32>) {
        let failures = guard_failures.entry(change.clone()).or_default();
        *failures += 1;

        if *failures >= MAX_GUARD_FAILURES {
            let message = "another client keeps modifying the key";
            let error = CallError::other("write the keys", &self.store.endpoint(), message);
            self.postpone(change, error);
        }
    }

    fn postpone(&mut self, change: Change, mut error: CallError) {
        error.message = format!("{}: {}", printable(&change.0), error.message);
        self.rejected.insert(change, error);
    }

    /// Lets the next pass try one of the postponed operations. If that one succeeds, the others follow.
    pub(super) fn retry_one_rejected(&mut self) {
        let next = self.rejected.keys().find(|change| Some(*change) > self.retried.as_ref());
        self.retried = next.or(self.rejected.keys().next()).cloned();
        if let Some(change) = &self.retried {
            self.rejected.remove(change);
        }
    }

    /// Commits one transaction. Returns the operations whose guard failed.
    async fn commit(&mut self, batch: &[Operation], desired: &Entries) -> Result<Vec<Change>, CallError> {
        let mut first_attempts = Vec::new();
        for change in batch.iter().map(Operation::change) {
            let previous_attempt = self.unconfirmed.insert(change.clone(), Instant::now());
            if previous_attempt.is_none() {
                first_attempts.push(change);
            }
        }

        let disruptions = self.store.disruptions;
        let outcome = self.store.commit(self.ownership.lease, batch).await;
        if self.store.disruptions == disruptions {
            for change in &first_attempts {
                self.unconfirmed.remove(change);
            }
        }

        match outcome? {
            Outcome::Done(revision) => {
                for operation in batch {
                    self.log_change(&operation.change(), desired);
                }
                applied(&mut self.mirror, batch, revision);

                if let Some(retried) = &self.retried
                    && batch.iter().any(|operation| operation.change() == *retried)
                {
                    self.retried = None;
                    self.rejected.clear();
                }
                Ok(Vec::new())
            }
            Outcome::GuardFailed(states) => {
                let revisions =
                    states.iter().map(|(_, state)| state.as_ref().map_or(0, |state| state.revision));
                let outdated = batch
                    .iter()
                    .zip(revisions)
                    .filter(|(operation, revision)| operation.expects != *revision)
                    .map(|(operation, _)| operation.change())
                    .collect();

                self.update_mirror(states, desired);
                Ok(outdated)
            }
        }
    }

    /// Records the puts of a batch in the ledger. If etcd rejects that, [`Self::write_ledger`] reports it.
    async fn record_ahead(&mut self, batch: &[Operation]) -> Result<(), CallError> {
        if self.ttl.is_some() || self.marker.is_denied {
            return Ok(());
        }

        let puts = records(batch.iter().filter_map(|op| Some((&op.key, op.value.as_ref()?))));
        match self.ledger.add(&mut self.store, &puts).await {
            Err(error) if error.kind.needs_connection() => Err(error),
            _ => Ok(()),
        }
    }

    /// Makes the ledger list exactly the keys that this host may have without a lease.
    pub(super) async fn write_ledger(&mut self) -> Result<(), CallError> {
        if self.marker.is_denied || (self.ttl.is_some() && self.ledger.is_empty()) {
            return Ok(());
        }

        let owned = self.mirror.iter().filter(|(_, seen)| self.may_lack_lease(seen.owner));
        let mut needed_records = records(owned.map(|(key, seen)| (key, &seen.value)));
        let add_result = if self.ttl.is_none() {
            self.ledger.add(&mut self.store, &needed_records).await
        } else {
            Ok(())
        };

        let unconfirmed_puts =
            self.unconfirmed.keys().filter_map(|(key, value)| Some((key, value.as_ref()?)));
        needed_records.extend(records(unconfirmed_puts));
        let retain_result = self.ledger.retain(&mut self.store, &needed_records).await;

        add_result.and(retain_result)
    }

    /// Returns whether a key with this owner belongs to this host and may have no lease.
    fn may_lack_lease(&self, owner: Owner) -> bool {
        match owner {
            Owner::Mine => self.ttl.is_none(),
            Owner::Left => true,
            Owner::Foreign => false,
        }
    }

    /// Logs a change that the mirror does not show yet.
    pub(super) fn log_change(&mut self, (key, value): &Change, desired: &Entries) {
        if let Some(value) = value {
            let verb = if self.mirror.contains_key(key) {
                "refreshed"
            } else {
                "added"
            };
            let service = desired.get(key).map_or_else(|| "-".into(), |target| target.service.clone());
            tracing::info!("{verb}: {service} {key} = {}", printable(&target_in(value)));
            self.labels.insert(key.clone(), service);
        } else {
            let service = self.labels.remove(key);
            tracing::info!("removed: {} {}", service.as_deref().unwrap_or("-"), printable(key));
        }
    }
}
