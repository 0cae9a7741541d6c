//! Determines which states of one timeline its backups and its change log can reproduce.

use std::fmt;

use jiff::Timestamp;

use super::{Backup, Refusal, Timeline};
use crate::{
    layout::{ChoiceError, Manifest, RecoveryTarget},
    log::{Gap, Revision, SegmentName, chain},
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
pub struct Choice<'t> {
    pub timeline: &'t Timeline,
    pub backup: &'t Backup,
    pub manifest: &'t Manifest,
    /// The segments to replay, in order.
    pub segments: Vec<SegmentName>,
    /// The state that the restore ends at. Provisional while `within` is set.
    pub end: Point,
    /// A target time that lies inside the last segment. [`Self::narrow`] resolves it.
    pub within: Option<Timestamp>,
    /// Why `end` is not the requested state.
    pub shortfall: Option<String>,
    /// Sentences for the user.
    pub notes: Vec<String>,
}

impl Choice<'_> {
    /// Resolves a target time to a revision, given the revisions of the last segment.
    ///
    /// # Errors
    /// Returns an error if it is unknown which revisions precede the target, unless `nearest` is set.
    pub fn narrow(&mut self, revisions: &[Revision], nearest: bool) -> Result<(), Refusal> {
        let Some(time) = self.within.take() else { return Ok(()) };
        let is_later =
            |one: &&Revision| one.revision > self.manifest.revision && one.time > time.as_millisecond();
        let Some(next) = revisions.iter().find(is_later) else { return Ok(()) };
        self.end = Point { revision: next.revision - 1, time };
        if next.late && self.timeline.unchanged_until(self.end.revision).is_none_or(|until| until < time) {
            let late = revisions
                .iter()
                .skip_while(|revision| revision.revision < next.revision)
                .take_while(|revision| revision.late);
            let (first, last) = (next.revision, late.last().unwrap_or(next).revision);
            self.shortfall = Some(format!(
                "the recorder was down or delayed at {time}, so any of the revisions {first} to {last} may precede \
                 that time (--at also takes a revision)"
            ));
        }
        self.accept(nearest)
    }

    /// Refuses a choice that falls short of the request, or turns the shortfall into a note.
    pub(super) fn accept(&mut self, nearest: bool) -> Result<(), Refusal> {
        match self.shortfall.take() {
            Some(reason) if !nearest => return Err(Refusal::Unreachable { why: reason, nearest: self.end }),
            Some(reason) => self.notes.push(format!("restoring the nearest earlier point, because {reason}")),
            None => {}
        }
        Ok(())
    }
}

impl Timeline {
    /// Returns the newest usable backup that is not later than the target.
    fn base(&self, at: Option<RecoveryTarget>) -> Option<(&Backup, &Manifest)> {
        let earlier = self.usable().filter(|(backup, manifest)| {
            at.is_none_or(|at| !at.is_before(manifest.highest_revision, backup.place.time))
        });
        // Clocks can be wrong, so revisions give the order. Only a timeline without a header can contain a rollback.
        earlier.max_by_key(|(backup, manifest)| {
            (at == Some(RecoveryTarget::Time(backup.place.time)), self.header.map(|_| manifest.revision))
        })
    }

    /// Returns the state of the newest backup with a lower revision than `base`.
    pub(crate) fn base_before(&self, base: Point) -> Option<Point> {
        self.base_point(Some(RecoveryTarget::Revision(base.revision - 1)))
    }

    /// Drops the backups that claim to precede `time`, but hold a revision that the change log shows to be later.
    /// `revisions` are those of the first segment that ends after that time. Returns whether any backup was dropped.
    pub(crate) fn drop_misdated(&mut self, time: Timestamp, revisions: &[Revision]) -> bool {
        let recorded = revisions.iter().filter(|one| !one.late && one.time > time.as_millisecond());
        let marked = self.log.marks.iter().filter(|mark| mark.time > time).map(|mark| mark.revision + 1);
        let Some(later) = recorded.map(|one| one.revision).chain(marked).min() else { return false };
        let count = self.backups.len();
        self.backups.retain(|backup| {
            backup.place.time >= time || backup.usable().is_none_or(|manifest| manifest.revision < later)
        });
        self.backups.len() < count
    }

    /// Returns why the backup that a target may need cannot be used, if there is such a backup.
    pub(super) fn unusable_base(&self, at: RecoveryTarget) -> Option<Refusal> {
        let earlier = self.backups.iter().filter(|backup| !at.is_before(0, backup.place.time));
        let reason = earlier.rev().find_map(|backup| backup.manifest.as_ref().err())?;
        Some(Refusal::NoBase(at, reason.clone()))
    }

    /// Returns the state of the backup that [`Self::base`] selects.
    pub(crate) fn base_point(&self, at: Option<RecoveryTarget>) -> Option<Point> {
        self.base(at).map(|(backup, manifest)| Point { revision: manifest.revision, time: backup.place.time })
    }

    /// Returns the restorable ranges, oldest first. The revisions between two ranges cannot be restored.
    pub fn ranges(&self) -> Vec<Range> {
        let mut ranges = Vec::<Range>::new();
        for (backup, manifest) in self.usable() {
            if ranges.last().is_none_or(|last| last.until.revision < manifest.revision) {
                let from = Point { revision: manifest.revision, time: backup.place.time };
                let segments = chain(self.log.segments.clone(), from.revision, None).segments;
                ranges.push(Range { from, until: self.end(from, &segments) });
            }
        }
        ranges
    }

    /// Returns the way to the target, or to the nearest earlier point. Returns `None` if no backup precedes it.
    pub(crate) fn reach(&self, at: Option<RecoveryTarget>) -> Option<Choice<'_>> {
        let (backup, manifest) = self.base(at)?;
        let base = Point { revision: manifest.revision, time: backup.place.time };
        // The exact time of a backup selects that backup alone.
        let named = at == Some(RecoveryTarget::Time(base.time));
        let at = if named { Some(RecoveryTarget::Revision(base.revision)) } else { at };
        let found = chain(self.log.segments.clone(), base.revision, at);
        let mut end = self.end(base, &found.segments);
        let passed = || {
            let newer = self.backups.iter().filter(|candidate| candidate.place.time > base.time);
            newer.filter(|candidate| at.is_none_or(|at| !at.is_before(0, candidate.place.time)))
        };
        let mut within = None;
        let shortfall = match (at, found.gap) {
            (Some(RecoveryTarget::Revision(revision)), None) => {
                end.revision = revision;
                None
            }
            (Some(RecoveryTarget::Time(time)), None) => {
                within = Some(time);
                None
            }
            (Some(RecoveryTarget::Time(time)), _) if time <= end.time => None,
            (_, Some(Gap::Until(next, _))) => {
                Some(format!("the change log has a gap between revisions {} and {next}", end.revision))
            }
            (Some(at), _) => Some(match self.usable().find(|(_, next)| next.revision > end.revision) {
                Some((_, next)) => format!(
                    "{} is in a gap: nothing was recorded between {end} and the backup of revision {}",
                    at.describe(),
                    next.revision
                ),
                None => format!("{} cannot be reached: nothing was recorded after {end}", at.describe()),
            }),
            (None, _) => {
                let lost = passed()
                    .filter(|candidate| candidate.place.time > end.time)
                    .find_map(|candidate| candidate.manifest.clone().err());
                let mark =
                    self.log.marks.iter().map(|mark| mark.revision).max().filter(|last| *last > end.revision);
                lost.or(mark
                    .map(|last| format!("the change log lacks the revisions {} to {last}", end.revision + 1)))
            }
        };
        let skipped = |candidate: &Backup| match &candidate.manifest {
            Ok(manifest) if !manifest.bad => None,
            Ok(_) => Some(format!(
                "skipped the backup of {:.3} because it failed verification",
                candidate.place.time
            )),
            Err(_) => Some(format!(
                "skipped the backup of {:.3} because it is damaged or archived",
                candidate.place.time
            )),
        };
        let (segments, notes) = (found.segments, passed().filter_map(skipped).collect());
        Some(Choice { timeline: self, backup, manifest, segments, end, within, shortfall, notes })
    }

    /// Returns why a timeline without a usable backup cannot be restored.
    pub(super) fn without_backup(&self) -> Refusal {
        match self.backups.iter().rev().find_map(|backup| backup.manifest.as_ref().err()) {
            Some(damage) => Refusal::Damaged(damage.clone()),
            None if self.backups.is_empty() => Refusal::Damaged("the store has only a change log".to_owned()),
            None => ChoiceError::Bad.into(),
        }
    }

    /// Returns the state after `segments` were replayed onto `base`, with the last time that it is known for.
    fn end(&self, base: Point, segments: &[SegmentName]) -> Point {
        let Point { revision, time } =
            segments.last().map_or(base, |last| Point { revision: last.last, time: last.time });
        Point { revision, time: self.unchanged_until(revision).map_or(time, |until| until.max(time)) }
    }

    /// Returns the last time at which the cluster is known not to have passed a revision.
    fn unchanged_until(&self, revision: i64) -> Option<Timestamp> {
        let backups = self.usable().map(|(backup, manifest)| (manifest.highest_revision, backup.place.time));
        let marks = self.log.marks.iter().map(|mark| (mark.revision, mark.time));
        backups.chain(marks).filter(|(highest, _)| *highest <= revision).map(|(_, time)| time).max()
    }
}
