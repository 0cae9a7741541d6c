//! Determines which revisions a time can mean.
//!
//! Revisions order the history, and clocks only label it. Where the labels contradict that order, a clock has jumped,
//! and it is unknown which side of the jump is right. A label then counts only for what holds in either case.

use jiff::{SignedDuration, Timestamp};

use super::{Point, Timeline};
use crate::{
    log::{LATE, SegmentName},
    schedule::is_future,
};

/// The revisions that a time can mean.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Moment {
    /// The last state that the cluster is known to have reached by then.
    pub reached: Point,
    /// The revision that the cluster is known not to have passed.
    pub limit: Option<i64>,
    /// Whether a clock has jumped between the two.
    pub jumped: bool,
}

/// The time at which something was recorded.
#[derive(Debug, Clone, Copy)]
struct Label {
    revision: i64,
    time: Timestamp,
    kind: Kind,
    /// Whether an earlier entry has a later time.
    may_be_slow: bool,
    /// Whether a later entry has an earlier time, or the time is still to come.
    may_be_fast: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Kind {
    /// A revision that was read as soon as it was committed.
    Prompt,
    /// The last revision of a segment, or one that may have been committed long before.
    Recorded,
    Mark,
    Backup,
}

impl Label {
    fn new(revision: i64, time: Timestamp, kind: Kind) -> Self {
        Self { revision, time, kind, may_be_slow: false, may_be_fast: false }
    }

    fn is_unreliable(&self) -> bool {
        self.may_be_slow || self.may_be_fast
    }

    /// Returns the state that the cluster had reached by `time`, if this label shows it.
    fn reached(&self, time: Timestamp) -> Option<Point> {
        // The time of a mark precedes the read of its revision.
        if self.kind == Kind::Mark || self.may_be_slow || self.time > time {
            return None;
        }

        Some(Point { revision: self.revision, time: self.time })
    }

    /// Returns the revision that the cluster had not passed at `time`, if this label shows it.
    fn limit(&self, time: Timestamp) -> Option<i64> {
        if self.may_be_fast {
            return None;
        }

        match self.kind {
            Kind::Prompt if self.time > time => Some(self.revision - 1),
            Kind::Mark | Kind::Backup if self.time >= time => Some(self.revision),
            _ => None,
        }
    }
}

/// Marks the labels whose times contradict their order.
fn flag_clock_jumps(mut labels: Vec<Label>, now: Timestamp) -> Vec<Label> {
    let mut latest = Timestamp::MIN;
    // A time that is still to come is wrong, and casts no doubt on the others.
    for label in labels.iter_mut().filter(|label| !is_future(label.time, now)) {
        label.may_be_slow = latest.duration_since(label.time) > LATE;
        latest = latest.max(label.time);
    }

    let mut earliest = Timestamp::MAX;
    for label in labels.iter_mut().rev() {
        label.may_be_fast = is_future(label.time, now) || label.time.duration_since(earliest) > LATE;
        earliest = earliest.min(label.time);
    }

    labels
}

impl Timeline {
    /// Returns what a time means, or `None` if no stored state is known to precede it.
    pub(crate) fn moment(&self, time: Timestamp) -> Option<Moment> {
        let log = self.log_labels(time);
        let backups = self.backup_labels(time);
        let mut limit = log.iter().filter_map(|label| label.limit(time)).min();
        let recorded = log.iter().rev().find_map(|label| label.reached(time));

        // Any machine can take a backup, so the change log outweighs its clock. It may also be the clock that has jumped.
        let possible = recorded.map_or(i64::MIN, |point| point.revision)..=limit.unwrap_or(i64::MAX);
        let jump = log
            .iter()
            .find(|label| label.is_unreliable() && possible.contains(&label.revision));
        let highest = jump.map_or(*possible.end(), |label| label.revision - 1);
        let backed_up = backups
            .iter()
            .filter_map(|label| label.reached(time))
            .rfind(|point| point.revision <= highest);

        let mut reached = backed_up
            .into_iter()
            .chain(recorded)
            .max_by_key(|point| (point.revision, point.time))?;
        reached.revision = reached.revision.min(*possible.end());

        if jump.is_none() {
            limit = backups
                .iter()
                .filter_map(|label| label.limit(time))
                .filter(|limit| *limit >= reached.revision)
                .chain(limit)
                .min();
        }

        let between = reached.revision..=limit.unwrap_or(i64::MAX);
        let jumped = log
            .iter()
            .chain(&backups)
            .any(|label| label.is_unreliable() && between.contains(&label.revision));

        // The time of a state, as `quorate backup list` shows it, means that state.
        if reached.time == time && !jumped {
            limit = Some(reached.revision);
        }

        Some(Moment { reached, limit, jumped })
    }

    /// Returns the segments whose single revisions decide what a time means.
    pub(crate) fn segments_at(&self, time: Timestamp) -> Vec<SegmentName> {
        let labels = self.log_labels(time);
        let reached = labels
            .iter()
            .rev()
            .find_map(|label| label.reached(time))
            .map(|point| point.revision);
        let later = labels
            .iter()
            .find(|label| label.kind == Kind::Recorded && label.time > time && !label.may_be_fast);

        let mut segments = Vec::from_iter(self.segment_after(reached));
        if let Some(later) = later {
            segments.extend(self.segment_after(Some(later.revision - 1)));
            // The segment after the last one ends a run of revisions that were read late.
            segments.extend(self.segment_after(Some(later.revision)));
        }

        segments.sort_by_key(|name| name.last);
        segments.dedup();
        segments
    }

    /// Returns the first segment that ends after `revision`, or the first of all.
    fn segment_after(&self, revision: Option<i64>) -> Option<SegmentName> {
        self.log
            .segments
            .iter()
            .filter(|name| Some(name.last) > revision)
            .min_by_key(|name| name.last)
            .cloned()
    }

    /// Returns the last backup up to which no backup claims to be later than `time`.
    pub(crate) fn backup_before(&self, time: Timestamp) -> Option<Point> {
        let (backup, manifest) = self
            .usable()
            .filter(|(backup, _)| !is_future(backup.location.time, self.present(time)))
            .take_while(|(backup, _)| backup.location.time <= time)
            .last()?;
        Some(Point { revision: manifest.revision, time: backup.location.time })
    }

    /// Returns for each backup the time by which it was taken, which is that of a later backup if its own is unreliable.
    pub(crate) fn taken_by(&self) -> Vec<Timestamp> {
        let labels = self
            .backups
            .iter()
            .map(|backup| Label::new(0, backup.location.time, Kind::Backup));
        let labels = flag_clock_jumps(labels.collect(), self.loaded);

        let mut bounds = Vec::new();
        let mut bound = Timestamp::MAX;
        for label in labels.iter().rev() {
            if !label.is_unreliable() {
                bound = label.time;
            }
            bounds.push(bound);
        }

        bounds.reverse();
        bounds
    }

    /// Someone who asks for a time in the future goes by another clock than this machine's.
    fn present(&self, time: Timestamp) -> Timestamp {
        if is_future(time, self.loaded) {
            Timestamp::MAX
        } else {
            self.loaded
        }
    }

    fn log_labels(&self, time: Timestamp) -> Vec<Label> {
        let segments = self
            .log
            .segments
            .iter()
            .map(|name| Label::new(name.last, name.time, Kind::Recorded));
        let marks = self
            .log
            .marks
            .iter()
            .map(|mark| Label::new(mark.revision, mark.time, Kind::Mark));
        let revisions = self.outline.iter().map(|entry| {
            let time = Timestamp::from_duration(SignedDuration::from_millis(entry.time)).unwrap_or_default();
            let kind = if entry.late { Kind::Recorded } else { Kind::Prompt };
            Label::new(entry.revision, time, kind)
        });

        let mut labels: Vec<_> = segments.chain(marks).chain(revisions).collect();
        labels.sort_by_key(|label| (label.revision, label.kind, label.time));
        flag_clock_jumps(labels, self.present(time))
    }

    fn backup_labels(&self, time: Timestamp) -> Vec<Label> {
        let labels = self.usable().map(|(backup, manifest)| {
            Label::new(manifest.highest_revision, backup.location.time, Kind::Backup)
        });
        flag_clock_jumps(labels.collect(), self.present(time))
    }
}

#[cfg(test)]
mod tests {
    use fastrand::Rng;

    use super::*;
    use crate::{
        log::{Mark, Revision},
        timeline::fixtures::{at, timeline},
    };

    const DAY: i64 = 86_400;

    /// Returns the range of revisions that a time means, given the second at which each revision from 2 was recorded.
    fn meant(stored: &Timeline, labels: &[i64], second: i64) -> Option<(i64, Option<i64>)> {
        let mut stored = stored.clone();
        let revisions = stored
            .segments_at(at(second))
            .into_iter()
            .flat_map(|name| name.first..=name.last);
        let time = |revision: i64| at(labels[revision as usize - 2]).as_millisecond();
        stored.outline = revisions
            .map(|revision| Revision { revision, time: time(revision), ..Revision::default() })
            .collect();
        stored.moment(at(second)).map(|moment| (moment.reached.revision, moment.limit))
    }

    /// Revision `n` is written at second `10 * n`. The clock is off by `jump` for the revisions in `wrong`.
    fn recorded(jump: i64, wrong: std::ops::Range<i64>, random: &mut Rng) -> (Timeline, Vec<i64>) {
        let label = |revision: i64| 10 * revision + if wrong.contains(&revision) { jump } else { 0 };
        let backups = (1..40).filter(|revision| *revision == 1 || random.u8(..8) == 0);
        let mut stored = timeline(&Vec::from_iter(backups.map(|revision| (revision, label(revision)))));
        let mut first = 2;
        while first <= 40 {
            let last = (first + random.i64(0..4)).min(40);
            stored.log.segments.push(SegmentName {
                timeline_dir: String::new(),
                first,
                last,
                time: at(label(last)),
            });
            first = last + 1;
        }
        stored.log.marks.push(Mark { revision: 40, time: at(500) });
        (stored, (2..=40).map(label).collect())
    }

    #[test]
    fn a_time_means_its_true_revision_or_a_range_that_has_it() {
        for seed in 0..300 {
            let random = &mut Rng::with_seed(seed);
            let (jump, start) = ([0, DAY, -DAY, 3650 * DAY][seed as usize % 4], random.i64(8..30));
            let (mut stored, labels) = recorded(jump, start..start + random.i64(1..6), random);
            for now in [600, 4000 * DAY] {
                stored.loaded = at(now);
                for truth in 1..=40 {
                    let (first, last) = meant(&stored, &labels, 10 * truth + 5).unwrap();
                    assert!(first <= truth && last.is_none_or(|last| truth <= last), "seed {seed}, {truth}");
                    if jump == 0 || (jump > 0 && now == 600 && truth > start + 6) {
                        assert_eq!((first, last), (truth, Some(truth)), "seed {seed}");
                    }
                }
            }
        }
    }

    #[test]
    fn a_misdated_backup_decides_no_time() {
        let slow = timeline(&[(5, 100), (5, 200), (9, -DAY), (9, 400)]);
        assert_eq!(meant(&slow, &[], 150), Some((5, Some(9))));
        let fast = timeline(&[(5, 100), (5, DAY), (9, 400)]);
        assert_eq!(meant(&fast, &[], 300), Some((5, Some(9))));
    }
}
