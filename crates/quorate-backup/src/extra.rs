//! Deletes the extra backups that have expired. They only speed up restores, so no restorable point is given up.

use jiff::Timestamp;

use crate::{
    layout::{BackupLocation, RecoveryTarget},
    log::chain,
    store::{Store, StoreError},
    timeline::{Backup, StoredTimeline},
};

/// Deletes the extra backups before `verified` whose own period has ended, or that are from before `oldest`.
///
/// # Errors
/// Returns an error if a request to the backup store fails.
pub(crate) async fn expire(
    store: &Store,
    verified: &BackupLocation,
    oldest: Option<Timestamp>,
) -> Result<(), StoreError> {
    let Some(directory) = Store::timelines_around([verified].into_iter()).pop() else { return Ok(()) };
    let mut timeline = store.timeline(directory, usize::MAX).await?;
    let has_expired = |backup: &&Backup| {
        let is_over = |expires| expires <= verified.time || Some(backup.place.time) < oldest;
        backup.place.time < verified.time && timeline.details(backup).facts.expires.is_some_and(is_over)
    };
    let mut expired: Vec<_> =
        timeline.backups.iter().filter(has_expired).map(|backup| backup.place.clone()).collect();
    if expired.is_empty() {
        return Ok(());
    }
    store.inspect(&mut timeline, usize::MAX).await?;
    store.load_log(&mut timeline, None, None).await?;
    expired = redundant(&timeline, &expired);
    for location in expired {
        // Delete the manifest first, so that a partially deleted backup never looks complete.
        store.delete(&location.folder, &[location.manifest()]).await?;
        let keys = store.keys(&location.folder).await?;
        store
            .delete(&location.folder, &Vec::from_iter(location.contents().filter(|key| keys.contains(key))))
            .await?;
    }
    Ok(())
}

/// Returns those of `expired` that nobody keeps, and whose state the change log reaches from a backup that stays.
fn redundant(timeline: &StoredTimeline, expired: &[BackupLocation]) -> Vec<BackupLocation> {
    let (mut base, mut found) = (None, Vec::new());
    for backup in &timeline.backups {
        let details = timeline.details(backup);
        let reaches = |from, to| {
            chain(timeline.log.segments.clone(), from, Some(RecoveryTarget::Revision(to))).gap.is_none()
        };
        let is_covered = || match backup.usable() {
            Some(manifest) => base.is_some_and(|base| reaches(base, manifest.revision)),
            None => !details.archived,
        };
        if details.failed_audit {
            // The damage may be in the change log after this backup, and the backup is the only record of that.
            base = None;
        } else if expired.contains(&backup.place) && details.hold.is_none() && is_covered() {
            found.push(backup.place.clone());
        } else if let Some(manifest) = backup.usable().filter(|manifest| manifest.verified.is_some()) {
            base = Some(manifest.revision);
        }
    }
    found
}
