//! Relates timelines that have no declaration of what they succeed: those of format 1, and some of format 2.
//!
//! Their times decide. A store may be read-only, so the result is not written back.

use jiff::{SignedDuration, Timestamp};

use super::{Lineage, Timeline, succession::ancestry};

/// How long a cluster with a recorder must be silent to count as ended. A recorder writes every ten seconds.
const SILENT_LOG: SignedDuration = SignedDuration::from_secs(25);
/// The shortest interval that is assumed between the backups of a cluster without a recorder.
const BACKUP_INTERVAL: SignedDuration = SignedDuration::from_hours(24);

/// The note for a choice that depends on these rules.
pub(super) const WARNING: &str = "WARNING: this timeline was chosen by its times, because an earlier release did not \
    record which timeline succeeds which; check it with `quorate backup list`, or pass --timeline";

/// Returns whether `other` had ended when a restore or a rollback in the ancestry of `head` moved on from it.
pub(super) fn supersedes(timelines: &[Timeline], head: &Timeline, other: &Timeline) -> bool {
    let finished = other.last_active();
    ancestry(timelines, head)
        .into_iter()
        .filter(|step| step.declaration.is_none() && step.started() > finished)
        .any(|step| {
            match step.lineage() {
                Lineage { replaces: Some(former), .. } if former == other.id => true,
                // A restore that follows the cluster's own ancestry says nothing about other timelines.
                Lineage { parent: Some(parent), replaces } if replaces != Some(parent.timeline) => {
                    // A drill looks like the successor of a lost cluster, until that cluster has missed a write.
                    head.last_active().duration_since(finished) > longest_silence(other)
                }
                _ => false,
            }
        })
}

/// Returns how long a running cluster on this timeline could go without writing to the store.
fn longest_silence(timeline: &Timeline) -> SignedDuration {
    let times: Vec<Timestamp> = timeline.backups.iter().map(|backup| backup.location.time).collect();

    // The recorder of format 1 wrote nothing while the cluster was idle.
    let has_marks = timeline.header.is_some() || !timeline.log.marks.is_empty();
    if has_marks && timeline.log.last_time() >= times.last().copied() {
        return SILENT_LOG;
    }

    let intervals = times
        .iter()
        .zip(times.iter().skip(1))
        .map(|(time, next)| next.duration_since(*time));
    intervals.fold(BACKUP_INTERVAL, Ord::max).saturating_mul(2)
}

/// Returns the timeline of format 1 that had ended last when `timeline`, also of format 1, began.
pub(super) fn predecessor<'t>(timelines: &'t [Timeline], timeline: &Timeline) -> Option<&'t Timeline> {
    if !is_format_1(timeline) {
        return None;
    }

    timelines
        .iter()
        .filter(|other| is_format_1(other) && other.last_active() < timeline.started())
        .max_by_key(|other| other.started())
}

fn is_format_1(timeline: &Timeline) -> bool {
    timeline.usable().any(|(_, manifest)| manifest.format == 1)
}
