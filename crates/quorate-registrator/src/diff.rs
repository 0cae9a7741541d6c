//! Computes the transactions that bring etcd to the desired state. Does no I/O.
//!
//! Every operation is guarded by the revision at which its key was last observed. Transactions are atomic,
//! so a key that another client wrote in the meantime is never overwritten or deleted by mistake.

// Pure code: see clippy.toml.
#![deny(clippy::disallowed_macros, clippy::disallowed_methods, clippy::disallowed_types)]

use std::{
    cell::LazyCell,
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use crate::layout::{service_in, target_in};

/// The desired state of a key.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DesiredKey {
    /// The value to store.
    pub value: Arc<str>,
    /// The short container ID and the service ID, for log messages.
    pub service: Arc<str>,
}

/// The keys that should be in etcd.
pub type Entries = BTreeMap<Arc<str>, DesiredKey>;

/// The last observed state of a key in etcd.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ObservedKey {
    /// The stored value.
    pub value: Arc<str>,
    /// The key's modification revision.
    pub revision: i64,
    /// The host that the key belongs to.
    pub owner: Owner,
}

/// The ownership of a key.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Owner {
    /// The key belongs to this host and has the expected lease.
    Mine,
    /// The key belongs to this host but has no lease or an old one. It must be rewritten even if its value is
    /// correct.
    Left,
    /// The key belongs to another writer.
    Foreign,
}

/// The last observed state of the relevant keys. A key that does not exist has no entry.
pub type Mirror = BTreeMap<Arc<str>, ObservedKey>;

/// How to handle a desired key that another writer owns.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum OnConflict {
    /// Leave the key unchanged and report the conflict.
    #[default]
    Keep,
    /// Overwrite the key, as gliderlabs/registrator does.
    Take,
}

/// A put or delete, with its guard.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Operation {
    /// The key to put or delete.
    pub key: Arc<str>,
    /// The value to put, or `None` to delete the key.
    pub value: Option<Arc<str>>,
    /// The modification revision that the key must have. 0 means that the key must not exist.
    pub expects: i64,
}

/// A key and the value to put, or `None` to delete the key.
pub(crate) type Change = (Arc<str>, Option<Arc<str>>);

impl Operation {
    pub(crate) fn change(&self) -> Change {
        (self.key.clone(), self.value.clone())
    }
}

/// The changes that bring etcd to the desired state.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Difference {
    /// The transactions, to be committed in order.
    pub batches: Vec<Vec<Operation>>,
    /// The desired keys that another writer owns.
    pub conflicts: Vec<Arc<str>>,
}

/// The maximum number of operations in a transaction: the default of etcd's `--max-txn-ops`.
pub(crate) const MAX_OPERATIONS: usize = 128;

/// The size limit of a batch: a third of etcd's default request size limit.
const MAX_BATCH_BYTES: usize = 512 * 1024;

/// Compares the desired keys with the observed keys.
///
/// Deletes come first, then corrections, then new keys. A key that is only renamed is deleted last, so that its
/// service is always registered.
pub fn difference(desired: &Entries, seen: &Mirror, on_conflict: OnConflict) -> Difference {
    plan(desired, seen, |_| on_conflict == OnConflict::Take, |_| false).0
}

/// Like [`difference`], but postpones the changes that etcd rejects, and returns them too. A key whose
/// replacement is postponed stays only if it still leads to the right address. `may_take` selects the foreign
/// keys to overwrite.
pub(crate) fn plan(
    desired: &Entries,
    seen: &Mirror,
    may_take: impl Fn(&str) -> bool,
    is_rejected: impl Fn(&Change) -> bool,
) -> (Difference, BTreeSet<Change>) {
    let (puts, conflicts) = plan_puts(desired, seen, may_take);
    let (rejected_puts, puts): (Vec<_>, Vec<_>) =
        puts.into_iter().partition(|put| is_rejected(&put.change()));
    let deletes = plan_deletes(desired, seen, &puts, &rejected_puts);

    let (postponed, operations): (Vec<_>, Vec<_>) =
        [deletes.before_puts, puts, deletes.after_puts, rejected_puts]
            .into_iter()
            .flatten()
            .partition(|operation| is_rejected(&operation.change()));

    let difference = Difference { batches: batches(operations), conflicts };
    (difference, postponed.iter().map(Operation::change).collect())
}

/// Returns the puts, with corrections before new keys, and the desired keys that stay with another writer.
fn plan_puts(
    desired: &Entries,
    seen: &Mirror,
    may_take: impl Fn(&str) -> bool,
) -> (Vec<Operation>, Vec<Arc<str>>) {
    let mut puts = Vec::new();
    let mut conflicts = Vec::new();

    for (key, DesiredKey { value, .. }) in desired {
        let put = |expects| Operation { key: key.clone(), value: Some(value.clone()), expects };
        let Some(current) = seen.get(key) else {
            puts.push(put(0));
            continue;
        };

        let is_correct = current.value == *value;
        match current.owner {
            Owner::Mine if is_correct => {}
            // Taking a key that already has the right value would only make its owner take it back.
            Owner::Foreign if !may_take(key) || is_correct => conflicts.push(key.clone()),
            _ => puts.push(put(current.revision)),
        }
    }

    puts.sort_by_key(|put| put.expects == 0);
    (puts, conflicts)
}

#[derive(Default)]
struct Deletes {
    before_puts: Vec<Operation>,
    /// The old keys of renamed instances.
    after_puts: Vec<Operation>,
}

/// Plans the deletion of this host's keys that are no longer desired or cannot be corrected.
fn plan_deletes(
    desired: &Entries,
    seen: &Mirror,
    puts: &[Operation],
    rejected_puts: &[Operation],
) -> Deletes {
    let uncorrectable: BTreeSet<_> = rejected_puts.iter().map(|put| &put.key).collect();
    let written_instances = LazyCell::new(|| instances(puts));
    let rejected_instances = LazyCell::new(|| instances(rejected_puts));

    let mut deletes = Deletes::default();
    for (key, current) in seen {
        let is_obsolete = !desired.contains_key(key) || uncorrectable.contains(key);
        if current.owner == Owner::Foreign || !is_obsolete {
            continue;
        }

        let instance = (service_in(key), target_in(&current.value));
        let delete = Operation { key: key.clone(), value: None, expects: current.revision };
        if written_instances.contains(&instance) {
            deletes.after_puts.push(delete);
        } else if !rejected_instances.contains(&instance) {
            deletes.before_puts.push(delete);
        }
    }

    deletes
}

/// Returns the service and the address that each put registers.
fn instances(puts: &[Operation]) -> BTreeSet<(&str, String)> {
    puts.iter()
        .filter_map(|put| Some((service_in(&put.key), target_in(put.value.as_ref()?))))
        .collect()
}

fn batches(operations: Vec<Operation>) -> Vec<Vec<Operation>> {
    let mut batches = Vec::new();
    let mut batch: Vec<Operation> = Vec::new();
    let mut bytes = 0;

    for operation in operations {
        // The key appears three times: in the guard, the operation, and the read that runs if a guard fails.
        let size = 3 * operation.key.len() + operation.value.as_ref().map_or(0, |value| value.len());
        let would_be_too_large = bytes + size > MAX_BATCH_BYTES && !batch.is_empty();
        if batch.len() == MAX_OPERATIONS || would_be_too_large {
            batches.push(std::mem::take(&mut batch));
            bytes = 0;
        }

        bytes += size;
        batch.push(operation);
    }

    if !batch.is_empty() {
        batches.push(batch);
    }
    batches
}

/// Updates the observed keys after a transaction has been committed.
pub fn applied(seen: &mut Mirror, batch: &[Operation], revision: i64) {
    for operation in batch {
        match &operation.value {
            Some(value) => {
                let current = ObservedKey { value: value.clone(), revision, owner: Owner::Mine };
                seen.insert(operation.key.clone(), current);
            }
            None => {
                seen.remove(&operation.key);
            }
        }
    }
}

/// Returns whether `key` was last observed with `value` and belongs to this host.
pub(crate) fn has_value(seen: &Mirror, key: &str, value: &str) -> bool {
    seen.get(key)
        .is_some_and(|current| current.owner == Owner::Mine && *current.value == *value)
}
