//! Which segments there are, by their names alone, and which of them lead from a backup to a moment.
//!
//! ```text
//! PREFIX/NAMESPACE/NAME/CLUSTER-ID/log/LAST-FIRST_TIME
//! ```
//!
//! The last revision comes first, so that a listing can begin behind a backup.

use jiff::Timestamp;

use crate::layout::{Until, moment, read_moment};

const FOLDER: &str = "/log/";

/// The name of a segment.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SegmentName {
    /// The folder of the life of the cluster that it is of.
    pub life: String,
    /// Its first revision.
    pub first: i64,
    /// Its last revision.
    pub last: i64,
    /// When the last one was recorded.
    pub time: Timestamp,
}

impl SegmentName {
    /// The key of the store.
    pub fn key(&self) -> String {
        let Self { life, first, last, time } = self;
        format!("{life}{FOLDER}{last:019}-{first:019}_{}", moment(*time))
    }

    /// The name that a key of a store stands for, if it is that of a segment.
    pub fn of(key: &str) -> Option<Self> {
        let (life, name) = key.rsplit_once(FOLDER)?;
        let (revisions, time) = name.split_once('_')?;
        let (last, first) = revisions.split_once('-')?;
        Some(Self {
            life: life.to_owned(),
            first: first.parse().ok()?,
            last: last.parse().ok()?,
            time: read_moment(time)?,
        })
    }

    /// The folder of all segments of a life.
    pub fn folder(life: &str) -> String {
        format!("{life}{}", FOLDER.trim_end_matches('/'))
    }

    /// What all keys are behind whose segments have changes after a revision.
    pub fn offset(life: &str, after: i64) -> String {
        format!("{life}{FOLDER}{:019}", after.saturating_add(1))
    }
}

/// Segments without a gap between them.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Chain {
    /// In the order of their revisions, which may overlap.
    pub segments: Vec<SegmentName>,
    /// Why they may not lead as far as they should.
    pub gap: Option<Gap>,
}

/// What comes after the last segment of a chain.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Gap {
    /// Nothing that is known.
    End,
    /// What was recorded next is of this revision and time.
    Until(i64, Timestamp),
}

/// The segments that lead from a revision to a moment, or as far as there are any.
pub fn chain(mut all: Vec<SegmentName>, after: i64, until: Option<Until>) -> Chain {
    all.sort_by_key(|one| (one.first, one.last));
    let mut covered = after;
    let mut segments = Vec::new();
    let done = |segments: &[SegmentName]| match (until, segments.last()) {
        (Some(until), Some(last)) => reaches(last, until),
        (Some(Until::Revision(revision)), None) => revision <= after,
        _ => false,
    };
    for one in all {
        if done(&segments) {
            break;
        }
        if one.first > covered + 1 {
            return Chain { segments, gap: Some(Gap::Until(one.first, one.time)) };
        }
        // Two that recorded at the same time wrote the same.
        if one.last > covered {
            covered = one.last;
            segments.push(one);
        }
    }
    Chain { gap: (!done(&segments)).then_some(Gap::End), segments }
}

/// Whether a segment has all that there is up to a moment.
fn reaches(segment: &SegmentName, until: Until) -> bool {
    match until {
        Until::Revision(revision) => segment.last >= revision,
        // More of the very moment may be in the next one.
        Until::Time(time) => segment.time > time,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn segment(first: i64, last: i64, second: i64) -> SegmentName {
        let time = Timestamp::from_second(second).unwrap();
        SegmentName { life: "a/_/demo/cdf8".into(), first, last, time }
    }

    #[test]
    fn a_name_is_read_as_it_is_written() {
        let one = segment(3, 12, 1_766_000_000);
        let key = "a/_/demo/cdf8/log/0000000000000000012-0000000000000000003_2025-12-17T19-33-20.000Z";
        assert_eq!(one.key(), key);
        assert_eq!(SegmentName::of(key), Some(one));
        for other in ["a/log/x", "a/log/1-2", "a/_/demo/cdf8/2025-12-17T19-33-20.000Z/manifest.json"] {
            assert_eq!(SegmentName::of(other), None, "{other}");
        }
        let behind = |after| key > SegmentName::offset("a/_/demo/cdf8", after).as_str();
        assert!(behind(0) && behind(11) && !behind(12));
    }

    #[test]
    fn a_chain_ends_where_something_is_missing() {
        let all = [segment(2, 10, 10), segment(5, 12, 12), segment(13, 20, 20), segment(30, 40, 40)];
        let chained = |after, until| {
            let found = chain(all.iter().rev().cloned().collect(), after, until);
            (found.segments.iter().map(|one| one.last).collect::<Vec<_>>(), found.gap)
        };
        let time = |second| Some(Until::Time(Timestamp::from_second(second).unwrap()));
        let gap = Some(Gap::Until(30, Timestamp::from_second(40).unwrap()));
        assert_eq!(chained(1, None), (vec![10, 12, 20], gap));
        assert_eq!(chained(11, None), (vec![12, 20], gap));
        assert_eq!(chained(1, Some(Until::Revision(12))), (vec![10, 12], None));
        assert_eq!(chained(1, Some(Until::Revision(21))), (vec![10, 12, 20], gap));
        assert_eq!(chained(1, time(12)), (vec![10, 12, 20], None));
        assert_eq!(chained(1, time(20)), (vec![10, 12, 20], gap), "the next change may be of then");
        assert_eq!(chained(29, None), (vec![40], Some(Gap::End)));
        assert_eq!(chained(29, time(39)), (vec![40], None));
        assert_eq!(chained(25, Some(Until::Revision(25))), (vec![], None));
        assert_eq!(chained(50, None), (vec![], Some(Gap::End)));
        assert_eq!(chained(50, Some(Until::Revision(50))), (vec![], None));
    }
}
