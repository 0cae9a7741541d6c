//! Determines the time up to which a restorable range has every write.
//!
//! That is not the time of its last segment. A recorder that is behind reads a revision long after its commit, and the
//! cluster may have accepted many more writes by then.

use jiff::Timestamp;

use super::{Point, Range, Timeline};
use crate::{
    format::layout::RecoveryTarget,
    log::{LATE, SegmentName, chain},
};

impl Timeline {
    /// Returns the restorable ranges, oldest first. Each has every write that was acknowledged before the time of its end.
    /// Without [`load_end`](crate::store::load_end), that time may be much too early.
    pub fn complete_ranges(&self) -> Vec<Range> {
        let mut ranges = self.ranges();
        for range in &mut ranges {
            range.until.time = self.last_sighting(*range).time.max(range.from.time);
        }
        ranges
    }

    /// Returns the segments that may show a later time for the end of a range, newest first. They lie further and further
    /// apart, so that a long run of late revisions costs few reads.
    pub(crate) fn segments_to_date(&self, range: Range) -> Vec<SegmentName> {
        let end = RecoveryTarget::Revision(range.until.revision);
        let base = self.base_point(Some(end)).unwrap_or(range.from);
        let known = self.last_sighting(range).revision.max(base.revision);

        let segments = chain(self.log.segments.clone(), known, Some(end)).segments;
        (1_usize..)
            .zip(segments.into_iter().rev())
            .filter(|(position, _)| position.is_power_of_two())
            .map(|(_, name)| name)
            .collect()
    }

    /// Returns the last revision of a range that the cluster is known not to have passed at some time, with that time.
    fn last_sighting(&self, range: Range) -> Point {
        let marks = self
            .log
            .marks
            .iter()
            .map(|mark| Point { revision: mark.revision, time: mark.time });
        let backups = self.usable().map(|(backup, manifest)| Point {
            revision: manifest.highest_revision,
            time: backup.location.time,
        });
        let before_commits = self.outline.iter().filter(|entry| !entry.late).filter_map(|entry| {
            let time = Timestamp::from_millisecond(entry.time).ok()?.checked_sub(LATE).ok()?;
            Some(Point { revision: entry.revision - 1, time })
        });

        // Clocks can be wrong, so revisions give the order.
        marks
            .chain(backups)
            .chain(before_commits)
            .filter(|point| (range.from.revision..=range.until.revision).contains(&point.revision))
            .max_by_key(|point| (point.revision, point.time))
            .unwrap_or(range.from)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        log::{Mark, Revision},
        timeline::fixtures::{at, timeline},
    };

    /// Returns a timeline with a backup of revision 1 at second 0. Each revision up to 10 is a segment, and revision `n` was
    /// recorded at second `100 * n`.
    fn recorded(marks: &[(i64, i64)]) -> Timeline {
        let mut stored = timeline(&[(1, 0)]);
        for revision in 2..=10 {
            let time = at(100 * revision);
            stored.log.segments.push(SegmentName {
                timeline_dir: String::new(),
                first: revision,
                last: revision,
                time,
            });
        }
        stored.log.marks =
            Vec::from_iter(marks.iter().map(|&(revision, second)| Mark { revision, time: at(second) }));
        stored
    }

    #[test]
    fn a_range_ends_before_the_first_write_that_it_may_lack() {
        for (name, marks, last_prompt, second) in [
            ("idle", &[(10, 2000)][..], 10, 2000),
            ("busy", &[], 10, 997),
            ("behind since revision 4", &[(2, 250)], 4, 397),
            ("behind after an idle time", &[(4, 450)], 4, 450),
            ("behind from the start", &[], 0, 0),
            ("a lost end", &[(12, 2000)], 10, 997),
            ("a clock that was fast", &[(2, 9000)], 10, 997),
        ] {
            let mut stored = recorded(marks);
            let entry = |revision: i64| Revision {
                revision,
                time: at(100 * revision).as_millisecond(),
                late: revision > last_prompt,
                ..Revision::default()
            };
            stored.outline = (2..=10).map(entry).collect();

            assert_eq!(stored.complete_ranges()[0].until, Point { revision: 10, time: at(second) }, "{name}");
        }
    }

    #[test]
    fn few_segments_are_read_and_none_before_a_mark() {
        for (marks, expected) in
            [(&[][..], &[10, 9, 7, 3][..]), (&[(7, 750)], &[10, 9]), (&[(10, 2000)], &[])]
        {
            let stored = recorded(marks);
            let segments = stored.segments_to_date(stored.ranges()[0]);
            assert_eq!(Vec::from_iter(segments.iter().map(|name| name.last)), expected);
        }
    }
}
