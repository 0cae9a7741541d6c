//! Names change log segments, and selects by name the segments between a backup and a recovery target.
//!
//! ```text
//! PREFIX/NAMESPACE/NAME/TIMELINE/log/LAST-FIRST_TIME    a segment
//! PREFIX/NAMESPACE/NAME/TIMELINE/log/LAST.TIME          a mark, which is an empty object
//! ```
//!
//! The last revision comes first, so that a listing can start after the revision of a backup.

use jiff::Timestamp;

use crate::format::layout::{RecoveryTarget, format_time, parse_time};

const LOG_DIR: &str = "/log/";

/// The name of a segment.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SegmentName {
    /// The directory of the timeline that the segment belongs to.
    pub timeline_dir: String,
    /// The first revision in the segment.
    pub first: i64,
    /// The last revision in the segment.
    pub last: i64,
    /// The time at which the last revision was recorded.
    pub time: Timestamp,
}

impl SegmentName {
    /// Returns the segment's key in the backup store.
    pub fn key(&self) -> String {
        let Self { timeline_dir, first, last, time } = self;
        format!("{timeline_dir}{LOG_DIR}{last:019}-{first:019}_{}", format_time(*time))
    }

    /// Parses the key of a segment. Returns `None` for any other key.
    pub fn from_key(key: &str) -> Option<Self> {
        let (timeline_dir, name) = key.rsplit_once(LOG_DIR)?;
        let (revisions, time) = name.split_once('_')?;
        let (last, first) = revisions.split_once('-')?;

        Some(Self {
            timeline_dir: timeline_dir.to_owned(),
            first: first.parse().ok()?,
            last: last.parse().ok()?,
            time: parse_time(time)?,
        })
    }

    /// Returns the change log directory inside the timeline directory `timeline_dir`.
    pub fn dir(timeline_dir: &str) -> String {
        format!("{timeline_dir}{}", LOG_DIR.trim_end_matches('/'))
    }

    /// Returns the listing offset that skips all segments without changes after revision `after`.
    pub fn offset(timeline_dir: &str, after: i64) -> String {
        format!("{timeline_dir}{LOG_DIR}{:019}", after.saturating_add(1))
    }

    /// Returns whether no later segment can contain a change at or before the target.
    pub(crate) fn reaches(&self, until: RecoveryTarget) -> bool {
        match until {
            RecoveryTarget::Revision(revision) => self.last >= revision,
            // The next segment may hold more changes with the same timestamp.
            RecoveryTarget::Time(time) => self.time > time,
        }
    }
}

/// States that a cluster had not passed a revision at some time. Without marks, an idle cluster could not be told
/// from a recorder that has stopped.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Mark {
    /// The cluster's revision.
    pub revision: i64,
    /// The time just before the revision was read.
    pub time: Timestamp,
}

impl Mark {
    /// A mark whose key precedes the whole log.
    pub(crate) const FIRST: Self = Self { revision: 0, time: Timestamp::UNIX_EPOCH };

    /// Returns the mark's key in the timeline directory `timeline_dir`. The key follows those of all segments that end at
    /// or before the revision.
    pub fn key(&self, timeline_dir: &str) -> String {
        format!("{timeline_dir}{LOG_DIR}{:019}.{}", self.revision, format_time(self.time))
    }

    /// Parses the key of a mark. Returns `None` for any other key.
    pub fn from_key(key: &str) -> Option<Self> {
        let (_, name) = key.rsplit_once(LOG_DIR)?;
        let (revision, time) = name.split_once('.')?;
        Some(Self { revision: revision.parse().ok()?, time: parse_time(time)? })
    }
}

/// The names of the objects in a change log, in any order.
#[derive(Debug, Clone, Default)]
pub struct Log {
    /// The segments.
    pub segments: Vec<SegmentName>,
    /// The marks.
    pub marks: Vec<Mark>,
}

impl Log {
    /// Returns the highest revision that the log names.
    pub(crate) fn last_revision(&self) -> Option<i64> {
        self.segments
            .iter()
            .map(|name| name.last)
            .chain(self.marks.iter().map(|mark| mark.revision))
            .max()
    }

    /// Returns the time of the newest entry.
    pub(crate) fn last_time(&self) -> Option<Timestamp> {
        self.segments
            .iter()
            .map(|name| name.time)
            .chain(self.marks.iter().map(|mark| mark.time))
            .max()
    }
}

/// A sequence of segments without gaps.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Chain {
    /// The segments in revision order. Their ranges may overlap.
    pub segments: Vec<SegmentName>,
    /// The reason why the chain ends before the recovery target, or `None` if it reaches the target.
    pub gap: Option<Gap>,
}

/// Describes what follows the last segment of a chain.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Gap {
    /// The change log ends.
    End,
    /// Revisions are missing. Holds the first revision of the next segment, and that segment's time.
    Until(i64, Timestamp),
}

/// Selects the segments from revision `after` to the target `until`, stopping at the first gap.
pub fn chain(mut all: Vec<SegmentName>, after: i64, until: Option<RecoveryTarget>) -> Chain {
    all.sort_by_key(|name| (name.first, name.last));

    let mut covered = after;
    let mut segments = Vec::new();
    for name in all {
        if reaches_target(&segments, after, until) {
            break;
        }
        if name.first > covered + 1 {
            return Chain { segments, gap: Some(Gap::Until(name.first, name.time)) };
        }

        // Two recorders that ran concurrently wrote the same changes, so skip a segment that adds nothing.
        if name.last > covered {
            covered = name.last;
            segments.push(name);
        }
    }

    let gap = if reaches_target(&segments, after, until) {
        None
    } else {
        Some(Gap::End)
    };
    Chain { segments, gap }
}

fn reaches_target(segments: &[SegmentName], after: i64, until: Option<RecoveryTarget>) -> bool {
    match (until, segments.last()) {
        (Some(until), Some(last)) => last.reaches(until),
        (Some(RecoveryTarget::Revision(revision)), None) => revision <= after,
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn segment(first: i64, last: i64, second: i64) -> SegmentName {
        let time = Timestamp::from_second(second).unwrap();
        SegmentName { timeline_dir: "a/_/demo/cdf8".into(), first, last, time }
    }

    #[test]
    fn a_name_round_trips_through_its_key() {
        let name = segment(3, 12, 1_766_000_000);
        let key = "a/_/demo/cdf8/log/0000000000000000012-0000000000000000003_2025-12-17T19-33-20.000Z";
        assert_eq!(name.key(), key);
        assert_eq!(SegmentName::from_key(key), Some(name));
        for other in ["a/log/x", "a/log/1-2", "a/_/demo/cdf8/2025-12-17T19-33-20.000Z/manifest.json"] {
            assert_eq!(SegmentName::from_key(other), None, "{other}");
        }
        let mark = Mark { revision: 12, time: segment(0, 0, 5).time };
        let marked = mark.key("a/_/demo/cdf8");
        assert_eq!(
            (Mark::from_key(&marked), Mark::from_key(key), SegmentName::from_key(&marked)),
            (Some(mark), None, None)
        );
        assert!(key < marked.as_str() && marked < segment(13, 13, 0).key());
        let behind = |after| key > SegmentName::offset("a/_/demo/cdf8", after).as_str();
        assert!(behind(0) && behind(11) && !behind(12));
    }

    #[test]
    fn a_chain_ends_at_a_gap() {
        let all = [segment(2, 10, 10), segment(5, 12, 12), segment(13, 20, 20), segment(30, 40, 40)];
        let chained = |after, until| {
            let found = chain(all.iter().rev().cloned().collect(), after, until);
            (found.segments.iter().map(|name| name.last).collect::<Vec<_>>(), found.gap)
        };
        let time = |second| Some(RecoveryTarget::Time(Timestamp::from_second(second).unwrap()));
        let gap = Some(Gap::Until(30, Timestamp::from_second(40).unwrap()));
        assert_eq!(chained(1, None), (vec![10, 12, 20], gap));
        assert_eq!(chained(11, None), (vec![12, 20], gap));
        assert_eq!(chained(1, Some(RecoveryTarget::Revision(12))), (vec![10, 12], None));
        assert_eq!(chained(1, Some(RecoveryTarget::Revision(21))), (vec![10, 12, 20], gap));
        assert_eq!(chained(1, time(12)), (vec![10, 12, 20], None));
        assert_eq!(chained(1, time(20)), (vec![10, 12, 20], gap), "the next change may have the same time");
        assert_eq!(chained(29, None), (vec![40], Some(Gap::End)));
        assert_eq!(chained(29, time(39)), (vec![40], None));
        assert_eq!(chained(25, Some(RecoveryTarget::Revision(25))), (vec![], None));
        assert_eq!(chained(50, None), (vec![], Some(Gap::End)));
        assert_eq!(chained(50, Some(RecoveryTarget::Revision(50))), (vec![], None));
    }
}
