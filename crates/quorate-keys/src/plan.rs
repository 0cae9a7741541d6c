//! Decides what a partial restore does with each difference, and groups its writes into transactions. Does no I/O.

// Pure code: see clippy.toml.
#![deny(clippy::disallowed_macros, clippy::disallowed_methods, clippy::disallowed_types)]

use std::{
    collections::{BTreeMap, HashSet},
    iter::Peekable,
};

use quorate_etcd::{Change, GuardedChange};
use quorate_plan::{Report, maintenance::NOSPACE};

use crate::compare::Difference;

/// The prefix of the keys that Quorate itself writes. They describe the running cluster.
pub const RESERVED: &[u8] = b"/quorate/";
/// The prefix under which a Kubernetes API server stores its objects by default.
const KUBERNETES: &[u8] = b"/registry/";
/// The default of etcd's `--max-txn-ops`.
const BATCH_KEYS: usize = 128;
/// The size of a transaction. gRPC accepts this size with any `--max-request-bytes`.
const BATCH_BYTES: usize = 512 << 10;
/// The approximate size of the metadata of one write, in a request and in the database.
const OVERHEAD: usize = 64;

/// What a restore does with one key.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Action {
    /// The key was deleted, and is written again.
    Create,
    /// The key gets its earlier value and lease.
    Update,
    /// The key did not exist, and is deleted.
    Delete,
    /// The key did not exist, and is kept because deletion was not requested.
    KeepNewer,
    /// The key has or had a lease, and such keys were not requested.
    SkipLeased,
    /// The key had a lease that no longer exists. Without the lease, a lock would never be released.
    SkipExpired,
    /// The key is one of Quorate's own.
    SkipReserved,
}

impl Action {
    /// Returns whether the action changes the key.
    pub fn writes(self) -> bool {
        matches!(self, Self::Create | Self::Update | Self::Delete)
    }
}

/// Which keys a restore may change.
#[derive(Debug, Clone, Default)]
pub struct Rules {
    /// Whether keys that did not exist in the restored state are deleted.
    pub delete_newer: bool,
    /// The leases that exist, or `None` if keys with leases are skipped.
    pub leases: Option<HashSet<i64>>,
}

impl Rules {
    /// Decides on a difference between the state to restore and the current state.
    pub fn action(&self, Difference { key, before, after }: &Difference) -> Action {
        if key.starts_with(RESERVED) {
            return Action::SkipReserved;
        }
        if before.is_none() && !self.delete_newer {
            return Action::KeepNewer;
        }

        let old_lease = before.as_ref().map_or(0, |version| version.lease);
        let new_lease = after.as_ref().map_or(0, |version| version.lease);
        let is_leased = old_lease != 0 || new_lease != 0;
        if is_leased && self.leases.is_none() {
            return Action::SkipLeased;
        }
        if old_lease != 0
            && let Some(leases) = &self.leases
            && !leases.contains(&old_lease)
        {
            return Action::SkipExpired;
        }

        match (before, after) {
            (None, _) => Action::Delete,
            (Some(_), None) => Action::Create,
            (Some(_), Some(_)) => Action::Update,
        }
    }

    /// Returns the write that reverts a difference, unless the key is left as it is.
    pub fn write(&self, difference: Difference) -> Option<GuardedChange> {
        if !self.action(&difference).writes() {
            return None;
        }

        let Difference { key, before, after } = difference;
        let lease = before.as_ref().map_or(0, |version| version.lease);
        Some(GuardedChange {
            change: Change { key, value: before.map(|version| version.value), lease },
            mod_revision: after.map_or(0, |version| version.mod_revision),
        })
    }
}

/// The totals of a restore.
#[derive(Debug, Default)]
pub struct Summary {
    counts: BTreeMap<Action, u64>,
    put_bytes: u64,
    /// Whether a key of a Kubernetes API server is written.
    pub touches_kubernetes: bool,
}

/// The reason why the database cannot take the writes of a restore.
#[derive(Debug, PartialEq, Eq)]
pub enum NoSpace {
    /// The NOSPACE alarm is active.
    Alarm,
    /// The writes could reach the quota.
    Quota {
        /// The estimated space that the writes take, in bytes.
        needed: i64,
        /// The space that is left, in bytes.
        free: i64,
    },
}

impl Summary {
    /// Counts the action for one key.
    pub fn add(&mut self, action: Action, Difference { key, before, .. }: &Difference) {
        *self.counts.entry(action).or_default() += 1;
        if !action.writes() {
            return;
        }

        if let Some(version) = before {
            self.put_bytes += version.size + (key.len() + OVERHEAD) as u64;
        }
        self.touches_kubernetes |= key.starts_with(KUBERNETES);
    }

    /// Returns the number of keys with this action.
    pub fn count(&self, action: Action) -> u64 {
        self.counts.get(&action).copied().unwrap_or_default()
    }

    /// Returns the number of keys that are changed.
    pub fn writes(&self) -> u64 {
        self.counts
            .iter()
            .filter(|(action, _)| action.writes())
            .map(|(_, count)| count)
            .sum()
    }

    /// Checks that the writes fit into the database of a member. Reaching the quota would stop all clients' writes.
    ///
    /// # Errors
    /// Returns the reason if they may not fit.
    pub fn check_room(&self, member: &Report, quota: Option<i64>) -> Result<(), NoSpace> {
        // The pages of the database are not full, and a replaced value stays until it is compacted.
        let needed = (self.put_bytes * 3 / 2).cast_signed();
        // etcd accepts deletes in any case.
        if needed == 0 {
            return Ok(());
        }

        if member.alarms.iter().any(|alarm| alarm == NOSPACE) {
            return Err(NoSpace::Alarm);
        }
        let Some(quota) = quota else {
            return Ok(());
        };

        // etcd applies the quota to the size of the file, and free pages in it may be too scattered to be used.
        let available = (quota - member.db_size).max(0);
        if needed > available {
            return Err(NoSpace::Quota { needed, free: available });
        }
        Ok(())
    }
}

/// Groups writes into transactions that etcd accepts with its default limits. An error takes the place of its batch.
pub fn batches<E>(
    writes: impl Iterator<Item = Result<GuardedChange, E>>,
) -> impl Iterator<Item = Result<Vec<GuardedChange>, E>> {
    let mut writes = writes.peekable();
    std::iter::from_fn(move || match next_batch(&mut writes) {
        Ok(batch) if batch.is_empty() => None,
        result => Some(result),
    })
}

fn next_batch<E>(
    writes: &mut Peekable<impl Iterator<Item = Result<GuardedChange, E>>>,
) -> Result<Vec<GuardedChange>, E> {
    let mut batch = Vec::new();
    let mut bytes = 0;

    while batch.len() < BATCH_KEYS {
        let next = if batch.is_empty() {
            writes.next()
        } else {
            writes.next_if(|next| next.as_ref().is_ok_and(|next| bytes + request_size(next) <= BATCH_BYTES))
        };
        let Some(write) = next.transpose()? else {
            break;
        };

        bytes += request_size(&write);
        batch.push(write);
    }

    Ok(batch)
}

/// The key is sent twice, in the condition and in the operation.
fn request_size(GuardedChange { change, .. }: &GuardedChange) -> usize {
    OVERHEAD + 2 * change.key.len() + change.value.as_ref().map_or(0, Vec::len)
}

#[cfg(test)]
mod tests {
    use super::{Action::*, *};
    use crate::compare::Version;

    /// Returns a difference between versions with these leases.
    fn difference(key: &str, before: Option<i64>, after: Option<i64>) -> Difference {
        let version = |lease| Version { value: b"old".to_vec(), size: 3, lease, mod_revision: 7 };
        Difference { key: key.into(), before: before.map(version), after: after.map(version) }
    }

    #[test]
    fn newer_and_leased_keys_are_changed_only_on_request() {
        let (alive, expired) = (Some(1), Some(2));
        let all = Rules { delete_newer: true, leases: Some([1].into()) };
        let deleting = Rules { delete_newer: true, leases: None };
        for (key, before, after, expected) in [
            ("a", Some(0), None, [Create, Create, Create]),
            ("a", Some(0), Some(0), [Update, Update, Update]),
            ("a", None, Some(0), [KeepNewer, Delete, Delete]),
            ("a", None, alive, [KeepNewer, SkipLeased, Delete]),
            ("a", alive, None, [SkipLeased, SkipLeased, Create]),
            ("a", Some(0), alive, [SkipLeased, SkipLeased, Update]),
            ("a", expired, None, [SkipLeased, SkipLeased, SkipExpired]),
            ("a", expired, alive, [SkipLeased, SkipLeased, SkipExpired]),
            ("/quorate/leader", Some(0), Some(0), [SkipReserved; 3]),
            ("/quorate/join", None, Some(0), [SkipReserved; 3]),
        ] {
            let difference = difference(key, before, after);
            let found = [&Rules::default(), &deleting, &all].map(|rules| rules.action(&difference));
            assert_eq!(found, expected, "{difference:?}");
        }
    }

    #[test]
    fn a_batch_is_limited_by_its_keys_and_its_bytes() {
        let lengths = |sizes: Vec<usize>| {
            let write = |size| {
                let change = Change { key: b"a".to_vec(), value: Some(vec![0; size]), lease: 0 };
                Ok::<_, ()>(GuardedChange { change, mod_revision: 0 })
            };
            batches(sizes.into_iter().map(write))
                .map(|batch| batch.unwrap().len())
                .collect::<Vec<_>>()
        };
        assert_eq!(lengths(vec![1; 300]), [128, 128, 44]);
        assert_eq!(lengths(vec![1, 1 << 20, 200 << 10, 200 << 10, 200 << 10]), [1, 1, 2, 1]);
        assert_eq!(lengths(Vec::new()), [0; 0]);
    }
}
