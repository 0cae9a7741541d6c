//! Records which keys a host writes without a lease, so that its next registrator can remove them.
//!
//! A record is `quorate/registrator/keys/HOST/DIGEST = KEY`. The digest covers the key and its value, so a
//! record does not apply to a value that another writer has put there since. A record is written before its
//! key and deleted after it, so a crash leaves no key without a record.

use std::collections::{BTreeMap, BTreeSet};

use etcd_client::{GetOptions, Txn, TxnOp};

use super::{
    error::{CallError, optional},
    marker::PREFIX,
    read::{KeyStates, range_end},
    store::Store,
};
use crate::{
    diff::{Entries, MAX_OPERATIONS},
    layout::key::digest,
};

/// The records of one host.
pub(super) struct Ledger {
    prefix: String,
    /// The digests of the records in etcd.
    stored: BTreeSet<u64>,
}

/// Keys by the digest of their record.
pub(super) type Records<'a> = BTreeMap<u64, &'a str>;

pub(super) fn records(entries: &Entries) -> Records<'_> {
    entries.iter().map(|(key, desired)| (record_digest(key, &desired.value), &**key)).collect()
}

fn record_digest(key: &str, value: &str) -> u64 {
    digest(&format!("{key}\n{value}"))
}

impl Ledger {
    pub(super) fn new(id: i64) -> Self {
        Self { prefix: format!("{PREFIX}keys/{id:016x}/"), stored: BTreeSet::new() }
    }

    /// Reads the records. Returns the keys that `in_scope` accepts and that still have their recorded value.
    pub(super) async fn load(
        &mut self,
        store: &mut Store,
        in_scope: impl Fn(&str) -> bool,
    ) -> Result<KeyStates, CallError> {
        let (mut stored, mut keys) = (BTreeSet::new(), Vec::new());
        let scan = store.scan(&self.prefix, range_end(&self.prefix), GetOptions::new(), |record, state| {
            if in_scope(&state.value) {
                stored.extend(record.rsplit('/').next().and_then(|hex| u64::from_str_radix(hex, 16).ok()));
                keys.push(state.value.to_string());
            }
        });
        optional(scan.await)?;
        let mut found = store.get(&keys).await?;
        found.retain(|(key, state)| {
            state
                .as_ref()
                .is_some_and(|state| state.lease == 0 && stored.contains(&record_digest(key, &state.value)))
        });
        self.stored = stored;
        Ok(found)
    }

    /// Writes the records that are missing.
    pub(super) async fn add(&mut self, store: &mut Store, records: &Records<'_>) -> Result<(), CallError> {
        let missing = records.iter().filter(|(digest, _)| !self.stored.contains(digest));
        let puts = missing.map(|(digest, key)| TxnOp::put(self.key(*digest), *key, None)).collect();
        optional(apply(store, puts).await.map(|()| self.stored.extend(records.keys())))
    }

    /// Deletes all other records.
    pub(super) async fn retain(&mut self, store: &mut Store, records: &Records<'_>) -> Result<(), CallError> {
        let surplus: Vec<_> = self.stored.extract_if(.., |digest| !records.contains_key(digest)).collect();
        let deletes = surplus.into_iter().map(|digest| TxnOp::delete(self.key(digest), None)).collect();
        optional(apply(store, deletes).await)
    }

    fn key(&self, digest: u64) -> String {
        format!("{}{digest:016x}", self.prefix)
    }
}

async fn apply(store: &mut Store, operations: Vec<TxnOp>) -> Result<(), CallError> {
    for chunk in operations.chunks(MAX_OPERATIONS) {
        let txn = Txn::new().and_then(chunk);
        store.call("record the keys", move |client| async move { client.kv_client().txn(txn).await }).await?;
    }
    Ok(())
}
