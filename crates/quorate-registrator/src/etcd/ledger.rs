//! Records which keys a host writes without a lease, so that its next registrator can remove them.
//!
//! A record is `quorate/registrator/keys/HOST/DIGEST = KEY`. The digest covers the key and its value, so a
//! record does not apply to a value that another writer has put there since. A record is written before its
//! key and deleted after it, so a crash leaves no key without a record.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use etcd_client::TxnOp;
use tokio::time::Instant;

use super::{
    error::CallError,
    marker::PREFIX,
    read::{KeyState, KeyStates},
    store::Store,
    write::MAX_WRITE_DELAY,
};
use crate::layout::key::digest;

/// The records of one host.
pub(super) struct Ledger {
    prefix: String,
    /// The digests of the records in etcd.
    stored: BTreeSet<u64>,
    /// When each record of an earlier process was found. A write of that process may still arrive.
    awaited: BTreeMap<u64, Instant>,
}

/// Keys by the digest of their record.
pub(super) type Records<'a> = BTreeMap<u64, &'a str>;

/// Returns the records for keys with their values.
pub(super) fn records<'a>(entries: impl Iterator<Item = (&'a Arc<str>, &'a Arc<str>)>) -> Records<'a> {
    entries.map(|(key, value)| (record_digest(key, value), &**key)).collect()
}

fn record_digest(key: &str, value: &str) -> u64 {
    digest(&format!("{key}\n{value}"))
}

impl Ledger {
    pub(super) fn new(id: i64) -> Self {
        Self { prefix: format!("{PREFIX}keys/{id:016x}/"), stored: BTreeSet::new(), awaited: BTreeMap::new() }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.stored.is_empty()
    }

    /// Reads the records. Returns the keys that `in_scope` accepts and that still have their recorded value.
    pub(super) async fn load(
        &mut self,
        store: &mut Store,
        in_scope: impl Fn(&str) -> bool,
    ) -> Result<KeyStates, CallError> {
        let mut digests: BTreeMap<Arc<str>, Vec<u64>> = BTreeMap::new();
        let scan = store.scan_prefix(&self.prefix, |record, state| {
            if in_scope(&state.value) {
                let digest = record.rsplit('/').next().and_then(|hex| u64::from_str_radix(hex, 16).ok());
                digests.entry(state.value).or_default().extend(digest);
            }
        });
        scan.await?;
        let mut states = store.get(digests.keys().cloned().collect()).await?;

        for digest in digests.values().flatten() {
            if !self.stored.contains(digest) {
                self.awaited.insert(*digest, Instant::now());
            }
        }

        // The record of a key that cannot be read must not be deleted.
        self.stored.clear();
        for (readable_key, _) in &states {
            if let Some(records) = digests.remove(readable_key) {
                self.stored.extend(records);
            }
        }

        states.retain(|(key, state)| state.as_ref().is_some_and(|state| self.is_recorded(key, state)));
        Ok(states)
    }

    fn is_recorded(&self, key: &str, state: &KeyState) -> bool {
        state.lease == 0 && self.stored.contains(&record_digest(key, &state.value))
    }

    /// Writes the records that are missing.
    pub(super) async fn add(&mut self, store: &mut Store, records: &Records<'_>) -> Result<(), CallError> {
        let missing = records.iter().filter(|(digest, _)| !self.stored.contains(digest));
        let puts = missing.map(|(digest, key)| TxnOp::put(self.key(*digest), *key, None)).collect();
        apply(store, puts).await?;

        self.stored.extend(records.keys());
        Ok(())
    }

    /// Deletes all other records.
    pub(super) async fn retain(&mut self, store: &mut Store, records: &Records<'_>) -> Result<(), CallError> {
        self.awaited.retain(|_, since| since.elapsed() < MAX_WRITE_DELAY);

        let surplus: Vec<_> = self
            .stored
            .iter()
            .copied()
            .filter(|digest| !records.contains_key(digest) && !self.awaited.contains_key(digest))
            .collect();
        let deletes = surplus.iter().map(|digest| TxnOp::delete(self.key(*digest), None)).collect();
        let result = apply(store, deletes).await;

        // After a failure, the records may be gone too. The next load finds those that are not.
        self.stored.retain(|digest| surplus.binary_search(digest).is_err());
        result
    }

    /// Deletes all records.
    pub(super) async fn clear(&mut self, store: &mut Store) -> Result<(), CallError> {
        self.awaited.clear();
        self.retain(store, &Records::new()).await
    }

    /// Returns the key of the record that this host writes for a key and its value.
    pub(super) fn record_key(&self, key: &str, value: &str) -> Arc<str> {
        self.key(record_digest(key, value)).into()
    }

    fn key(&self, digest: u64) -> String {
        format!("{}{digest:016x}", self.prefix)
    }
}

async fn apply(store: &mut Store, operations: Vec<TxnOp>) -> Result<(), CallError> {
    for result in store.apply_each("record the keys", &operations).await? {
        result?;
    }
    Ok(())
}
