//! Deletes the backups that the schedule did not ask for, once they have served their purpose.
//!
//! An extra backup only speeds up restores, so it is deleted only if no restorable point is given up. An interim backup
//! holds a change of users or CAs until the next backup has it too, and stays longer only if the change log needs it.

use jiff::Timestamp;

use super::is_intact;
use crate::{
    format::layout::{BackupLocation, RecoveryTarget},
    log::chain,
    store::{Store, StoreError},
    timeline::{Backup, Point, Timeline},
};

/// Deletes the interim backups, and the extra backups whose own period has ended by `now` or that are from before `oldest`,
/// and removes them from the timeline. The newest intact backup stays.
///
/// # Errors
/// Returns an error if a request to the backup store fails.
pub(crate) async fn expire(
    store: &Store,
    timeline: &mut Timeline,
    now: Timestamp,
    oldest: Timestamp,
) -> Result<(), StoreError> {
    let positions = expired(timeline, now, oldest);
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
    let until = backup_point(timeline, last).map(|point| point.revision + 1);
    store.load_log(timeline, from, until).await?;

    let redundant = redundant(timeline, &positions);
    store.delete_backups(&redundant).await?;
    timeline.backups.retain(|backup| !redundant.contains(&backup.location));
    Ok(())
}

/// Returns the positions of the backups whose time is over.
fn expired(timeline: &Timeline, now: Timestamp, oldest: Timestamp) -> Vec<usize> {
    let backups = &timeline.backups;
    let newest = backups.iter().rposition(is_intact).unwrap_or_default();
    // A restore takes a lost CA from this backup. An earlier one may have a CA that was revoked.
    let last_with_cas = backups.iter().rposition(|backup| backup.is_verified() && !backup.lacks_ca());

    let mut positions = Vec::new();
    for (position, (backup, taken)) in backups.iter().zip(timeline.taken_by()).take(newest).enumerate() {
        let has_expired = backup.expires().is_some_and(|expires| expires <= now || taken < oldest);
        if (has_expired || backup.is_interim()) && Some(position) != last_with_cas {
            positions.push(position);
        }
    }
    positions
}

fn backup_point(timeline: &Timeline, position: usize) -> Option<Point> {
    let backup = timeline.backups.get(position)?;
    Some(Point { revision: backup.revision()?, time: backup.location.time })
}

/// Returns the backups at the `expired` positions that nobody keeps, and that no restore needs.
fn redundant(timeline: &Timeline, expired: &[usize]) -> Vec<BackupLocation> {
    let mut base = None;
    let mut redundant = Vec::new();
    for (position, backup) in timeline.backups.iter().enumerate() {
        let is_unwanted = expired.contains(&position) && backup.hold.is_none();

        if backup.failed_audit {
            // The damage may be in the change log after this backup, and the backup is the only record of that.
            base = None;
        } else if is_unwanted && (is_covered(timeline, backup, base) || is_superseded(timeline, backup)) {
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

/// Returns whether a backup is an interim one from which no change log continues.
fn is_superseded(timeline: &Timeline, backup: &Backup) -> bool {
    let Some(manifest) = backup.usable() else {
        return false;
    };

    let next = manifest.revision + 1;
    let is_log_base = timeline
        .log
        .segments
        .iter()
        .any(|name| (name.first..=name.last).contains(&next));
    manifest.is_interim && !is_log_base
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::{
        log::SegmentName,
        timeline::{
            Hold,
            fixtures::{at, timeline},
        },
    };

    /// Returns the revisions of the backups that are deleted. There is one backup for every ten revisions, and each letter of
    /// `kinds` describes one: regular, interim, interim and kept by the user, or interim and without a lost CA.
    fn deleted(kinds: &str, segments: &[(i64, i64)]) -> Vec<i64> {
        let revisions =
            Vec::from_iter((10..).step_by(10).take(kinds.len()).map(|revision| (revision, revision)));
        let mut timeline = timeline(&revisions);
        for (backup, kind) in timeline.backups.iter_mut().zip(kinds.chars()) {
            let manifest = backup.manifest.as_mut().unwrap();
            manifest.is_interim = kind != 'r';
            if kind == 'l' {
                let access = json!({"authorities": {"peer": {}, "client": {"is_lost": true}}});
                manifest.access = serde_json::from_value(access).unwrap();
            }
            backup.hold = (kind == 'k').then(Hold::default);
        }
        for &(first, last) in segments {
            timeline.log.segments.push(SegmentName {
                timeline_dir: timeline.directory.clone(),
                first,
                last,
                time: at(last),
            });
        }

        let deleted = redundant(&timeline, &expired(&timeline, at(0), Timestamp::MIN));
        let backups = timeline.backups.iter().filter(|backup| deleted.contains(&backup.location));
        backups.filter_map(Backup::revision).collect()
    }

    #[test]
    fn the_next_backup_supersedes_an_interim_one_unless_a_restore_needs_it() {
        for (case, kinds, segments, expected) in [
            ("no change log", "riii", &[][..], &[20, 30][..]),
            ("a regular backup follows", "rir", &[], &[20]),
            ("only regular backups", "rrr", &[], &[]),
            ("a complete change log", "riii", &[(11, 40)], &[20, 30]),
            ("the change log starts at an interim backup", "riii", &[(21, 40)], &[30]),
            ("the change log resumes after a gap", "riii", &[(11, 15), (31, 40)], &[20]),
            ("the user keeps one", "rkii", &[], &[30]),
            ("a CA is lost", "riill", &[], &[20, 40]),
            ("the lost CA is back", "riili", &[], &[20, 30, 40]),
        ] {
            assert_eq!(deleted(kinds, segments), expected, "{case}");
        }
    }
}
