//! Deletes the extra backups that have expired. They only speed up restores, so no restorable point is given up.

use jiff::Timestamp;

use crate::{
    format::layout::{BackupLocation, RecoveryTarget},
    log::chain,
    store::{Store, StoreError},
    timeline::{Backup, Point, Timeline},
};

/// Deletes the extra backups whose own period has ended by `now`, or that are from before `oldest`, and removes them
/// from the timeline. The newest verified backup stays.
///
/// # Errors
/// Returns an error if a request to the backup store fails.
pub(crate) async fn expire(
    store: &Store,
    timeline: &mut Timeline,
    now: Timestamp,
    oldest: Timestamp,
) -> Result<(), StoreError> {
    let newest = timeline.backups.iter().rposition(Backup::is_verified).unwrap_or_default();
    let mut positions = Vec::new();
    let mut expired = Vec::new();
    for (position, (backup, taken)) in
        timeline.backups.iter().zip(timeline.taken_by()).take(newest).enumerate()
    {
        if let Some(expires) = backup.expires()
            && (expires <= now || taken < oldest)
        {
            positions.push(position);
            expired.push(backup.location.clone());
        }
    }
    let (Some(&first), Some(&last)) = (positions.first(), positions.last()) else {
        return Ok(());
    };

    let base = timeline
        .backups
        .iter()
        .take(first)
        .rposition(Backup::is_verified)
        .unwrap_or_default();
    store.inspect(timeline, base..=last).await?;

    let from = backup_point(timeline, base);
    let until = backup_point(timeline, last).map(|point| point.revision);
    store.load_log(timeline, from, until).await?;

    let redundant = redundant(timeline, &expired);
    store.delete_backups(&redundant).await?;
    timeline.backups.retain(|backup| !redundant.contains(&backup.location));
    Ok(())
}

fn backup_point(timeline: &Timeline, position: usize) -> Option<Point> {
    let backup = timeline.backups.get(position)?;
    Some(Point { revision: backup.revision()?, time: backup.location.time })
}

/// Returns those of `expired` that nobody keeps, and whose state the change log reaches from a backup that stays.
fn redundant(timeline: &Timeline, expired: &[BackupLocation]) -> Vec<BackupLocation> {
    let mut base = None;
    let mut redundant = Vec::new();
    for backup in &timeline.backups {
        let is_unwanted = expired.contains(&backup.location) && backup.hold.is_none();

        if backup.failed_audit {
            // The damage may be in the change log after this backup, and the backup is the only record of that.
            base = None;
        } else if is_unwanted && is_covered(timeline, backup, base) {
            redundant.push(backup.location.clone());
        } else if backup.is_verified()
            && let Some(manifest) = backup.usable()
        {
            base = Some(manifest.revision);
        }
    }

    redundant
}

/// Returns whether a backup offers no state beyond those that the change log reaches from the revision `base`.
fn is_covered(timeline: &Timeline, backup: &Backup, base: Option<i64>) -> bool {
    let Some(manifest) = backup.usable() else {
        return !backup.archived;
    };
    let Some(base) = base else {
        return false;
    };

    let target = RecoveryTarget::Revision(manifest.revision);
    chain(timeline.log.segments.clone(), base, Some(target)).gap.is_none()
}
