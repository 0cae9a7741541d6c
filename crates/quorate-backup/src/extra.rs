//! Deletes the extra backups that have expired. They only speed up restores, so no restorable point is given up.

use jiff::Timestamp;

use crate::{
    layout::{BackupLocation, RecoveryTarget},
    log::chain,
    store::{Store, StoreError},
    timeline::{Backup, Point, StoredTimeline},
};

/// Deletes the extra backups whose own period has ended by `now`, or that are from before `oldest`, and removes them
/// from the timeline. The newest verified backup stays.
///
/// # Errors
/// Returns an error if a request to the backup store fails.
pub(crate) async fn expire(
    store: &Store,
    timeline: &mut StoredTimeline,
    now: Timestamp,
    oldest: Timestamp,
) -> Result<(), StoreError> {
    let newest = timeline.backups.iter().rposition(Backup::is_verified).unwrap_or_default();
    let earlier = timeline.backups.iter().zip(timeline.taken_by()).take(newest);
    let expired = earlier.map(|(backup, taken)| {
        let is_over = |expires| expires <= now || taken < oldest;
        timeline
            .details(backup)
            .facts
            .expires
            .is_some_and(is_over)
            .then(|| backup.place.clone())
    });
    let expired: Vec<_> = expired.collect();
    let Some(first) = expired.iter().position(Option::is_some) else {
        return Ok(());
    };
    let last = expired.iter().rposition(Option::is_some).unwrap_or(first);
    let base = timeline
        .backups
        .iter()
        .take(first)
        .rposition(Backup::is_verified)
        .unwrap_or_default();
    store.inspect(timeline, base..=last).await?;
    let point = |position: usize| {
        let backup = timeline.backups.get(position)?;
        Some(Point { revision: timeline.revision_of(backup)?, time: backup.place.time })
    };
    let (from, until) = (point(base), point(last).map(|point| point.revision));
    store.load_log(timeline, from, until).await?;
    let redundant = redundant(timeline, &Vec::from_iter(expired.into_iter().flatten()));
    store.delete_backups(&redundant).await?;
    timeline.backups.retain(|backup| !redundant.contains(&backup.place));
    Ok(())
}

/// Returns those of `expired` that nobody keeps, and whose state the change log reaches from a backup that stays.
fn redundant(timeline: &StoredTimeline, expired: &[BackupLocation]) -> Vec<BackupLocation> {
    let (mut base, mut found) = (None, Vec::new());
    for backup in &timeline.backups {
        let details = timeline.details(backup);
        let reaches = |from, to| {
            chain(timeline.log.segments.clone(), from, Some(RecoveryTarget::Revision(to)))
                .gap
                .is_none()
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
        } else if let Some(manifest) = backup.usable().filter(|_| backup.is_verified()) {
            base = Some(manifest.revision);
        }
    }
    found
}
