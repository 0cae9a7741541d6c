//! Chooses the timeline that a restore uses, or refuses.

use jiff::Timestamp;
use quorate_plan::{EtcdVersion, version::Minor};

use super::{
    Choice, Lineage, Point, Selection, Timeline, TimelineId,
    succession::{ancestry, descends_from, get, has_competitor, is_current, is_superseded, unrelated},
    undeclared,
};
use crate::format::layout::{ChoiceError, RecoveryTarget};

/// The reason why nothing is restored. The messages follow the URL of the backup store.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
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
    /// Every backup before the target is damaged or archived. Holds a description of the newest one.
    #[error("no usable backup found at or before {0}: {1}")]
    NoBase(RecoveryTarget, String),
    /// An optional restore found a timeline without data, such as an incomplete copy of a store has.
    #[error(
        "timeline {0} has no backup, so the store may be an incomplete copy; to start empty, delete the directory of \
         that timeline"
    )]
    Incomplete(TimelineId),
    /// An optional restore found no backup, but the snapshot with this URL.
    #[error(
        "it has no backup of the cluster, but the snapshot {0}; specify that URL, or another store to start empty"
    )]
    Snapshot(String),
    /// Several timelines could be meant. Holds their descriptions.
    #[error(
        "several timelines could be meant; choose one with --timeline or spec.bootstrap.from.timeline: {0}"
    )]
    Ambiguous(String),
    /// The store has a timeline more than once. Holds the URLs of the cluster's directories that have it.
    #[error("timeline {} is stored more than once, in {}; specify one of these as the backup store", .0, .1.join(" and in "))]
    Copies(TimelineId, Vec<String>),
    /// The store cannot reproduce the requested state.
    #[error("{reason}; to restore {nearest} instead, pass --nearest or set spec.bootstrap.from.nearest")]
    Unreachable {
        /// What the store lacks.
        reason: String,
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
pub(crate) fn select<'t>(
    timelines: &'t [Timeline],
    at: Option<RecoveryTarget>,
    selection: &Selection,
) -> Result<Choice<'t>, Refusal> {
    let head = head(timelines, selection)?;
    let (timeline, reachable) = route(timelines, at, selection)?;
    let Some(mut choice) = timeline.reach(reachable) else {
        return Err(without_base(timelines, timeline, at));
    };

    if at != reachable {
        match at {
            Some(at) => {
                choice.shortfall =
                    Some(format!("timeline {} has no backup at or before {}", head.id, at.describe()));
            }
            None => choice.notes.push(format!(
                "timeline {} was restored from this point, and has no backup of its own",
                head.id
            )),
        }
    }

    if let Some(cluster) = selection.version {
        check_version(&choice.manifest.etcd_version, cluster)?;
    }

    let others = unrelated(timelines, head);
    if !others.is_empty() && selection.timeline.is_none() {
        // A cluster that an earlier release recreated after a loss backs up its empty database.
        let may_be_recreated = head.declaration.is_none() && choice.end.revision <= 1;
        if may_be_recreated && at.is_none() {
            return Err(Refusal::Ambiguous(describe(timelines)));
        }
        choice
            .notes
            .push(format!("the store also has other timelines of this cluster: {}", others.join(", ")));
    }

    let is_chosen_by_times =
        candidates(timelines, selection).len() > 1 || !descends_from(timelines, head, timeline.id);
    if is_chosen_by_times {
        choice.notes.push(undeclared::WARNING.to_owned());
    }

    if at.is_some()
        && let Some((_, newer)) = head.usable().next_back()
        && newer.time > choice.end.time
    {
        choice
            .notes
            .push(format!("the store has a newer backup, of revision {}", newer.revision));
    }

    choice.accept(selection.nearest)?;
    Ok(choice)
}

/// Returns the refusal for a timeline that has no usable backup before the target.
fn without_base(timelines: &[Timeline], timeline: &Timeline, at: Option<RecoveryTarget>) -> Refusal {
    match at {
        Some(at) => ancestry(timelines, timeline)
            .into_iter()
            .find_map(|earlier| earlier.unusable_base(at))
            .unwrap_or(ChoiceError::Later(at).into()),
        None if timelines.len() > 1 => Refusal::Unusable(timeline.id, describe(timelines)),
        None => timeline.without_backup(),
    }
}

/// Returns the timeline that holds the target, and the target. A target between the branch point and the first backup
/// of a timeline is lowered to that branch point.
///
/// # Errors
/// Returns an error unless exactly one timeline is meant.
pub fn route<'t>(
    timelines: &'t [Timeline],
    at: Option<RecoveryTarget>,
    selection: &Selection,
) -> Result<(&'t Timeline, Option<RecoveryTarget>), Refusal> {
    let head = head(timelines, selection)?;
    let location = match at {
        None if head.is_empty() && head.log.marks.is_empty() => branch_point(timelines, head),
        None => None,
        Some(RecoveryTarget::Time(time)) => at_time(timelines, head, time, selection)?,
        Some(RecoveryTarget::Revision(revision)) => at_revision(timelines, head, revision)?,
    };
    if let Some((timeline, target)) = location {
        return Ok((timeline, Some(target)));
    }

    if selection.timeline.is_none()
        && let Some(target) = at
        && let Some(timeline) = in_format_1(timelines, head, target)
    {
        return Ok((timeline, at));
    }

    Ok((head, at))
}

/// Returns the last timeline of format 1 that precedes the ancestry of `head` and has a backup for the target.
fn in_format_1<'t>(
    timelines: &'t [Timeline],
    head: &'t Timeline,
    target: RecoveryTarget,
) -> Option<&'t Timeline> {
    let oldest = ancestry(timelines, head).pop();
    std::iter::successors(oldest, |later| undeclared::predecessor(timelines, later))
        .skip(1)
        .find(|timeline| timeline.base_point(Some(target)).is_some())
}

/// Returns the timelines that the request and the declarations leave to choose from.
fn candidates<'t>(timelines: &'t [Timeline], selection: &Selection) -> Vec<&'t Timeline> {
    if let Some(id) = selection.timeline {
        return get(timelines, id).into_iter().collect();
    }

    let mut own: Vec<_> = timelines
        .iter()
        .filter(|timeline| Some(timeline.id.cluster_id) == selection.replaces)
        .collect();
    let Some(&last) = own.iter().max_by_key(|timeline| timeline.id) else {
        return timelines.iter().filter(|timeline| is_current(timelines, timeline)).collect();
    };

    own.retain(|timeline| !is_superseded(timelines, timeline));
    if own.is_empty() {
        // The cluster still exists, whatever another cluster has declared.
        return vec![last];
    }

    own
}

/// Returns the newest timeline of the history that a request means.
///
/// # Errors
/// Returns an error unless exactly one history is meant.
pub(crate) fn head<'t>(timelines: &'t [Timeline], selection: &Selection) -> Result<&'t Timeline, Refusal> {
    if let Some(id) = selection.timeline {
        return get(timelines, id).ok_or_else(|| Refusal::NoTimeline(id, describe(timelines)));
    }

    let candidates = candidates(timelines, selection);
    let Some(&head) = candidates.iter().find(|head| supersedes_all(timelines, head, &candidates)) else {
        return Err(Refusal::Ambiguous(describe(timelines)));
    };

    let is_in_place = selection.replaces == Some(head.id.cluster_id);
    if is_in_place && has_competitor(timelines, head) {
        return Err(Refusal::Ambiguous(describe(timelines)));
    }

    Ok(head)
}

fn supersedes_all(timelines: &[Timeline], head: &Timeline, candidates: &[&Timeline]) -> bool {
    candidates
        .iter()
        .all(|other| other.id == head.id || undeclared::supersedes(timelines, head, other))
}

/// A timeline, and a target within it.
type Location<'t> = (&'t Timeline, RecoveryTarget);

/// Returns the state that a timeline began with, if a restore took it from this store.
fn branch_point<'t>(timelines: &'t [Timeline], timeline: &Timeline) -> Option<Location<'t>> {
    let parent = timeline.lineage().parent?;
    let is_rollback = parent.timeline.cluster_id == timeline.id.cluster_id;
    if is_rollback {
        return None;
    }

    Some((get(timelines, parent.timeline)?, RecoveryTarget::Revision(parent.revision)))
}

/// Returns the timeline in the ancestry of `head` that the cluster was on at a time.
fn at_time<'t>(
    timelines: &'t [Timeline],
    head: &'t Timeline,
    time: Timestamp,
    selection: &Selection,
) -> Result<Option<Location<'t>>, Refusal> {
    let Some(timeline) = ancestry(timelines, head)
        .into_iter()
        .find(|timeline| timeline.started() <= time)
    else {
        return Ok(None);
    };

    // Two timelines claim the same time if their clocks differ.
    let former = timeline.lineage().replaces.and_then(|id| get(timelines, id));
    let overlaps_former = former.is_some_and(|former| former.last_active() > time);
    if overlaps_former && selection.timeline != Some(timeline.id) {
        return Err(Refusal::Ambiguous(describe(timelines)));
    }

    let precedes_backups = timeline.backups.iter().all(|backup| backup.location.time > time);
    if precedes_backups && let Some(location) = branch_point(timelines, timeline) {
        return Ok(Some(location));
    }

    Ok(Some((timeline, RecoveryTarget::Time(time))))
}

/// Returns the timeline in the ancestry of `head` that a revision belongs to.
fn at_revision<'t>(
    timelines: &'t [Timeline],
    head: &'t Timeline,
    mut revision: i64,
) -> Result<Option<Location<'t>>, Refusal> {
    let mut timeline = head;
    // The bound protects against headers that name each other.
    for _ in timelines {
        if timeline.usable().any(|(_, manifest)| manifest.highest_revision <= revision) {
            return Ok(Some((timeline, RecoveryTarget::Revision(revision))));
        }

        let Lineage { parent, replaces } = timeline.lineage();
        let former = replaces.and_then(|id| get(timelines, id));
        let source = parent.and_then(|parent| get(timelines, parent.timeline));
        let before = match (parent, former, source) {
            (Some(parent), ..) if revision <= parent.revision => source,
            // After a rollback, the parent's later revisions have the same numbers but other contents.
            (Some(parent), ..) if parent.timeline.cluster_id == timeline.id.cluster_id => {
                revision = parent.revision;
                source
            }
            // The restore replaced one history with another, and each counts its own revisions.
            (_, Some(former), Some(source))
                if !descends_from(timelines, former, source.id)
                    && source.highest_revision() >= Some(revision) =>
            {
                if former.highest_revision() >= Some(revision) {
                    return Err(Refusal::Ambiguous(describe(timelines)));
                }
                Some(source)
            }
            // A restore skips revisions, so the numbers before it are unambiguous.
            _ => former.or(source),
        };

        let Some(before) = before else {
            break;
        };
        timeline = before;
    }

    Ok(None)
}

fn describe(timelines: &[Timeline]) -> String {
    timelines.iter().map(Timeline::summary).collect::<Vec<_>>().join("; ")
}

/// etcd 3.5 opens the data of a later version without an error, and fails only at the next upgrade.
///
/// # Errors
/// Returns an error if a cluster with this version cannot be restored from a backup of the version `backup`.
pub fn check_version(backup: &str, cluster: EtcdVersion) -> Result<(), Refusal> {
    match Minor::from_version(backup) {
        Some(minor) if minor <= cluster.minor() => Ok(()),
        _ => Err(Refusal::Version { backup: backup.to_owned(), cluster }),
    }
}
