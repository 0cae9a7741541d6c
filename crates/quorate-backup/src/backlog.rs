//! Measures the [`Backlog`] of a change log while it is being recorded.

use std::{collections::BTreeMap, sync::Arc};

use parking_lot::Mutex;
use quorate_etcd::Change;
use quorate_plan::backlog::{Backlog, Base};

use crate::{
    format::layout::Manifest,
    log::Segment,
    timeline::{Timeline, TimelineId},
};

/// The approximate space that a change takes in the database, in addition to its key and value.
const OVERHEAD: usize = 128;

/// A handle through which a recorder publishes its backlog.
#[derive(Debug, Clone, Default)]
pub struct BacklogMeter(Arc<Mutex<Tally>>);

#[derive(Debug, Default)]
struct Tally {
    timeline: Option<TimelineId>,
    base: Option<Base>,
    /// The first revision and the size of each segment, by its last revision.
    segments: BTreeMap<i64, (i64, u64)>,
}

impl BacklogMeter {
    /// Returns the backlog, once the recorder has found its base backup.
    pub fn backlog(&self) -> Option<Backlog> {
        let tally = self.0.lock();
        let base = tally.base?;

        let mut until = base.revision;
        let mut bytes = 0_u64;
        for (&last, &(first, size)) in tally.segments.range(base.revision.saturating_add(1)..) {
            // A segment can overlap the backup, or the segment of another recorder.
            let revisions = last.abs_diff(first).saturating_add(1);
            let new_revisions = revisions.min(last.abs_diff(until));
            bytes = bytes.saturating_add(size.saturating_mul(new_revisions) / revisions);
            until = last;
        }

        Some(Backlog { base, until, bytes: Some(bytes) })
    }

    /// Counts from a new backup of the recorded timeline.
    pub fn rebase(&self, manifest: &Manifest) {
        let mut tally = self.0.lock();
        tally.base = Some(Base { revision: manifest.revision, time: manifest.time, bytes: manifest.size });

        // Any other backup may yet fail its verification.
        if manifest.verified.is_some() {
            tally.segments.retain(|last, _| *last > manifest.revision);
        }
    }

    /// Counts from the backup that a restore of the timeline's latest data would use.
    pub(crate) fn follow(&self, timeline: &Timeline) {
        if self.0.lock().timeline != Some(timeline.id) {
            *self.0.lock() = Tally { timeline: Some(timeline.id), ..Tally::default() };
        }

        if let Some((_, manifest)) = timeline.usable().next_back() {
            self.rebase(manifest);
        }
    }

    /// Adds a segment with the revisions `first` to `last`, unless it is known.
    pub(crate) fn add(&self, first: i64, last: i64, bytes: u64) {
        self.0.lock().segments.entry(last).or_insert((first, bytes));
    }
}

/// Estimates how many bytes a segment adds to the database.
pub(crate) fn size(segment: &Segment) -> u64 {
    let changes = segment.revisions.iter().flat_map(|revision| &revision.changes);
    changes.map(change_size).sum::<usize>() as u64
}

/// Estimates how many bytes a change takes, in the database or in memory.
pub(crate) fn change_size(change: &Change) -> usize {
    OVERHEAD + change.key.len() + change.value.as_ref().map_or(0, Vec::len)
}
