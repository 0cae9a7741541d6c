//! The changes that the recorder has received but not stored yet. Does no I/O.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use jiff::{SignedDuration, Timestamp};
use quorate_etcd::Change;

use super::{Digests, Lease, Mark, Revision, Segment, Stored, digests};

/// A revision is late unless it is known to have been committed at most this long before it was read.
pub(crate) const LATE: SignedDuration = SignedDuration::from_secs(3);
/// The memory that a change takes in addition to its key and value.
const OVERHEAD: usize = 128;

pub(crate) struct Buffer {
    /// The last revision that was taken out of the buffer to be stored.
    pub done: i64,
    /// The approximate size of the changes.
    pub bytes: usize,
    /// The segment that ends at `done`, until the store has accepted it.
    pub sealed: Option<Stored>,
    /// The digest of the revision `done`.
    previous: u32,
    revisions: Vec<Revision>,
    /// Whether the last revision may continue in the next message of the watch.
    open: bool,
    /// The TTL of each lease that was looked up, or `None` if the lease had expired.
    leases: BTreeMap<i64, Option<i64>>,
    /// The recent linearizable reads of the cluster's revision, oldest first.
    reads: VecDeque<Mark>,
}

impl Buffer {
    /// Creates a buffer for a watch that starts at the stored revision `done`.
    pub(crate) fn after(done: i64) -> Self {
        Self {
            done,
            bytes: 0,
            sealed: None,
            previous: 0,
            revisions: Vec::new(),
            open: true,
            leases: BTreeMap::new(),
            reads: VecDeque::new(),
        }
    }

    /// Adds a change that was read at `now`.
    ///
    /// # Errors
    /// Returns the last revision if `revision` does not follow it.
    pub(crate) fn add(&mut self, revision: i64, change: Change, now: Timestamp) -> Result<(), i64> {
        self.open = true;
        if revision <= self.done {
            self.previous = digests::add(self.previous, &change);
            return Ok(());
        }

        self.bytes += OVERHEAD + change.key.len() + change.value.as_ref().map_or(0, Vec::len);

        let last = self.revisions.last().map_or(self.done, |last| last.revision);
        match self.revisions.last_mut() {
            Some(open) if open.revision == revision => open.changes.push(change),
            _ if revision == last + 1 => {
                let late = !self.is_recent(revision, now);
                let time = now.as_millisecond();
                self.revisions.push(Revision { revision, time, changes: vec![change], late });
            }
            _ => return Err(last),
        }

        Ok(())
    }

    /// Returns whether a read shows that the revision was committed at most [`LATE`] before `now`.
    fn is_recent(&self, revision: i64, now: Timestamp) -> bool {
        self.reads
            .iter()
            .any(|read| read.revision < revision && now.duration_since(read.time).abs() <= LATE)
    }

    /// Notes that the member has sent all changes so far.
    pub(crate) fn close(&mut self) {
        self.open = false;
    }

    pub(crate) fn is_open(&self) -> bool {
        self.open
    }

    /// Returns the last revision of which all changes were received.
    pub(crate) fn complete(&self) -> i64 {
        match self.revisions.last() {
            Some(last) if self.open => last.revision - 1,
            Some(last) => last.revision,
            None => self.done,
        }
    }

    /// Returns the digests of the sealed segment and of the complete revisions after it.
    pub(crate) fn digests(&self) -> Digests {
        let sealed = self.sealed.iter().flat_map(|stored| &stored.segment.revisions);
        let complete = self.revisions.iter().filter(|revision| revision.revision <= self.complete());
        sealed
            .chain(complete)
            .map(|revision| (revision.revision, revision.changes.iter().fold(0, digests::add)))
            .collect()
    }

    /// Notes the result of a linearizable read of the cluster's revision.
    pub(crate) fn confirm(&mut self, read: Mark) {
        self.reads
            .retain(|earlier| read.time.duration_since(earlier.time).abs() <= LATE);
        self.reads.push_back(read);
    }

    /// Returns the last read that the revisions taken out of the buffer cover.
    pub(crate) fn mark(&self) -> Option<Mark> {
        self.reads.iter().rfind(|read| read.revision <= self.done).copied()
    }

    /// Returns the leases whose TTL has not been looked up.
    pub(crate) fn unknown_leases(&self) -> BTreeSet<i64> {
        self.revisions
            .iter()
            .flat_map(|revision| &revision.changes)
            .map(|change| change.lease)
            .filter(|id| *id != 0 && !self.leases.contains_key(id))
            .collect()
    }

    pub(crate) fn learn_lease(&mut self, id: i64, time: Option<i64>) {
        self.leases.insert(id, time);
    }

    /// Moves the complete revisions into [`Self::sealed`], unless that still has a segment.
    pub(crate) fn seal(&mut self) {
        if self.sealed.is_none() {
            self.sealed = self.take();
        }
    }

    /// Removes and returns the complete revisions, if there are any.
    fn take(&mut self) -> Option<Stored> {
        let open = if self.open { self.revisions.pop() } else { None };
        let revisions = std::mem::replace(&mut self.revisions, open.into_iter().collect());
        self.bytes = 0;
        self.done = revisions.last()?.revision;

        // An expired lease is omitted. The deletion of its keys is recorded as a change of its own.
        let leases = std::mem::take(&mut self.leases)
            .into_iter()
            .filter_map(|(id, time)| Some(Lease { id, time: time? }))
            .collect();

        let stored = Stored::new(Segment { revisions, leases }, Some(self.previous));
        self.previous = stored.digests.get(&self.done).copied().unwrap_or_default();
        Some(stored)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(second: i64) -> Timestamp {
        Timestamp::from_second(second).unwrap()
    }

    fn change() -> Change {
        Change { key: "key".into(), value: Some("value".into()), lease: 0 }
    }

    #[test]
    fn only_complete_and_consecutive_revisions_are_stored() {
        let mut buffer = Buffer::after(4);
        for (revision, second) in [(4, 9), (5, 10), (5, 10), (6, 8), (7, 12)] {
            buffer.add(revision, change(), at(second)).unwrap();
        }
        assert_eq!(buffer.add(9, change(), at(12)), Err(7));
        let numbers = |stored: &Stored| {
            let all = stored.segment.revisions.iter();
            all.map(|item| (item.revision, item.changes.len(), item.time / 1000))
                .collect::<Vec<_>>()
        };
        let first = buffer.take().unwrap();
        assert_eq!(numbers(&first), [(5, 2, 10), (6, 1, 8)]);
        assert_eq!(first.digests[&4], digests::add(0, &change()));
        buffer.add(7, change(), at(13)).unwrap();
        assert!(buffer.take().is_none() && buffer.complete() == 6);
        buffer.close();
        let second = buffer.take().unwrap();
        assert_eq!((numbers(&second), buffer.done), (vec![(7, 2, 12)], 7));
        assert_eq!(second.digests[&6], first.digests[&6], "a segment names the revision before it");
    }

    #[test]
    fn a_revision_is_late_unless_a_recent_read_preceded_it() {
        let mut buffer = Buffer::after(4);
        let mut read = |confirmed: Option<(i64, i64)>, revision, second| {
            confirmed
                .into_iter()
                .for_each(|(revision, time)| buffer.confirm(Mark { revision, time: at(time) }));
            buffer.add(revision, change(), at(second)).unwrap();
            buffer.revisions.last().unwrap().late
        };
        assert!(read(Some((5, 10)), 5, 10), "committed before the recorder started");
        assert!(!read(None, 6, 11));
        assert!(read(None, 7, 30), "the process was suspended");
        assert!(read(Some((8, 30)), 8, 30));
        assert!(!read(Some((9, 31)), 9, 31), "the read of a second earlier still bounds it");
    }
}
