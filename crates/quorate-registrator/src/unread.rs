//! Containers that could not be inspected, and when they are asked for again.
//!
//! Pure: the time comes in as milliseconds since some beginning.

use std::collections::BTreeMap;

/// Containers that could not be inspected; each stays until the engine answers for it.
#[derive(Debug, Default)]
pub(super) struct Unread {
    /// What the engine said last, by ID.
    why: BTreeMap<String, String>,
    /// How often they were put off since there were none.
    tries: u32,
    /// When they are asked for again; nothing while they are being asked for.
    due: Option<u64>,
}

/// How often containers are asked for at the start before the others are enough.
const FIRST_TRIES: u32 = 3;

impl Unread {
    /// Takes in that a container could not be inspected. Whether that is news.
    pub(super) fn insert(&mut self, id: String, why: String) -> bool {
        let last = self.why.insert(id, why.clone());
        last != Some(why)
    }

    /// Takes in that the engine answered for a container.
    pub(super) fn remove(&mut self, id: &str) {
        self.why.remove(id);
    }

    pub(super) fn contains(&self, id: &str) -> bool {
        self.why.contains_key(id)
    }

    pub(super) fn len(&self) -> usize {
        self.why.len()
    }

    /// When they are to be asked for again.
    pub(super) fn due(&self) -> Option<u64> {
        self.due
    }

    /// Those to ask for now: all of them, once their pause is over.
    pub(super) fn take_due(&mut self, now: u64) -> Vec<String> {
        match self.due.take_if(|due| *due <= now) {
            Some(_) => self.why.keys().cloned().collect(),
            None => Vec::new(),
        }
    }

    /// Whether the first look may end with so many containers known; to be asked before [`Self::plan`].
    ///
    /// While none is known, the engine may answer for nobody, and the keys of all would go. When the first one is, the
    /// others are asked for once more.
    pub(super) fn is_enough(&self, known: usize) -> bool {
        self.why.is_empty() || (self.due.is_none() && self.tries + 1 >= FIRST_TRIES && known > 0)
    }

    /// Plans the next try after a look. Pauses grow up to half a minute: everybody waits for a question that hangs.
    pub(super) fn plan(&mut self, now: u64) {
        if self.why.is_empty() {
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
    fn pauses_grow_until_the_engine_answers() {
        let mut unread = Unread::default();
        let mut now = 0;
        for pause in [1, 2, 4, 8, 16, 32, 32] {
            unread.insert("a".into(), "it hangs".into());
            unread.plan(now);
            // Looks at others in between change nothing.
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
        assert_eq!(unread.due(), Some(now + 1000), "the next one begins with a short pause");
    }

    #[test]
    fn the_others_are_enough_after_three_tries_if_there_are_others() {
        // Tries, containers known, and whether that is enough.
        for (tries, known, enough) in
            [(0, 0, true), (1, 5, false), (2, 5, false), (3, 5, true), (9, 0, false)]
        {
            let mut unread = Unread::default();
            for _ in 0..tries {
                unread.plan(0);
                unread.take_due(u64::MAX);
                unread.insert("a".into(), "it hangs".into());
            }
            assert_eq!(unread.is_enough(known), enough, "{tries} tries, {known} known");
            unread.plan(0);
            assert!(tries == 0 || !unread.is_enough(1), "one that came meanwhile is no reason");
        }
    }

    #[test]
    fn each_reason_is_news_once() {
        let mut unread = Unread::default();
        let mut news = |id: &str, why: &str| unread.insert(id.into(), why.into());
        assert!(news("a", "it hangs"));
        assert!(news("b", "it hangs"));
        assert!(!news("a", "it hangs"));
        assert!(news("a", "it refuses"));
        assert!(!news("b", "it hangs"));
    }
}
