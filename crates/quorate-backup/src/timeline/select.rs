//! Chooses the timeline that a restore uses, or refuses.

use jiff::{SignedDuration, Timestamp};
use quorate_plan::{EtcdVersion, version::Minor};

use super::{Choice, Lineage, Point, Selection, Timeline, TimelineId};
use crate::layout::{ChoiceError, RecoveryTarget};

/// How long a cluster with a recorder must be silent to count as ended. A recorder writes every ten seconds.
const SILENT_LOG: SignedDuration = SignedDuration::from_secs(25);
/// The shortest interval that is assumed between the backups of a cluster without a recorder.
const BACKUP_INTERVAL: SignedDuration = SignedDuration::from_hours(24);

/// The reason why nothing is restored. The messages follow the URL of the backup store.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Refusal {
    /// The store has no suitable backup.
    #[error(transparent)]
    NoBackup(#[from] ChoiceError),
    /// The store is a directory that does not exist.
    #[error("no backups found, because the path does not exist")]
    NoDirectory,
    /// The named timeline is not in the store. Holds descriptions of those that are.
    #[error("timeline {0} not found; the cluster has these timelines: {1}")]
    NoTimeline(TimelineId, String),
    /// The chosen timeline has no usable backup. Holds descriptions of all timelines.
    #[error(
        "timeline {0} has no usable backup; choose another with --timeline or spec.bootstrap.from.timeline: {1}"
    )]
    Unusable(TimelineId, String),
    /// Every backup of the only timeline is damaged or missing. Holds a description of the newest damage.
    #[error("the cluster has no usable backup: {0}")]
    Damaged(String),
    /// Several timelines could be meant. Holds their descriptions.
    #[error(
        "several timelines could be meant; choose one with --timeline or spec.bootstrap.from.timeline: {0}"
    )]
    Ambiguous(String),
    /// The store cannot reproduce the requested state.
    #[error("{why}; to restore {nearest} instead, pass --nearest or set spec.bootstrap.from.nearest")]
    Unreachable {
        /// What the store lacks.
        why: String,
        /// The nearest earlier point that can be restored.
        nearest: Point,
    },
    /// The backup is of a later etcd version than the cluster's.
    #[error(
        "the backup was taken with etcd {backup}, and etcd {cluster} cannot read its data; set spec.version to \
         {backup}"
    )]
    Version {
        /// The version of the backup.
        backup: String,
        /// The version of the cluster.
        cluster: EtcdVersion,
    },
}

/// Chooses the backup and the log segments that reproduce the state at `at`, or the latest state.
///
/// # Errors
/// Returns an error unless exactly one state is meant and the store can reproduce it.
pub fn select<'t>(
    timelines: &'t [Timeline],
    at: Option<RecoveryTarget>,
    selection: &Selection,
) -> Result<Choice<'t>, Refusal> {
    let head = head(timelines, selection)?;
    let (timeline, reachable) = route(timelines, at, selection)?;
    let mut choice = timeline.reach(reachable).ok_or_else(|| match at {
        Some(at) => ChoiceError::Later(at).into(),
        None if timelines.len() > 1 => Refusal::Unusable(timeline.id, describe(timelines)),
        None => timeline.without_backup(),
    })?;
    if let Some(at) = at.filter(|at| Some(*at) != reachable) {
        choice.shortfall = Some(format!("timeline {} has no backup at or before revision {at}", head.id));
    }
    if let Some(cluster) = selection.version {
        check_version(&choice.manifest.etcd_version, cluster)?;
    }
    let others = unrelated(timelines, head);
    // A cluster that was recreated after a loss backs up its empty database, which nobody wants back.
    let is_blank = at.is_none() && choice.end.revision <= 1;
    if is_blank && selection.timeline.is_none() && !others.is_empty() {
        return Err(Refusal::Ambiguous(describe(timelines)));
    }
    if !others.is_empty() && selection.timeline.is_none() {
        choice
            .notes
            .push(format!("the store also has other timelines of this cluster: {}", others.join(", ")));
    }
    if let Some((_, newer)) = head.usable().next_back().filter(|(_, newest)| newest.time > choice.end.time) {
        choice.notes.push(format!("the store has a newer backup, of revision {}", newer.revision));
    }
    choice.accept(selection.nearest)?;
    Ok(choice)
}

/// Returns the timeline that holds the target, and the target. The target is lowered if it lies between the
/// branch point and the first backup of a timeline that was rolled back.
///
/// # Errors
/// Returns an error unless exactly one timeline is meant.
pub fn route<'t>(
    timelines: &'t [Timeline],
    at: Option<RecoveryTarget>,
    selection: &Selection,
) -> Result<(&'t Timeline, Option<RecoveryTarget>), Refusal> {
    let head = head(timelines, selection)?;
    let found = match at {
        None => return Ok((head, None)),
        Some(RecoveryTarget::Time(time)) => {
            ancestry(timelines, head).into_iter().find(|timeline| timeline.started() <= time).zip(at)
        }
        Some(RecoveryTarget::Revision(revision)) => holder(timelines, head, revision),
    };
    Ok(found.map_or((head, at), |(timeline, at)| (timeline, Some(at))))
}

/// Returns the timelines among which a restore has to choose.
pub fn candidates<'t>(timelines: &'t [Timeline], selection: &Selection) -> Vec<&'t Timeline> {
    if let Some(id) = selection.timeline {
        return get(timelines, id).into_iter().collect();
    }
    let own_timelines: Vec<_> =
        timelines.iter().filter(|timeline| Some(timeline.id.cluster_id) == selection.replaces).collect();
    if own_timelines.is_empty() { timelines.iter().collect() } else { own_timelines }
}

/// Returns the IDs of the timelines that `head` does not descend from.
pub fn unrelated(timelines: &[Timeline], head: &Timeline) -> Vec<String> {
    let line = ancestry(timelines, head);
    let others = timelines.iter().filter(|timeline| line.iter().all(|ancestor| ancestor.id != timeline.id));
    others.map(|timeline| timeline.id.to_string()).collect()
}

/// Returns the candidate that supersedes all the others.
fn head<'t>(timelines: &'t [Timeline], selection: &Selection) -> Result<&'t Timeline, Refusal> {
    let candidates = candidates(timelines, selection);
    let is_last = |head: &&&Timeline| {
        candidates.iter().all(|other| other.id == head.id || supersedes(timelines, head, other))
    };
    candidates.iter().find(is_last).copied().ok_or_else(|| match selection.timeline {
        Some(id) => Refusal::NoTimeline(id, describe(timelines)),
        None => Refusal::Ambiguous(describe(timelines)),
    })
}

/// Returns whether `other` had ended when a restore or a rollback in the ancestry of `head` moved on from it.
fn supersedes(timelines: &[Timeline], head: &Timeline, other: &Timeline) -> bool {
    let finished = other.last_active();
    ancestry(timelines, head).into_iter().filter(|step| step.started() > finished).any(|step| {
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
    let times: Vec<Timestamp> = timeline.backups.iter().map(|backup| backup.place.time).collect();
    // The recorder of format 1 wrote nothing while the cluster was idle.
    let has_marks = timeline.header.is_some() || !timeline.log.marks.is_empty();
    if has_marks && timeline.log.last_time() >= times.last().copied() {
        return SILENT_LOG;
    }
    let intervals = times.iter().zip(times.iter().skip(1)).map(|(one, next)| next.duration_since(*one));
    intervals.fold(BACKUP_INTERVAL, Ord::max).saturating_mul(2)
}

/// Returns `head` and the timelines before it: first those that its cluster was on, then those that its data
/// came from.
fn ancestry<'t>(timelines: &'t [Timeline], head: &'t Timeline) -> Vec<&'t Timeline> {
    let (mut line, mut pending) = (Vec::<&Timeline>::new(), vec![head]);
    while let Some(timeline) = pending.pop() {
        if line.iter().all(|seen| seen.id != timeline.id) {
            line.push(timeline);
            let Lineage { parent, replaces } = timeline.lineage();
            let before = parent.map(|parent| parent.timeline).into_iter().chain(replaces);
            pending.extend(before.filter_map(|id| get(timelines, id)));
        }
    }
    line
}

/// Returns the timeline in the ancestry of `head` that a revision belongs to.
fn holder<'t>(
    timelines: &'t [Timeline],
    head: &'t Timeline,
    mut revision: i64,
) -> Option<(&'t Timeline, RecoveryTarget)> {
    let mut timeline = head;
    // The bound protects against headers that name each other.
    for _ in timelines {
        if timeline.usable().any(|(_, manifest)| manifest.highest_revision <= revision) {
            return Some((timeline, RecoveryTarget::Revision(revision)));
        }
        let Lineage { parent, replaces } = timeline.lineage();
        let before = match parent {
            Some(parent) if revision <= parent.revision => parent.timeline,
            // After a rollback, the parent's later revisions have the same numbers but other contents.
            Some(parent) if parent.timeline.cluster_id == timeline.id.cluster_id => {
                revision = parent.revision;
                parent.timeline
            }
            // A restore skips revisions, so the numbers before it are unambiguous.
            _ => replaces.or(parent.map(|parent| parent.timeline))?,
        };
        timeline = get(timelines, before)?;
    }
    None
}

fn get(timelines: &[Timeline], id: TimelineId) -> Option<&Timeline> {
    timelines.iter().find(|timeline| timeline.id == id)
}

fn describe(timelines: &[Timeline]) -> String {
    let describe = |timeline: &Timeline| {
        let end = timeline.ranges().last().map(|range| range.until.to_string());
        let end = end.map_or_else(|| "no usable backup".to_owned(), |end| format!("up to {end}"));
        format!("{} ({}, {end})", timeline.id, timeline.origin())
    };
    timelines.iter().map(describe).collect::<Vec<_>>().join("; ")
}

/// etcd 3.5 opens the data of a later version without an error, and fails only at the next upgrade.
fn check_version(backup: &str, cluster: EtcdVersion) -> Result<(), Refusal> {
    match Minor::of(backup) {
        Some(minor) if minor <= cluster.minor() => Ok(()),
        _ => Err(Refusal::Version { backup: backup.to_owned(), cluster }),
    }
}
