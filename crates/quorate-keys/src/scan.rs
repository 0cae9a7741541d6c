//! Chooses the requests with which a range of keys is read. Does no I/O.
//!
//! etcd counts all keys in the range of a request, whatever its limit. If each request reached to the end, a scan would
//! take quadratic time. So each request covers only a window: the keys that have the same first bits as the next key. The
//! window narrows when it has too many keys, and widens when it has too few.

// Pure code: see clippy.toml.
#![deny(clippy::disallowed_macros, clippy::disallowed_methods, clippy::disallowed_types)]

use quorate_etcd::{KeyRange, Page};

/// The target size of a page in bytes.
const PAGE_BYTES: usize = 2 << 20;
/// The number of keys in the first page, when nothing is known about their size.
const FIRST_LIMIT: usize = 8;
/// The maximum number of keys in a page. It bounds the member's memory if the values suddenly get larger.
const MAX_LIMIT: usize = 1000;
/// The number of keys that a window may have beyond its page. Counting them costs about as much as one more request.
const MAX_SURPLUS: u64 = 3000;
/// After this many sparse windows in a row, the next key is in another part of the key space.
const MAX_SPARSE: u32 = 16;

/// The progress of reading one range.
#[derive(Debug)]
pub(crate) struct Scan {
    /// `None` once everything has been read.
    unread: Option<KeyRange>,
    /// An estimate of the number of unread keys.
    remaining: u64,
    limit: usize,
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
    pub(crate) fn new(range: KeyRange) -> Self {
        Self {
            unread: Some(range),
            remaining: 0,
            limit: FIRST_LIMIT,
            bits: 0,
            sparse: 0,
            gap_bits: 0,
            last_key: Vec::new(),
        }
    }

    /// Returns the range and the limit of the next request, or `None` if the scan is complete.
    pub(crate) fn request(&self) -> Option<(KeyRange, usize)> {
        let (window, _) = self.unread.as_ref()?.split(self.bits);
        Some((window, self.limit))
    }

    /// Asks for a single key next, because the response was too large.
    pub(crate) fn shrink(&mut self) {
        self.limit = 1;
    }

    /// Takes the response to [`Self::request`]. Returns it as a page of the whole range, unless it has nothing to report.
    pub(crate) fn advance(&mut self, mut page: Page) -> Option<Page> {
        let mut unread = self.unread.take()?;
        let (_, after_window) = unread.split(self.bits);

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

    fn resize_window(&mut self, Page { entries, remaining }: &Page) {
        if let Some((first, last)) = entries.first().zip(entries.last()) {
            if self.sparse >= MAX_SPARSE {
                self.gap_bits = common_bits(&self.last_key, &first.key);
            }
            self.sparse = 0;
            self.last_key.clone_from(&last.key);
        }

        if *remaining > MAX_SURPLUS {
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
    fn resize_limit(&mut self, Page { entries, .. }: &Page) {
        if entries.is_empty() {
            return;
        }

        let bytes: usize = entries.iter().map(|entry| entry.key.len() + entry.value.len()).sum();
        let max_limit = (self.limit * 4).min(MAX_LIMIT);
        self.limit = (entries.len() * PAGE_BYTES / bytes.max(1)).clamp(1, max_limit);
    }
}

fn common_bits(left: &[u8], right: &[u8]) -> usize {
    let bytes = left.iter().zip(right).take_while(|(left, right)| left == right).count();
    let differing = left.get(bytes).zip(right.get(bytes));
    bytes * 8 + differing.map_or(0, |(left, right)| (left ^ right).leading_zeros() as usize)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use quorate_etcd::Entry;
    use quorate_test_tag::tag;

    use super::*;

    /// Scans sorted keys as etcd would serve them. Returns the keys that were read, and the number of keys that etcd has
    /// counted. A response claims `surplus` more keys than its window has left, if it has any.
    fn scan(keys: &[Vec<u8>], prefix: &[u8], surplus: u64) -> (Vec<Vec<u8>>, usize) {
        let mut scan = Scan::new(KeyRange::from_prefix(prefix));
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
