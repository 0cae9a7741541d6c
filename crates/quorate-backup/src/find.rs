//! Loads from the backup store what the choice of a backup depends on, and makes that choice.

use futures::future::OptionFuture;
use jiff::Timestamp;
use serde::{Deserialize, Serialize};

use super::{
    layout::{BackupLocation, ChoiceError, Manifest, Owner, RecoveryTarget, choose},
    log::Chain,
    restore::first_revision,
    store::{Store, StoreError},
    timeline::{Branch, Refusal, Selection, StoredTimeline, TimelineId, head, route, select},
};

/// Specifies the backup that a cluster is restored from.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Source {
    /// The cluster that is being restored, as `NAMESPACE/NAME`.
    pub own: String,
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
    pub seen: Option<i64>,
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
    /// The places of the backups that were found to be damaged or archived while they were fetched.
    damaged: Vec<BackupLocation>,
    /// The request, for choosing again.
    request: (Source, Selection),
}

impl FoundBackup {
    /// Chooses again, without this backup. The request is judged as before, so an older backup is accepted only if
    /// the change log makes up the difference, or the request permits the nearest point.
    pub(crate) async fn without_backup(&self, store: &Store) -> Result<Result<Self, Refusal>, StoreError> {
        let (source, selection) = &self.request;
        let damaged = self.damaged.iter().chain([&self.location]).cloned().collect();
        find_except(store, source, selection, damaged).await
    }
}

/// Finds the backup and the log segments that a request means.
///
/// # Errors
/// Returns an error if the backup store cannot be read.
pub async fn find(
    store: &Store,
    source: &Source,
    selection: &Selection,
) -> Result<Result<FoundBackup, Refusal>, StoreError> {
    find_except(store, source, selection, Vec::new()).await
}

/// A failure that is either the store's or a refusal, so that `?` applies to both.
#[derive(Debug, thiserror::Error)]
enum LookupError {
    #[error(transparent)]
    Store(#[from] StoreError),
    #[error(transparent)]
    Refused(#[from] Refusal),
}

async fn find_except(
    store: &Store,
    source: &Source,
    selection: &Selection,
    damaged: Vec<BackupLocation>,
) -> Result<Result<FoundBackup, Refusal>, StoreError> {
    separate(load_and_select(store, source, selection, damaged).await)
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
    let timelines = separate(load(store, source, selection, &[]).await)?;
    Ok(timelines.and_then(|timelines| Ok(head(&timelines, selection)?.id)))
}

/// Loads the timelines to choose from, with the ends of their logs if there is a choice.
async fn load(
    store: &Store,
    source: &Source,
    selection: &Selection,
    damaged: &[BackupLocation],
) -> Result<Vec<StoredTimeline>, LookupError> {
    let named = BackupLocation::of_dir(store.prefix());
    let (directories, mut timelines) = (directories(store, source, selection).await?, Vec::new());
    let has_choice = directories.len() > 1;
    for directory in directories {
        let mut timeline = store.timeline(directory, usize::MAX).await?;
        timeline.backups.retain(|backup| named.as_ref().is_none_or(|named| *named == backup.place));
        for backup in timeline.backups.iter_mut().filter(|backup| damaged.contains(&backup.place)) {
            let snapshot = store.named(&backup.place.encoded_snapshot(&backup.encoding));
            backup.manifest = Err(format!("{snapshot} is damaged or archived"));
        }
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
    match timelines.first() {
        _ if timelines.iter().any(|timeline| !timeline.is_empty()) => Ok(timelines),
        Some(trace) if selection.optional => Err(Refusal::Incomplete(trace.id).into()),
        _ => Err(Refusal::from(ChoiceError::Empty).into()),
    }
}

/// Drops the backups that precede `time` only because the clock of the machine that took them was slow.
async fn drop_misdated(
    store: &Store,
    timeline: &mut StoredTimeline,
    time: Timestamp,
) -> Result<(), StoreError> {
    let at = Some(RecoveryTarget::Time(time));
    while let Some(before) =
        timeline.base_point(at).filter(|base| base.time < time).and_then(|base| timeline.base_before(base))
    {
        store.load_log(timeline, Some(before), at).await?;
        let next = timeline.log.segments.iter().filter(|name| name.time > time).min_by_key(|name| name.first);
        let revisions =
            match OptionFuture::from(next.map(|name| store.segment_outline(name))).await.transpose() {
                Err(error) if error.is_unusable_object() => None,
                outline => outline?.map(|outline| outline.segment.revisions),
            };
        if !timeline.drop_misdated(time, &revisions.unwrap_or_default()) {
            break;
        }
    }
    Ok(())
}

async fn load_and_select(
    store: &Store,
    source: &Source,
    selection: &Selection,
    damaged: Vec<BackupLocation>,
) -> Result<FoundBackup, LookupError> {
    // The location of a backup selects that backup, and without a target none of the log.
    let named = BackupLocation::of_dir(store.prefix());
    let at = source.at.or(named.map(|location| RecoveryTarget::Time(location.time)));
    let mut timelines = load(store, source, selection, &damaged).await?;
    let (id, reachable) = route(&timelines, at, selection).map(|(timeline, at)| (timeline.id, at))?;
    for timeline in timelines.iter_mut().filter(|timeline| timeline.id == id) {
        if let Some(RecoveryTarget::Time(time)) = reachable {
            drop_misdated(store, timeline, time).await?;
        }
        if let Some(base) = timeline.base_point(reachable) {
            store.load_log(timeline, Some(base), reachable).await?;
        }
    }
    let mut choice = select(&timelines, at, selection)?;
    if let Some(name) = choice.within.and(choice.segments.last()) {
        choice.narrow(&store.segment_outline(name).await?.segment.revisions, selection.nearest)?;
    }
    let (revision, mut missing) = (choice.end.revision, choice.notes);
    if let Some(seen) = source.seen.filter(|seen| at.is_none() && *seen > revision) {
        missing.push(format!("the cluster had reached revision {seen}, which is not in the store"));
    }
    choice.segments.retain(|name| name.first <= revision && revision > choice.manifest.revision);
    Ok(FoundBackup {
        location: choice.backup.place.clone(),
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
fn highest_seen(timelines: &[StoredTimeline]) -> Option<i64> {
    // The timelines are oldest first, so each restore is counted once.
    timelines.iter().fold(None, |seen: Option<i64>, timeline| {
        seen.max(timeline.highest_revision().or(seen.map(|seen| first_revision(seen, None))))
    })
}

/// Returns the timeline directories of the cluster that a source means.
async fn directories(
    store: &Store,
    source: &Source,
    selection: &Selection,
) -> Result<Vec<(TimelineId, String)>, LookupError> {
    let own_name = Owner::named(&source.own);
    let named = source.cluster.as_deref().map(Owner::named);
    let direct = store.timelines_of(named.as_ref().unwrap_or(&own_name)).await?;
    if !direct.is_empty() {
        return Ok(direct);
    }
    // The URL may point above or inside the layout, or the store may hold a single other cluster.
    let mut locations = store.discover().await?;
    let owner = match selection.optional {
        // On the first day, another cluster in a shared store must not be taken for this one.
        true => named.unwrap_or(own_name),
        false => choose(&locations, named, own_name).map_err(Refusal::from)?,
    };
    locations.retain(|location| location.owner == owner);
    Ok(store.timelines_beside(&locations).await?)
}
