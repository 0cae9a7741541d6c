//! Tracks which leases a replay needs. The change log records neither grants nor revocations, so a lease is
//! taken to exist from its first key until it has no keys.

use std::collections::{BTreeMap, HashMap};

use crate::log::{Lease, Revision};

/// The TTL in seconds for a lease that had already expired when its segment was written.
const EXPIRED_LEASE_TTL: i64 = 60;

/// The leases at the revision that the replay has reached.
pub(super) struct Leases {
    by_id: BTreeMap<i64, Tracked>,
    /// The lease ID of each key that has one.
    by_key: HashMap<Vec<u8>, i64>,
}

struct Tracked {
    ttl: i64,
    keys: usize,
}

/// The lease calls around a run of revisions.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct LeaseCalls {
    /// The leases to grant before the revisions.
    pub(super) grant: Vec<i64>,
    /// The leases to revoke afterwards. They have no keys by then, so this adds no revision.
    pub(super) revoke: Vec<i64>,
}

impl Leases {
    /// Starts from the leases of a snapshot, and the keys that are attached to them.
    pub(super) fn new(leases: Vec<Lease>, mut by_key: HashMap<Vec<u8>, i64>) -> Self {
        let mut by_id: BTreeMap<_, _> = leases
            .into_iter()
            .map(|lease| (lease.id, Tracked { ttl: lease.time, keys: 0 }))
            .collect();

        by_key.retain(|_, id| by_id.contains_key(id));
        for id in by_key.values() {
            by_id.entry(*id).and_modify(|lease| lease.keys += 1);
        }

        Self { by_id, by_key }
    }

    /// Advances over `revisions`, whose TTLs are in `recorded`.
    ///
    /// A lease that has no keys at their end is removed from their puts, so that it need not be granted. This
    /// changes only overwritten and deleted versions, which a restore compacts away.
    pub(super) fn advance(&mut self, revisions: &mut [Revision], recorded: &[Lease]) -> LeaseCalls {
        let existed = self.track_keys(revisions);
        for Lease { id, time } in recorded.iter().filter(|lease| existed.contains_key(&lease.id)) {
            self.by_id.entry(*id).and_modify(|lease| lease.ttl = *time);
        }

        let mut calls = LeaseCalls::default();
        for (id, existed) in existed {
            let has_keys = self.by_id.get(&id).is_some_and(|lease| lease.keys > 0);
            if !has_keys {
                self.by_id.remove(&id);
                if existed {
                    calls.revoke.push(id);
                }
            } else if !existed {
                calls.grant.push(id);
            }
        }

        for change in revisions.iter_mut().flat_map(|revision| &mut revision.changes) {
            if !self.by_id.contains_key(&change.lease) {
                change.lease = 0;
            }
        }

        calls
    }

    /// Moves the changed keys between leases. Returns each affected lease, and whether it existed before.
    fn track_keys(&mut self, revisions: &[Revision]) -> BTreeMap<i64, bool> {
        let mut existed = BTreeMap::new();
        for change in revisions.iter().flat_map(|revision| &revision.changes) {
            if let Some(id) = self.by_key.remove(&change.key) {
                existed.entry(id).or_insert(true);
                self.by_id.entry(id).and_modify(|lease| lease.keys -= 1);
            }

            if change.value.is_some() && change.lease != 0 {
                existed
                    .entry(change.lease)
                    .or_insert_with(|| self.by_id.contains_key(&change.lease));
                self.by_id
                    .entry(change.lease)
                    .or_insert(Tracked { ttl: EXPIRED_LEASE_TTL, keys: 0 })
                    .keys += 1;
                self.by_key.insert(change.key.clone(), change.lease);
            }
        }

        existed
    }

    /// Returns the leases with their recorded TTL.
    pub(super) fn all(&self) -> Vec<Lease> {
        self.by_id
            .iter()
            .map(|(id, lease)| Lease { id: *id, time: lease.ttl })
            .collect()
    }
}

#[cfg(test)]
#[test]
fn a_lease_lasts_from_its_first_key_to_its_last() {
    use quorate_etcd::Change;

    let lease = |id, time| Lease { id, time };
    let put = |key: &str, lease| Change { key: key.into(), value: Some(Vec::new()), lease };
    let delete = |key: &str| Change { key: key.into(), value: None, lease: 0 };
    // Lease 3 has no keys in the snapshot, and the lease of "orphan" does not exist.
    let keys = [("a", 1), ("b", 1), ("c", 2), ("orphan", 9)].map(|(key, id)| (key.into(), id));
    let mut leases = Leases::new(vec![lease(1, 10), lease(2, 20), lease(3, 30)], keys.into());
    let changes = vec![delete("a"), put("c", 4), put("d", 5), delete("d"), put("e", 6), delete("orphan")];
    let mut revisions = [Revision { changes, ..Revision::default() }];
    let calls = leases.advance(&mut revisions, &[lease(4, 40), lease(5, 50), lease(7, 70)]);
    assert_eq!(calls, LeaseCalls { grant: vec![4, 6], revoke: vec![2] });
    assert_eq!(
        revisions[0].changes.iter().map(|change| change.lease).collect::<Vec<_>>(),
        [0, 4, 0, 0, 6, 0]
    );
    assert_eq!(leases.all(), [lease(1, 10), lease(3, 30), lease(4, 40), lease(6, EXPIRED_LEASE_TTL)]);

    let changes = vec![put("b", 0), delete("c"), put("f", 4), put("g", 2)];
    let calls = leases.advance(&mut [Revision { changes, ..Revision::default() }], &[lease(2, 25)]);
    assert_eq!(calls, LeaseCalls { grant: vec![2], revoke: vec![1] });
    assert_eq!(leases.all(), [lease(2, 25), lease(3, 30), lease(4, 40), lease(6, EXPIRED_LEASE_TTL)]);
}
