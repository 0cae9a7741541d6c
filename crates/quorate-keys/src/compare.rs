//! Compares two states by merging their sorted pages. Does no I/O.

// Pure code: see clippy.toml.
#![deny(clippy::disallowed_macros, clippy::disallowed_methods, clippy::disallowed_types)]

use std::{cmp::Ordering, collections::VecDeque};

use quorate_etcd::{Entry, Page};

/// What a key held in one state.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Version {
    /// The value, which is empty if it was not kept.
    #[prost(bytes = "vec", tag = "1")]
    pub value: Vec<u8>,
    /// The size of the value in bytes.
    #[prost(uint64, tag = "2")]
    pub size: u64,
    /// The ID of the key's lease, or 0.
    #[prost(int64, tag = "3")]
    pub lease: i64,
    /// The revision of the last write to the key.
    #[prost(int64, tag = "4")]
    pub mod_revision: i64,
}

/// A key whose existence, value or lease differs between two states.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Difference {
    /// The raw key.
    #[prost(bytes = "vec", tag = "1")]
    pub key: Vec<u8>,
    /// The key in the first state, or `None` if it was created afterwards.
    #[prost(message, optional, tag = "2")]
    pub before: Option<Version>,
    /// The key in the second state, or `None` if it was deleted.
    #[prost(message, optional, tag = "3")]
    pub after: Option<Version>,
}

/// One of the two states.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Side {
    /// The first state.
    Before,
    /// The second state.
    After,
}

/// The next result of a [`Merge`].
#[derive(Debug, PartialEq, Eq)]
pub enum Step {
    /// The next page of this state must be added.
    Needs(Side),
    /// The next difference, in key order.
    Found(Difference),
    /// Both states have been compared completely.
    Done,
}

/// A comparison that holds at most one page of each state.
#[derive(Debug)]
pub struct Merge {
    before: Queue,
    after: Queue,
}

#[derive(Debug, Default)]
struct Queue {
    entries: VecDeque<Entry>,
    added: u64,
    /// The number of keys in later pages, or `None` before the first page.
    remaining: Option<u64>,
    keeps_values: bool,
}

impl Queue {
    fn needs_page(&self) -> bool {
        self.entries.is_empty() && self.remaining != Some(0)
    }

    fn split(&self, Entry { key, value, lease, mod_revision }: Entry) -> (Vec<u8>, Version) {
        let size = value.len() as u64;
        let value = if self.keeps_values { value } else { Vec::new() };
        (key, Version { value, size, lease, mod_revision })
    }
}

impl Merge {
    /// Starts a comparison whose differences include the values of the states in `values`.
    pub fn new(values: &[Side]) -> Self {
        let queue = |side| Queue { keeps_values: values.contains(&side), ..Queue::default() };
        Self { before: queue(Side::Before), after: queue(Side::After) }
    }

    /// Adds the page that [`Step::Needs`] asked for.
    pub fn add(&mut self, side: Side, Page { entries, remaining }: Page) {
        let queue = match side {
            Side::Before => &mut self.before,
            Side::After => &mut self.after,
        };

        queue.added += entries.len() as u64;
        queue.entries.extend(entries);
        queue.remaining = Some(remaining);
    }

    /// Returns how many keys were added and how many there are, once both states have had a page.
    pub fn progress(&self) -> Option<(u64, u64)> {
        let added = self.before.added + self.after.added;
        Some((added, added + self.before.remaining? + self.after.remaining?))
    }

    /// Advances to the next difference. A key that was written again with the same value and lease is no difference.
    pub fn step(&mut self) -> Step {
        loop {
            if self.before.needs_page() {
                return Step::Needs(Side::Before);
            }
            if self.after.needs_page() {
                return Step::Needs(Side::After);
            }

            let order = match (self.before.entries.front(), self.after.entries.front()) {
                (Some(before), Some(after)) => before.key.cmp(&after.key),
                (Some(_), None) => Ordering::Less,
                (None, Some(_)) => Ordering::Greater,
                (None, None) => return Step::Done,
            };

            let before = if order.is_le() {
                self.before.entries.pop_front()
            } else {
                None
            };
            let after = if order.is_ge() {
                self.after.entries.pop_front()
            } else {
                None
            };

            if let Some(before) = &before
                && let Some(after) = &after
                && before.value == after.value
                && before.lease == after.lease
            {
                continue;
            }

            let (old_key, before) = before.map(|entry| self.before.split(entry)).unzip();
            let (new_key, after) = after.map(|entry| self.after.split(entry)).unzip();
            return Step::Found(Difference { key: old_key.or(new_key).unwrap_or_default(), before, after });
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::{BTreeMap, BTreeSet};

    use proptest::{collection, prelude::*};
    use quorate_test_tag::tag;

    use super::*;

    type State = BTreeMap<Vec<u8>, (u8, i64)>;

    fn state() -> impl Strategy<Value = State> {
        collection::btree_map(collection::vec(0..3_u8, 1..4), (0..2_u8, 0..2_i64), 0..20)
    }

    fn paged(state: &State, size: usize, mod_revision: i64) -> VecDeque<Page> {
        let entry = |(key, (value, lease)): (&Vec<u8>, &(u8, i64))| Entry {
            key: key.clone(),
            value: vec![*value],
            lease: *lease,
            mod_revision,
        };
        let mut entries = state.iter().map(entry);
        let mut pages = VecDeque::new();
        while pages.is_empty() || entries.len() > 0 {
            let page = entries.by_ref().take(size).collect();
            pages.push_back(Page { entries: page, remaining: entries.len() as u64 });
        }
        pages
    }

    proptest! {
        #[tag(seeded)]
        #[test]
        fn the_differences_do_not_depend_on_the_pages(before in state(), after in state(), sizes in (1..6_usize, 1..6_usize)) {
            let (mut old, mut new) = (paged(&before, sizes.0, 1), paged(&after, sizes.1, 2));
            let (mut merge, mut found) = (Merge::new(&[Side::Before]), Vec::new());
            loop {
                match merge.step() {
                    Step::Needs(Side::Before) => merge.add(Side::Before, old.pop_front().unwrap()),
                    Step::Needs(Side::After) => merge.add(Side::After, new.pop_front().unwrap()),
                    Step::Found(difference) => found.push(difference),
                    Step::Done => break,
                }
            }
            let keys: BTreeSet<_> = before.keys().chain(after.keys()).collect();
            let differing = keys.into_iter().filter(|key| before.get(*key) != after.get(*key));
            let expected = differing.map(|key| Difference {
                key: key.clone(),
                before: before.get(key).map(|&(value, lease)| Version { value: vec![value], size: 1, lease, mod_revision: 1 }),
                after: after.get(key).map(|&(_, lease)| Version { value: Vec::new(), size: 1, lease, mod_revision: 2 }),
            });
            prop_assert_eq!(found, expected.collect::<Vec<_>>());
            let total = (before.len() + after.len()) as u64;
            prop_assert_eq!(merge.progress(), Some((total, total)));
        }
    }
}
