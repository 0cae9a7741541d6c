//! Adds up keys, bytes and writes by prefix. Does no I/O.

// Pure code: see clippy.toml.
#![deny(clippy::disallowed_macros, clippy::disallowed_methods, clippy::disallowed_types)]

use std::{cmp::Reverse, collections::BTreeMap};

/// The keys of one prefix.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Usage {
    /// The number of keys.
    pub keys: u64,
    /// The size of the keys and their current values.
    pub bytes: u64,
    /// The number of puts and deletes in the sample.
    pub writes: u64,
}

impl Usage {
    fn add(&mut self, other: Self) {
        self.keys += other.keys;
        self.bytes += other.bytes;
        self.writes += other.writes;
    }
}

/// The result of a [`Tally`].
#[derive(Debug, PartialEq, Eq)]
pub struct Ranking {
    /// The highest-ranking prefixes, in descending order.
    pub prefixes: Vec<(Vec<u8>, Usage)>,
    /// The sum of all other prefixes.
    pub other: Usage,
    /// The sum of all prefixes.
    pub total: Usage,
}

/// The usage by prefix. It forgets the prefixes that can no longer be among the highest-ranking ones, so that millions
/// of prefixes take no memory. For that, writes must be added first, and then the keys in ascending order.
#[derive(Debug, Clone)]
pub struct Tally {
    prefix: Vec<u8>,
    depth: usize,
    limit: usize,
    rank: fn(&Usage) -> u64,
    groups: BTreeMap<Vec<u8>, Usage>,
    other: Usage,
    /// The number of groups after they were last pruned.
    pruned_to: usize,
}

impl Tally {
    /// Creates a tally that groups the keys of `prefix` by `depth` further path segments, and finds the `limit` groups
    /// with the highest `rank`.
    pub fn new(prefix: &[u8], depth: usize, limit: usize, rank: fn(&Usage) -> u64) -> Self {
        Self {
            prefix: prefix.to_vec(),
            depth,
            limit,
            rank,
            groups: BTreeMap::new(),
            other: Usage::default(),
            pruned_to: 0,
        }
    }

    /// Counts a put or a delete. Keys outside the prefix are ignored.
    pub(crate) fn add_write(&mut self, key: &[u8]) {
        self.add(key, Usage { writes: 1, ..Usage::default() });
    }

    /// Counts a key whose value has `size` bytes.
    pub fn add_key(&mut self, key: &[u8], size: usize) {
        self.add(key, Usage { keys: 1, bytes: (key.len() + size) as u64, writes: 0 });
        if self.groups.len() / 2 > self.pruned_to.max(self.limit) {
            self.prune(|group| group < key && !key.starts_with(group));
        }
    }

    /// Returns the result.
    pub fn finish(mut self) -> Ranking {
        self.prune(|_| true);
        let mut prefixes = Vec::from_iter(self.groups);
        prefixes.sort_by_key(|(_, usage)| Reverse((self.rank)(usage)));

        let mut total = self.other;
        for (_, usage) in &prefixes {
            total.add(*usage);
        }

        Ranking { prefixes, other: self.other, total }
    }

    fn add(&mut self, key: &[u8], usage: Usage) {
        let Some(rest) = key.strip_prefix(&*self.prefix) else {
            return;
        };

        // A leading slash ends no segment. The last segment is never part of a group, because it may be secret.
        let slashes = rest.iter().enumerate().filter(|(_, byte)| **byte == b'/');
        let count = self.depth.saturating_add(usize::from(rest.starts_with(b"/")));
        let end = slashes.take(count).last().map_or(0, |(index, _)| index + 1);
        let group = key.get(..self.prefix.len() + end).unwrap_or(key);

        if let Some(sum) = self.groups.get_mut(group) {
            sum.add(usage);
        } else {
            self.groups.insert(group.to_vec(), usage);
        }
    }

    /// Moves all but the highest-ranking of the complete groups to `other`.
    fn prune(&mut self, is_complete: impl Fn(&[u8]) -> bool) {
        let mut complete: Vec<_> = self.groups.extract_if(.., |group, _| is_complete(group)).collect();
        complete.sort_by_key(|(_, usage)| Reverse((self.rank)(usage)));

        let dropped = complete.split_off(self.limit.min(complete.len()));
        for (_, usage) in dropped {
            self.other.add(usage);
        }

        self.groups.extend(complete);
        self.pruned_to = self.groups.len();
    }
}

#[cfg(test)]
mod tests {
    use proptest::{collection, prelude::*};
    use quorate_test_tag::tag;

    use super::*;

    #[test]
    fn a_group_is_a_number_of_segments_below_the_prefix() {
        for (prefix, depth, key, expected) in [
            ("", 2, "/registry/pods/default/a", Some("/registry/pods/")),
            ("", 1, "/registry/pods/default/a", Some("/registry/")),
            ("", 2, "tokens/secret", Some("tokens/")),
            ("", 2, "/secret", Some("/")),
            ("", 2, "secret", Some("")),
            ("/registry", 1, "/registry/pods/default/a", Some("/registry/pods/")),
            ("/registry/", 2, "/registry/pods/default/a", Some("/registry/pods/default/")),
            ("/registry/", 2, "/app/a", None),
        ] {
            let mut tally = Tally::new(prefix.as_bytes(), depth, 10, |usage| usage.keys);
            tally.add_write(key.as_bytes());
            let group = tally
                .finish()
                .prefixes
                .pop()
                .map(|(group, _)| String::from_utf8(group).unwrap());
            assert_eq!(group.as_deref(), expected, "{prefix} {depth} {key}");
        }
    }

    fn key() -> impl Strategy<Value = Vec<u8>> {
        collection::vec(prop_oneof![Just(b'/'), b'a'..b'e'], 1..7)
    }

    proptest! {
        #[tag(seeded)]
        #[test]
        fn forgetting_prefixes_does_not_change_the_ranking(
            keys in collection::btree_map(key(), 0..50_usize, 0..60),
            writes in collection::vec(key(), 0..20),
            limit in 1..4_usize,
        ) {
            let [few, mut all] = [limit, usize::MAX].map(|limit| {
                let mut tally = Tally::new(b"", 2, limit, |usage| usage.bytes);
                writes.iter().for_each(|key| tally.add_write(key));
                keys.iter().for_each(|(key, size)| tally.add_key(key, *size));
                tally.finish()
            });
            all.prefixes.truncate(limit);
            prop_assert_eq!((few.prefixes, few.total), (all.prefixes, all.total));
            prop_assert_eq!((all.total.keys, all.total.writes), (keys.len() as u64, writes.len() as u64));
        }
    }
}
