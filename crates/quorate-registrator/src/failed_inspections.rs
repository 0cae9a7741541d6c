//! Tracks the containers whose inspection failed, and schedules the retries.
//!
//! Does no I/O. The caller passes the time as milliseconds since an arbitrary origin.

// Pure code: see clippy.toml.
#![deny(clippy::disallowed_macros, clippy::disallowed_methods, clippy::disallowed_types)]

use std::collections::BTreeMap;

/// The containers whose inspection failed. Each stays in the set until its state is known.
#[derive(Debug, Default)]
pub(super) struct FailedInspections {
    /// The last error message, by container ID.
    errors: BTreeMap<String, String>,
    /// The number of retries scheduled since the set was last empty.
    tries: u32,
    /// The time of the next retry, or `None` while a retry is in progress.
    due: Option<u64>,
}

/// The number of attempts after which the initial sync completes without the failing containers.
const INITIAL_ATTEMPTS: u32 = 3;

impl FailedInspections {
    /// Records a failed inspection. Returns whether the error is new for this container.
    pub(super) fn insert(&mut self, id: String, reason: String) -> bool {
        let last = self.errors.insert(id, reason.clone());
        last != Some(reason)
    }

    /// Records a successful inspection.
    pub(super) fn remove(&mut self, id: &str) {
        self.errors.remove(id);
    }

    /// Drops the containers that are no longer listed.
    pub(super) fn keep_only(&mut self, is_listed: impl Fn(&str) -> bool) {
        self.errors.retain(|id, _| is_listed(id));
    }

    pub(super) fn contains(&self, id: &str) -> bool {
        self.errors.contains_key(id)
    }

    pub(super) fn len(&self) -> usize {
        self.errors.len()
    }

    /// Returns the time of the next retry.
    pub(super) fn due(&self) -> Option<u64> {
        self.due
    }

    /// Returns all containers in the set if their retry is due, and otherwise none.
    pub(super) fn take_due(&mut self, now: u64) -> Vec<String> {
        let is_due = self.due.is_some_and(|due| due <= now);
        if !is_due {
            return Vec::new();
        }

        self.due = None;
        self.errors.keys().cloned().collect()
    }

    /// Returns whether the initial sync may complete with `known` containers inspected. Call this before
    /// [`Self::plan`].
    ///
    /// The sync never completes while every inspection fails, because that would delete all keys. After the
    /// first success, the failing containers are retried once more.
    pub(super) fn may_complete_sync(&self, known: usize) -> bool {
        if self.errors.is_empty() {
            return true;
        }

        let is_retrying = self.due.is_none();
        is_retrying && self.tries + 1 >= INITIAL_ATTEMPTS && known > 0
    }

    /// Schedules the next retry after a sync. The delay doubles up to 32 s, because an inspection that hangs
    /// delays all other containers.
    pub(super) fn plan(&mut self, now: u64) {
        if self.errors.is_empty() {
            *self = Self::default();
        } else if self.due.is_none() {
            self.due = Some(now.saturating_add(1000 << self.tries.min(5)));
            self.tries += 1;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn retry_delay_grows_until_an_inspection_succeeds() {
        let mut unread = FailedInspections::default();
        let mut now = 0;
        for pause in [1, 2, 4, 8, 16, 32, 32] {
            unread.insert("a".into(), "it hangs".into());
            unread.plan(now);
            // Syncs of other containers do not move the retry.
            unread.plan(now + 10);
            now += pause * 1000;
            assert_eq!(unread.due(), Some(now), "a pause of {pause} s");
            assert!(unread.take_due(now - 1).is_empty());
            assert_eq!(unread.take_due(now), ["a"]);
            assert!(unread.take_due(now).is_empty() && unread.contains("a"));
        }
        unread.remove("a");
        unread.plan(now);
        assert_eq!(unread.due(), None);
        unread.insert("b".into(), "it hangs".into());
        unread.plan(now);
        assert_eq!(unread.due(), Some(now + 1000), "the backoff is reset");
    }

    #[test]
    fn initial_sync_completes_after_three_tries_if_any_container_is_known() {
        // Columns: attempts, known containers, and whether the initial sync may complete.
        for (tries, known, enough) in
            [(0, 0, true), (1, 5, false), (2, 5, false), (3, 5, true), (9, 0, false)]
        {
            let mut unread = FailedInspections::default();
            for _ in 0..tries {
                unread.plan(0);
                unread.take_due(u64::MAX);
                unread.insert("a".into(), "it hangs".into());
            }
            assert_eq!(unread.may_complete_sync(known), enough, "{tries} tries, {known} known");
            unread.plan(0);
            assert!(tries == 0 || !unread.may_complete_sync(1), "a pending retry must run first");
        }
    }

    #[test]
    fn each_error_is_reported_once() {
        let mut unread = FailedInspections::default();
        let mut is_new = |id: &str, reason: &str| unread.insert(id.into(), reason.into());
        assert!(is_new("a", "it hangs"));
        assert!(is_new("b", "it hangs"));
        assert!(!is_new("a", "it hangs"));
        assert!(is_new("a", "it refuses"));
        assert!(!is_new("b", "it hangs"));
    }
}
