//! Determines which states of one timeline its backups and its change log can reproduce.

use std::fmt;

use jiff::Timestamp;

use super::{Backup, Refusal, Timeline, moment::Moment};
use crate::{
    format::layout::{ChoiceError, Manifest, RecoveryTarget},
    log::{Chain, Gap, SegmentName, chain},
};

/// A state of a cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Point {
    /// The revision of the state.
    pub revision: i64,
    /// A time at which the cluster had this state.
    pub time: Timestamp,
}

impl fmt::Display for Point {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "revision {} of {:.3}", self.revision, self.time)
    }
}

/// A part of a timeline in which every revision can be restored.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Range {
    /// The first state, which is that of a backup.
    pub from: Point,
    /// The last state.
    pub until: Point,
}

/// What to restore.
#[derive(Debug, Clone)]
pub(crate) struct Choice<'t> {
    pub timeline: &'t Timeline,
    pub backup: &'t Backup,
    pub manifest: &'t Manifest,
    /// The segments to replay, in order.
    pub segments: Vec<SegmentName>,
    /// The state that the restore ends at.
    pub end: Point,
    /// Why `end` is not the requested state.
    pub shortfall: Option<String>,
    /// Sentences for the user.
    pub notes: Vec<String>,
}

impl Choice<'_> {
    /// Refuses a choice that falls short of the request, or turns the shortfall into a note.
    pub(super) fn accept(&mut self, nearest: bool) -> Result<(), Refusal> {
        let Some(reason) = self.shortfall.take() else {
            return Ok(());
        };
        if !nearest {
            return Err(Refusal::Unreachable { reason, nearest: self.end });
        }

        self.notes
            .push(format!("restoring the nearest earlier point, because {reason}"));
        Ok(())
    }
}

impl Timeline {
    /// Returns the newest usable backup that is not later than the target.
    fn base(&self, at: Option<RecoveryTarget>) -> Option<(&Backup, &Manifest)> {
        let earlier = self.usable().filter(|(backup, manifest)| {
            at.is_none_or(|at| !at.is_before(manifest.highest_revision, backup.location.time))
        });

        // Clocks can be wrong, so revisions give the order. Only a timeline without a header can contain a rollback.
        earlier.max_by_key(|(backup, manifest)| {
            let is_exact_time = at == Some(RecoveryTarget::Time(backup.location.time));
            let revision = self.header.is_some().then_some(manifest.revision);
            (is_exact_time, revision)
        })
    }

    /// Returns the state of the newest backup with a lower revision than `base`.
    pub(crate) fn base_before(&self, base: Point) -> Option<Point> {
        self.base_point(Some(RecoveryTarget::Revision(base.revision - 1)))
    }

    /// Returns why the backup that a target may need cannot be used, if there is such a backup.
    pub(super) fn unusable_base(&self, at: RecoveryTarget) -> Option<Refusal> {
        let earlier = self.backups.iter().filter(|backup| !at.is_before(0, backup.location.time));
        let reason = earlier.rev().find_map(|backup| backup.checked().err())?;
        Some(Refusal::NoBase(at, reason.clone()))
    }

    /// Returns the state of the backup that [`Self::base`] selects.
    pub(crate) fn base_point(&self, at: Option<RecoveryTarget>) -> Option<Point> {
        self.base(at)
            .map(|(backup, manifest)| Point { revision: manifest.revision, time: backup.location.time })
    }

    /// Returns the restorable ranges, oldest first. The revisions between two ranges cannot be restored.
    pub fn ranges(&self) -> Vec<Range> {
        let mut ranges = Vec::<Range>::new();
        for (backup, manifest) in self.usable() {
            if ranges.last().is_none_or(|last| last.until.revision < manifest.revision) {
                let from = Point { revision: manifest.revision, time: backup.location.time };
                let segments = chain(self.log.segments.clone(), from.revision, None).segments;
                ranges.push(Range { from, until: self.end(from, &segments) });
            }
        }
        ranges
    }

    /// Explains why the change log does not lead from `end` to a target.
    fn describe_gap(&self, at: RecoveryTarget, end: Point, gap: Gap) -> String {
        if let Gap::Until(next, _) = gap {
            return describe_hole(end, next);
        }

        match self.usable().find(|(_, next)| next.revision > end.revision) {
            Some((_, next)) => format!(
                "{} is in a gap: nothing was recorded between {end} and the backup of revision {}",
                at.describe(),
                next.revision
            ),
            None => {
                format!("{} cannot be reached: nothing was recorded after {end}", at.describe())
            }
        }
    }

    /// Returns why a timeline without a usable backup cannot be restored.
    pub(super) fn without_backup(&self) -> Refusal {
        match self.backups.iter().rev().find_map(|backup| backup.checked().err()) {
            Some(damage) => Refusal::Damaged(damage.clone()),
            None if self.backups.is_empty() => Refusal::Damaged("the store has only a change log".to_owned()),
            None => ChoiceError::Bad.into(),
        }
    }

    /// Returns the state after `segments` were replayed onto `base`, with the last time that it is known for.
    fn end(&self, base: Point, segments: &[SegmentName]) -> Point {
        let Point { revision, time } = segments
            .last()
            .map_or(base, |last| Point { revision: last.last, time: last.time });
        Point { revision, time: self.unchanged_until(revision).map_or(time, |until| until.max(time)) }
    }

    /// Returns the last time at which the cluster was seen at a revision.
    fn unchanged_until(&self, revision: i64) -> Option<Timestamp> {
        let backups = self
            .usable()
            .map(|(backup, manifest)| (manifest.highest_revision, backup.location.time));
        let marks = self.log.marks.iter().map(|mark| (mark.revision, mark.time));

        backups
            .chain(marks)
            .filter(|(highest, _)| *highest == revision)
            .map(|(_, time)| time)
            .max()
    }
}

fn describe_hole(end: Point, next: i64) -> String {
    format!("the change log has a gap between revisions {} and {next}", end.revision)
}

impl Timeline {
    /// Returns the way to the target, or to the nearest earlier point. Returns `None` if no backup precedes it.
    pub(crate) fn reach(&self, at: Option<RecoveryTarget>) -> Option<Choice<'_>> {
        let mut choice = match at {
            None => self.replay(self.base(at)?, None),
            Some(RecoveryTarget::Revision(revision)) => self.replay(self.base(at)?, Some(revision)),
            // The exact time of a backup selects that backup alone.
            Some(RecoveryTarget::Time(time)) => {
                match self.usable().find(|(backup, _)| backup.location.time == time) {
                    Some((backup, manifest)) => self.replay((backup, manifest), Some(manifest.revision)),
                    None => self.reach_time(time)?,
                }
            }
        };

        for other in self.after(choice.backup) {
            let is_after_target = at.is_some_and(|at| at.is_before(0, other.location.time));
            if is_after_target || other.usable().is_some() {
                continue;
            }

            let cause = if other.checked().is_ok() {
                "failed verification"
            } else {
                "is damaged or archived"
            };
            choice
                .notes
                .push(format!("skipped the backup of {:.3} because it {cause}", other.location.time));
        }

        Some(choice)
    }

    fn reach_time(&self, time: Timestamp) -> Option<Choice<'_>> {
        let moment = self.moment(time)?;
        let revision = moment.reached.revision;
        let bases = || {
            self.usable()
                .rev()
                .filter(|(_, manifest)| manifest.highest_revision <= revision)
        };

        // Users and roles change without a revision, so a backup from before the time is preferred.
        let mut candidates = Vec::from_iter(bases().find(|(backup, _)| backup.location.time <= time));
        if self.header.is_some() {
            candidates.extend(bases().next());
        }
        let mut choice = candidates
            .into_iter()
            .map(|base| self.replay(base, Some(revision)))
            .min_by_key(|choice| revision - choice.end.revision)?;

        if choice.shortfall.is_none() {
            choice.shortfall = self.describe_ambiguity(time, moment);
            choice.end.time = if choice.shortfall.is_some() {
                moment.reached.time
            } else {
                time
            };
        }

        Some(choice)
    }

    /// Explains why a time does not identify one state, if it does not.
    fn describe_ambiguity(&self, time: Timestamp, moment: Moment) -> Option<String> {
        let Moment { reached, limit, jumped } = moment;
        if limit == Some(reached.revision) {
            return None;
        }

        let first = reached.revision + 1;
        let gap =
            chain(self.log.segments.clone(), reached.revision, Some(RecoveryTarget::Revision(first))).gap;
        let last = limit.or(self.highest_revision()).filter(|last| *last >= first);

        if let Some(gap) = gap
            && (!jumped || last.is_none())
        {
            return Some(self.describe_gap(RecoveryTarget::Time(time), self.end(reached, &[]), gap));
        }

        let cause = if jumped {
            format!(
                "the recorded times around {time} are out of order, as after a paused process or a clock change"
            )
        } else {
            format!("the recorder was down or delayed at {time}")
        };

        Some(format!(
            "{cause}, so any of the revisions {first} to {} may precede that time (--at also takes a revision)",
            last.unwrap_or(first)
        ))
    }

    /// Returns the way from a backup to a revision, or to the end of the timeline.
    fn replay<'t>(
        &'t self,
        (backup, manifest): (&'t Backup, &'t Manifest),
        until: Option<i64>,
    ) -> Choice<'t> {
        let base = Point { revision: manifest.revision, time: backup.location.time };
        let Chain { segments, gap } =
            chain(self.log.segments.clone(), base.revision, until.map(RecoveryTarget::Revision));
        let mut end = self.end(base, &segments);

        let shortfall = match (until, gap) {
            (Some(revision), None) => {
                end.revision = revision;
                None
            }
            (Some(revision), Some(gap)) => {
                Some(self.describe_gap(RecoveryTarget::Revision(revision), end, gap))
            }
            (None, Some(Gap::Until(next, _))) => Some(describe_hole(end, next)),
            (None, _) => self.describe_lost_end(backup, end),
        };

        Choice { timeline: self, backup, manifest, segments, end, shortfall, notes: Vec::new() }
    }

    /// Describes any evidence that the timeline went on after `end`, the last state that is reachable from `backup`.
    fn describe_lost_end(&self, backup: &Backup, end: Point) -> Option<String> {
        let damage = self
            .after(backup)
            .filter(|other| other.location.time > end.time || other.revision() > Some(end.revision))
            .find_map(|other| other.checked().err());
        if let Some(damage) = damage {
            return Some(damage.clone());
        }

        let last = self.log.marks.iter().map(|mark| mark.revision).max()?;
        if last <= end.revision {
            return None;
        }

        Some(format!("the change log lacks the revisions {} to {last}", end.revision + 1))
    }

    fn after<'t>(&'t self, backup: &'t Backup) -> impl Iterator<Item = &'t Backup> {
        self.backups
            .iter()
            .skip_while(|other| other.location != backup.location)
            .skip(1)
    }
}
