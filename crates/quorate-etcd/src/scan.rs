//! Chooses the requests with which a range of keys is read. Does no I/O.
//!
//! etcd counts all keys in the range of a request, whatever its limit. If each request reached to the end, a scan would
//! take quadratic time. So each request covers only a window: the keys that have the same first bits as the next key. The
//! window narrows when it has too many keys, and widens when it has too few.
//!
//! etcd builds a whole page in memory, and has no limit in bytes. Nothing tells the size of a value in advance, so a page
//! has only a few keys until the unread part of the database is too small to matter.

// Pure code: see clippy.toml.
#![deny(clippy::disallowed_macros, clippy::disallowed_methods, clippy::disallowed_types)]

use crate::{KeyRange, Page};

/// The target size of a page in bytes.
const PAGE_BYTES: usize = 2 << 20;
/// The number of keys in the first page, when nothing is known about their size.
const FIRST_LIMIT: usize = 8;
/// The most bytes that a page can have, whatever the values are, unless etcd's request limit was raised.
const MAX_PAGE_BYTES: u64 = 60 << 20;
/// The maximum number of keys in a page whose values may all have the default request limit of 1.5 MiB.
const SAFE_LIMIT: usize = 40;
/// The maximum number of keys in any page.
const MAX_LIMIT: usize = 10_000;
/// The least that the database needs for a key besides its name and its value.
const KEY_OVERHEAD: u64 = 40;
/// The number of keys that a window may have beyond a small page. Counting them costs about as much as one more request.
const MAX_SURPLUS: u64 = 3000;
/// After this many sparse windows in a row, the next key is in another part of the key space.
const MAX_SPARSE: u32 = 16;

/// The progress of reading one range.
#[derive(Debug)]
pub struct Scan {
    /// `None` once everything has been read.
    unread: Option<KeyRange>,
    /// An estimate of the number of unread keys.
    remaining: u64,
    limit: usize,
    /// An upper bound on the size of the unread keys and values, if one is known.
    unread_bytes: Option<u64>,
    /// The number of leading bits that the keys of the window have in common.
    bits: usize,
    /// The number of sparse windows since the last key.
    sparse: u32,
    /// The number of leading bits that the keys on both sides of the last wide gap had in common. In a hierarchy of keys,
    /// the next gap is probably alike.
    gap_bits: usize,
    last_key: Vec<u8>,
}

impl Scan {
    /// Begins a scan. `database_bytes` is the size in use of the member's database.
    pub fn new(range: KeyRange, database_bytes: Option<u64>) -> Self {
        Self {
            unread: Some(range),
            remaining: 0,
            limit: FIRST_LIMIT,
            unread_bytes: database_bytes,
            bits: 0,
            sparse: 0,
            gap_bits: 0,
            last_key: Vec::new(),
        }
    }

    /// Returns the range and the limit of the next request, or `None` if the scan is complete.
    pub fn request(&self) -> Option<(KeyRange, usize)> {
        let (window, _) = self.unread.as_ref()?.split(self.bits);
        Some((window, self.limit))
    }

    /// Asks for a single key next, because the response was too large.
    pub fn shrink(&mut self) {
        self.limit = 1;
    }

    /// Takes the response to [`Self::request`], which may have had a lower limit. Returns it as a page of the whole range, unless it has nothing to report.
    pub fn advance(&mut self, mut page: Page) -> Option<Page> {
        let mut unread = self.unread.take()?;
        let (_, after_window) = unread.split(self.bits);
        self.account_for(&page);

        self.remaining = match after_window {
            Some(_) => self.remaining.saturating_sub(page.entries.len() as u64).max(1),
            None => page.remaining,
        };
        self.unread = match page.entries.last() {
            Some(last) if page.remaining > 0 => {
                unread.skip_past(&last.key);
                Some(unread)
            }
            _ => after_window,
        };
        self.resize_window(&page);
        self.resize_limit(&page);

        page.remaining = self.remaining;
        if page.entries.is_empty() && self.unread.is_some() {
            return None;
        }
        Some(page)
    }

    fn account_for(&mut self, page: &Page) {
        // The first request has no window, and so counts all keys.
        let is_first = self.last_key.is_empty();
        let keys = if is_first {
            page.entries.len() as u64 + page.remaining
        } else {
            0
        };

        let known = size(page) as u64 + keys * KEY_OVERHEAD;
        self.unread_bytes = self.unread_bytes.map(|bytes| bytes.saturating_sub(known));
    }

    fn resize_window(&mut self, Page { entries, remaining }: &Page) {
        if let Some((first, last)) = entries.first().zip(entries.last()) {
            if self.sparse >= MAX_SPARSE {
                self.gap_bits = common_bits(&self.last_key, &first.key);
            }
            self.sparse = 0;
            self.last_key.clone_from(&last.key);
        }

        if *remaining > MAX_SURPLUS.max(3 * entries.len() as u64) {
            // Four times the span of half a page is a window of two pages.
            let middle = entries.get(entries.len() / 2).map_or(&[][..], |entry| &entry.key);
            self.bits = common_bits(middle, &self.last_key).saturating_sub(2).max(self.bits + 1);
        } else if *remaining == 0 && entries.len() <= self.limit / 2 {
            self.widen();
        }
    }

    fn widen(&mut self) {
        self.sparse += 1;

        self.bits = if !self.sparse.is_multiple_of(MAX_SPARSE) {
            self.bits.saturating_sub(1)
        } else if self.bits > self.gap_bits {
            self.gap_bits
        } else {
            0
        };
    }

    /// Scales the number of keys so that the next page is close to [`PAGE_BYTES`].
    fn resize_limit(&mut self, page: &Page) {
        let count = page.entries.len();
        if count == 0 {
            return;
        }

        let is_rest_small = self.unread_bytes.is_some_and(|bytes| bytes <= MAX_PAGE_BYTES);
        let max_limit = if is_rest_small { MAX_LIMIT } else { SAFE_LIMIT };
        let used_limit = if page.remaining > 0 { count } else { self.limit };
        self.limit = (count * PAGE_BYTES / size(page).max(1)).clamp(1, max_limit.min(used_limit * 4));
    }
}

fn size(page: &Page) -> usize {
    page.entries.iter().map(|entry| entry.key.len() + entry.value.len()).sum()
}

fn common_bits(left: &[u8], right: &[u8]) -> usize {
    let bytes = left.iter().zip(right).take_while(|(left, right)| left == right).count();
    let differing = left.get(bytes).zip(right.get(bytes));
    bytes * 8 + differing.map_or(0, |(left, right)| (left ^ right).leading_zeros() as usize)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use quorate_test_tag::tag;

    use super::*;
    use crate::Entry;

    /// Scans sorted keys as etcd would serve them. Returns the keys that were read, and the number of keys that etcd has
    /// counted. A response claims `surplus` more keys than its window has left, if it has any.
    fn scan(keys: &[Vec<u8>], prefix: &[u8], surplus: u64) -> (Vec<Vec<u8>>, usize) {
        let mut scan = Scan::new(KeyRange::from_prefix(prefix), Some(0));
        let mut unread = Vec::from_iter(keys.iter().filter(|key| key.starts_with(prefix)));
        let mut read = Vec::new();
        let mut counted = 0;
        let mut last_remaining = None;

        while let Some((window, limit)) = scan.request() {
            assert!(!read.last().is_some_and(|key: &Vec<u8>| window.contains(key)));
            assert!(!keys.last().is_some_and(|key| window.contains(key) && !key.starts_with(prefix)));
            let count = unread.iter().take_while(|key| window.contains(key)).count();
            counted += count;

            let entries = unread
                .drain(..count.min(limit))
                .map(|key| Entry { key: key.clone(), ..Entry::default() });
            let remaining = if count > limit {
                (count - limit) as u64 + surplus
            } else {
                0
            };
            if let Some(page) = scan.advance(Page { entries: entries.collect(), remaining }) {
                assert_ne!(last_remaining.replace(page.remaining), Some(0));
                read.extend(page.entries.into_iter().map(|entry| entry.key));
            }
        }

        assert_eq!(last_remaining, Some(0));
        (read, counted)
    }

    proptest! {
        #[tag(seeded)]
        #[test]
        fn every_key_is_read_once(
            keys in prop::collection::btree_set(prop::collection::vec(prop::sample::select(&[0, 1, 128, 254, 255_u8]), 1..6), 0..400),
            prefix in prop::sample::select(vec![vec![], vec![0], vec![254, 255], vec![255_u8]]),
        ) {
            let keys = Vec::from_iter(keys);
            let expected = Vec::from_iter(keys.iter().filter(|key| key.starts_with(&prefix)).cloned());

            prop_assert_eq!(scan(&keys, &prefix, MAX_SURPLUS).0, expected);
        }
    }

    /// Scans keys whose values have these sizes. Returns the size of the largest page, and the number of requests.
    fn cost(sizes: &[usize], is_size_known: bool) -> (u64, usize) {
        let keys = Vec::from_iter((0..sizes.len()).map(|number| format!("/{number:07}").into_bytes()));
        let database: usize = sizes.iter().map(|size| size + 8 + KEY_OVERHEAD as usize).sum();
        let mut scan = Scan::new(KeyRange::from_prefix(b""), is_size_known.then_some(database as u64));
        let mut next = 0;
        let mut largest = 0;
        let mut requests = 0;

        while let Some((window, limit)) = scan.request() {
            let count = keys[next..].partition_point(|key| window.contains(key));
            let served = next..next + count.min(limit);
            next = served.end;

            let entry = |index: usize| Entry {
                key: keys[index].clone(),
                value: vec![0; sizes[index]],
                ..Entry::default()
            };
            let page =
                Page { entries: served.map(entry).collect(), remaining: count.saturating_sub(limit) as u64 };
            largest = largest.max(size(&page) as u64);
            requests += 1;
            scan.advance(page);
        }

        assert_eq!(next, keys.len());
        (largest, requests)
    }

    #[test]
    fn no_order_of_values_makes_a_page_exceed_its_bound() {
        const LARGEST: usize = (3 << 19) - 8;
        for small in [1, 8, 40, 41, 1000, 3000, 3017] {
            for large in [39, 41, 200] {
                let sizes =
                    [vec![10; small], vec![LARGEST; large], vec![10; small], vec![LARGEST; large]].concat();
                for is_size_known in [false, true] {
                    let (largest, _) = cost(&sizes, is_size_known);
                    assert!(
                        largest <= MAX_PAGE_BYTES,
                        "{largest} with {small} small and {large} large values"
                    );
                }
            }
        }
    }

    #[test]
    fn a_small_database_is_read_in_large_pages() {
        let (_, requests) = cost(&[100; 50_000], true);
        assert!(requests <= 50, "{requests}");
    }

    #[test]
    fn etcd_counts_each_key_only_a_few_times() {
        let shapes: [fn(u64) -> String; 4] = [
            |number| format!("/app/{number}"),
            |number| format!("/app/{:016x}", number.wrapping_mul(0x9e37_79b9_7f4a_7c15)),
            |number| format!("/{}/{}{number:07}", number.min(5), "long/".repeat(30)),
            |number| format!("/pods/team-{:03}/a-long-name-of-a-deployment-{number}", number / 2500),
        ];

        for shape in shapes {
            let mut keys = Vec::from_iter((0..200_000).map(|number| shape(number).into_bytes()));
            keys.sort();

            let (read, counted) = scan(&keys, b"", 0);
            assert!(read == keys);
            assert!(counted < 10 * keys.len(), "{counted} for keys like {}", shape(99));
        }
    }
}
