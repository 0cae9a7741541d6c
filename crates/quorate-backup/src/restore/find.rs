//! Loads from the backup store what the choice of a backup depends on, and makes that choice.

use std::collections::BTreeSet;

use jiff::Timestamp;
use quorate_plan::ClusterId;
use serde::{Deserialize, Serialize};

use super::first_revision;
use crate::{
    format::layout::{BackupLocation, ChoiceError, Manifest, Owner, RecoveryTarget, choose},
    log::Chain,
    store::{Store, StoreError},
    timeline::{Branch, Refusal, Selection, Timeline, TimelineId, ancestry, head, route, select},
};

/// Specifies the backup that a cluster is restored from.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Source {
    /// The cluster that is being restored, as `NAMESPACE/NAME`.
    #[serde(rename = "own")]
    pub own_cluster: String,
    /// The URL of the backup store, or the path of a snapshot or data directory.
    pub url: String,
    /// The cluster whose backup to restore, if the user named one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cluster: Option<String>,
    /// The recovery target. If absent, everything that was recorded is restored.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub at: Option<RecoveryTarget>,
    /// The highest known revision of the data that the restore replaces.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[serde(rename = "seen")]
    pub highest_revision: Option<i64>,
}

/// An error selecting a backup.
#[derive(Debug, thiserror::Error)]
pub enum FindError {
    /// The backup store cannot be read.
    #[error(transparent)]
    Store(#[from] StoreError),
    /// The backup store at this URL has no suitable backup.
    #[error("{0}: {1}")]
    Choice(String, #[source] ChoiceError),
}

/// A backup that can be restored.
#[derive(Debug, Clone)]
pub struct FoundBackup {
    /// The location of the backup.
    pub location: BackupLocation,
    /// The backup's manifest.
    pub manifest: Manifest,
    /// The highest revision that the store has of the cluster, which clients may have seen.
    pub newest: Option<i64>,
    /// The change log segments between the backup and the recovery target.
    pub chain: Chain,
    /// Warnings about data that the restore will not include, one sentence each.
    pub missing: Vec<String>,
    /// The timeline and the revision that the restore reproduces.
    pub branch: Branch,
    /// The keys of the snapshots and segments that were found to be unusable while they were fetched. Earlier notes of
    /// damage do not count, because the object may have been repaired.
    damaged: BTreeSet<String>,
    /// The request, for choosing again.
    request: (Source, Selection),
}

impl FoundBackup {
    /// Returns whether the cluster that is being restored took this backup. Only then may the restore write to its store.
    pub(crate) fn is_own(&self) -> bool {
        self.replaces() == Some(self.location.cluster_id)
    }

    /// Returns the ID of the cluster that is restored in place.
    pub(super) fn replaces(&self) -> Option<ClusterId> {
        self.request.1.replaces
    }

    /// Returns the usable backups of the restored history, newest first, down to this one's timeline.
    pub(super) async fn newest_backups(
        &self,
        store: &Store,
    ) -> Result<Vec<(BackupLocation, Manifest)>, StoreError> {
        let (source, selection) = &self.request;
        let loaded = separate(load(store, source, selection, &self.damaged, None).await)?;
        let timelines = loaded.unwrap_or_default();
        // The store has changed since this backup was chosen.
        let Ok(head) = head(&timelines, selection) else {
            return Ok(vec![(self.location.clone(), self.manifest.clone())]);
        };

        let mut backups = Vec::new();
        for timeline in ancestry(&timelines, head) {
            let usable = timeline.usable().rev();
            backups.extend(usable.map(|(backup, manifest)| (backup.location.clone(), manifest.clone())));
            if timeline.id == self.branch.timeline {
                break;
            }
        }
        Ok(backups)
    }

    /// Chooses again, without the snapshot or segment with this key. The request is judged as before, so the result is
    /// the same state by another way, or the nearest point if the request permits that.
    pub(crate) async fn without(
        &self,
        store: &Store,
        key: String,
    ) -> Result<Result<Self, Refusal>, StoreError> {
        let (source, selection) = &self.request;
        let mut damaged = self.damaged.clone();
        damaged.insert(key);

        separate(load_and_select(store, source, selection, damaged).await)
    }
}

/// Finds the backup and the log segments that a request means.
///
/// # Errors
/// Returns an error if the backup store cannot be read.
pub(crate) async fn find(
    store: &Store,
    source: &Source,
    selection: &Selection,
) -> Result<Result<FoundBackup, Refusal>, StoreError> {
    separate(load_and_select(store, source, selection, BTreeSet::new()).await)
}

/// A failure that is either the store's or a refusal, so that `?` applies to both.
#[derive(Debug, thiserror::Error)]
enum LookupError {
    #[error(transparent)]
    Store(#[from] StoreError),
    #[error(transparent)]
    Refused(#[from] Refusal),
}

fn separate<T>(result: Result<T, LookupError>) -> Result<Result<T, Refusal>, StoreError> {
    match result {
        Ok(found) => Ok(Ok(found)),
        Err(LookupError::Refused(refusal)) => Ok(Err(refusal)),
        Err(LookupError::Store(error)) => Err(error),
    }
}

/// Returns the newest timeline of the history that a request means, whatever its target is.
///
/// # Errors
/// Returns an error if the backup store cannot be read.
pub async fn meant_timeline(
    store: &Store,
    source: &Source,
    selection: &Selection,
) -> Result<Result<TimelineId, Refusal>, StoreError> {
    let named = BackupLocation::from_dir(store.prefix());
    let timelines = separate(load(store, source, selection, &BTreeSet::new(), named.as_ref()).await)?;
    Ok(timelines.and_then(|timelines| Ok(head(&timelines, selection)?.id)))
}

/// Loads the timelines to choose from, with the ends of their logs if there is a choice. With `named`, they have only that
/// backup.
async fn load(
    store: &Store,
    source: &Source,
    selection: &Selection,
    damaged: &BTreeSet<String>,
    named: Option<&BackupLocation>,
) -> Result<Vec<Timeline>, LookupError> {
    let directories = directories(store, source, selection).await?;
    let has_choice = directories.len() > 1;

    let mut timelines = Vec::new();
    for directory in directories {
        let mut timeline = store.timeline(directory, usize::MAX).await?;
        if let Some(named) = named {
            timeline.backups.retain(|backup| backup.location == *named);
        }
        timeline.exclude(damaged);

        // A URL that points into a timeline names it, even if it is a drill.
        if format!("{}/", store.prefix()).starts_with(&format!("{}/", timeline.directory)) {
            timeline.declaration = None;
        }

        if has_choice || timeline.backups.is_empty() {
            let base = timeline.base_point(None);
            store.load_log(&mut timeline, base, None).await?;
        }
        timelines.push(timeline);
    }

    timelines.sort_by_key(|timeline| timeline.started());
    if timelines.iter().any(|timeline| !timeline.is_empty()) {
        return Ok(timelines);
    }

    match timelines.first() {
        Some(trace) if selection.optional => Err(Refusal::Incomplete(trace.id).into()),
        _ => Err(Refusal::from(ChoiceError::Empty).into()),
    }
}

/// Loads the part of the change log that decides what a time means. That part extends to the end of the log, because
/// any later entry can show that a clock has jumped.
async fn load_moment(
    store: &Store,
    timeline: &mut Timeline,
    time: Timestamp,
    damaged: &mut BTreeSet<String>,
) -> Result<(), StoreError> {
    let mut base = timeline.backup_before(time);
    loop {
        // The log before a backup shows whether the clock of the machine that took it was slow.
        let start = base.and_then(|base| timeline.base_before(base));
        timeline.log = Default::default();
        timeline.outline = Default::default();
        store.load_log(timeline, start, None).await?;
        timeline.exclude(damaged);

        for name in timeline.segments_at(time) {
            match store.segment_outline(&name).await {
                Ok(stored) => timeline.outline.extend(stored.segment.revisions),
                Err(error) if error.is_unusable_object() => {
                    damaged.insert(name.key());
                }
                Err(error) => return Err(error),
            }
        }
        timeline.exclude(damaged);

        let reached = timeline.moment(time).map(|moment| moment.reached.revision);
        if start.is_none_or(|start| reached > Some(start.revision)) {
            return Ok(());
        }
        base = start;
    }
}

/// Loads the part of the change log that a restore to `target` depends on.
async fn load_log_for(
    store: &Store,
    timeline: &mut Timeline,
    target: Option<RecoveryTarget>,
    damaged: &mut BTreeSet<String>,
) -> Result<(), StoreError> {
    let until = match target {
        Some(RecoveryTarget::Time(time)) => {
            let names_backup = timeline.usable().any(|(backup, _)| backup.location.time == time);
            if !names_backup {
                load_moment(store, timeline, time, damaged).await?;
            }
            return Ok(());
        }
        // Another segment may have to replace a damaged one.
        Some(RecoveryTarget::Revision(_)) if !damaged.is_empty() => None,
        Some(RecoveryTarget::Revision(revision)) => Some(revision),
        None => None,
    };

    if let Some(base) = timeline.base_point(target) {
        store.load_log(timeline, Some(base), until).await?;
        timeline.exclude(damaged);
    }

    Ok(())
}

async fn load_and_select(
    store: &Store,
    source: &Source,
    selection: &Selection,
    mut damaged: BTreeSet<String>,
) -> Result<FoundBackup, LookupError> {
    // The location of a backup selects that backup, and without a target none of the log.
    let named = BackupLocation::from_dir(store.prefix());
    let at = source.at.or(named.as_ref().map(|location| RecoveryTarget::Time(location.time)));

    let mut timelines = load(store, source, selection, &damaged, named.as_ref()).await?;
    let (id, reachable) = route(&timelines, at, selection).map(|(timeline, at)| (timeline.id, at))?;
    for timeline in timelines.iter_mut().filter(|timeline| timeline.id == id) {
        load_log_for(store, timeline, reachable, &mut damaged).await?;
    }

    let mut choice = select(&timelines, at, selection)?;
    let revision = choice.end.revision;
    let needs_replay = revision > choice.manifest.revision;
    choice.segments.retain(|name| needs_replay && name.first <= revision);

    let mut missing = choice.notes;
    if at.is_none()
        && let Some(seen) = source.highest_revision
        && seen > revision
    {
        missing.push(format!("the cluster had reached revision {seen}, which is not in the store"));
    }

    Ok(FoundBackup {
        location: choice.backup.location.clone(),
        manifest: choice.manifest.clone(),
        newest: highest_seen(&timelines),
        chain: Chain { segments: choice.segments, gap: None },
        missing,
        branch: Branch { timeline: choice.timeline.id, revision },
        damaged,
        request: (source.clone(), *selection),
    })
}

/// Returns the highest revision that clients may have seen. A restored cluster without a backup has also served some.
fn highest_seen(timelines: &[Timeline]) -> Option<i64> {
    // The timelines are oldest first, so each restore is counted once.
    let mut seen = None;
    for timeline in timelines {
        let after_restore = seen.map(|seen| first_revision(seen, None));
        seen = seen.max(timeline.highest_revision().or(after_restore));
    }
    seen
}

/// Returns the timeline directories of the cluster that a source means.
async fn directories(
    store: &Store,
    source: &Source,
    selection: &Selection,
) -> Result<Vec<(TimelineId, String)>, LookupError> {
    let own_name = Owner::named(&source.own_cluster);
    let named = source.cluster.as_deref().map(Owner::named);
    let owner = named.as_ref().unwrap_or(&own_name);
    let mut direct = store.timelines_of(owner).await?;
    if direct.is_empty() {
        // Empty directories may be the beginning of a copy.
        direct = store.timeline_directories(owner).await?;
    }
    if !direct.is_empty() {
        return Ok(direct);
    }

    // The URL may point above or inside the layout, or the store may hold a single other cluster.
    let mut locations = store.discover().await?;
    let prefix = format!("{}/", store.prefix());
    let names_one_cluster = locations.iter().any(|location| {
        let cluster_dir = location.timeline_dir().rsplit_once('/').map_or("", |(parent, _)| parent);
        prefix.starts_with(&format!("{cluster_dir}/"))
    });
    let owner = if selection.optional && !names_one_cluster {
        // On the first day, another cluster in a shared store must not be taken for this one.
        named.unwrap_or(own_name)
    } else {
        choose(&locations, named, own_name).map_err(Refusal::from)?
    };

    locations.retain(|location| location.owner == owner);
    Ok(store.timelines_beside(&locations).await??)
}
