//! Deletes expired backups and change log segments after a newer backup has been verified.
//!
//! Only the directory of the verified backup's timeline is affected, and within it only the keys that are
//! named like a backup or a segment.

use std::{collections::BTreeSet, fmt};

use jiff::{SignedDuration, Timestamp};

use super::{
    layout::BackupLocation,
    log::{Mark, SegmentName},
    schedule,
    store::{Store, StoreError},
    timeline::{Backup, Hold, StoredTimeline, is_superseded},
};

/// The age after which a snapshot without a manifest counts as an abandoned upload.
const UPLOAD_TIMEOUT: SignedDuration = SignedDuration::from_hours(24);

/// Why a backup is still in the store.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Retained {
    /// A user has exempted it from retention.
    Kept(Hold),
    /// Retention runs only on the timeline of a new backup.
    EarlierTimeline,
    /// No newer backup is verified.
    Newest,
    /// It is an extra backup, which expires at this time unless the change log needs it.
    Extra(Timestamp),
    /// No backup of the timeline has recorded a retention period.
    NoPeriod,
    /// It was within this period when retention last ran.
    Within(String),
    /// The change log needs it to reach the start of the retention period.
    LogBase,
    /// The next run of retention deletes it.
    Expired,
}

impl fmt::Display for Retained {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Kept(Hold { reason: Some(reason) }) => write!(f, "kept: {reason:?}"),
            Self::Kept(_) => f.write_str("kept"),
            Self::EarlierTimeline => f.write_str("earlier timeline"),
            Self::Newest => f.write_str("newest"),
            Self::Extra(expires) => write!(f, "extra, until {expires:.0}"),
            Self::NoPeriod => f.write_str("no period"),
            Self::Within(period) => write!(f, "within {period}"),
            Self::LogBase => f.write_str("base of the log"),
            Self::Expired => f.write_str("expired"),
        }
    }
}

/// Returns why retention has not deleted a backup of `timeline`, which is one of a cluster's `timelines`.
pub fn retained(timelines: &[StoredTimeline], timeline: &StoredTimeline, backup: &Backup) -> Retained {
    let verified =
        || timeline.usable().filter(|(_, manifest)| manifest.verified.is_some()).map(|(one, _)| one);
    let intact = verified().filter(|other| !timeline.details(other).failed_audit);
    let next = intact.map(|other| other.place.time).find(|time| *time > backup.place.time);
    let last_run = verified().rev().find_map(|other| {
        let period = timeline.details(other).facts.retention?;
        Some((schedule::oldest(&period, other.place.time)?, period))
    });
    match (timeline.details(backup).hold, next, last_run) {
        (Some(hold), ..) => Retained::Kept(hold),
        _ if is_superseded(timelines, timeline) => Retained::EarlierTimeline,
        (_, None, _) => Retained::Newest,
        _ if let Some(expires) = timeline.details(backup).facts.expires => Retained::Extra(expires),
        (_, _, None) => Retained::NoPeriod,
        (_, _, Some((oldest, period))) if backup.place.time >= oldest => Retained::Within(period),
        (_, Some(next), Some((oldest, _))) if next >= oldest && !timeline.log.segments.is_empty() => {
            Retained::LogBase
        }
        _ => Retained::Expired,
    }
}

/// Deletes the backups from before `oldest`, the segments that only they needed, and abandoned uploads.
/// A backup with a [`Hold`] stays. Returns the number of deleted backups.
///
/// # Errors
/// Returns an error if a request to the backup store fails.
pub(super) async fn apply(
    store: &Store,
    verified: &BackupLocation,
    oldest: Option<Timestamp>,
) -> Result<usize, StoreError> {
    let timeline_dir = verified.timeline_dir();
    let keys = store.keys(timeline_dir).await?;
    let Contents { mut expired, unfinished, mut log } = Contents::of(&keys, verified, oldest);
    // With a change log, keep the last verified backup before `oldest`. It is the base for a recovery target
    // just after `oldest`, unless it is known to be damaged.
    let mut begin = 0;
    while !log.is_empty()
        && let Some(location) = expired.pop()
    {
        match store.manifest(&location).await {
            Ok(manifest) if manifest.verified.is_some() && !keys.contains(&location.failed_audit()) => {
                begin = manifest.revision;
                break;
            }
            // Its revision is unknown, so the log is kept from well before its time.
            Err(error) if error.is_archived() => {
                let earlier = log.iter().filter(|segment| segment.time < abandoned_before(&location));
                begin = earlier.map(|segment| segment.last).max().unwrap_or_default();
                break;
            }
            Ok(_) | Err(StoreError::Damaged { .. }) => {}
            Err(error) => return Err(error),
        }
    }
    log.retain(|segment| segment.last <= begin);
    expired.retain(|location| !keys.contains(&location.hold()));
    // Delete the manifests first, so that a partially deleted backup never looks complete.
    store.delete(timeline_dir, &expired.iter().map(BackupLocation::manifest).collect::<Vec<_>>()).await?;
    let data = expired.iter().chain(&unfinished).flat_map(BackupLocation::contents);
    let is_old = |mark: &Mark| oldest.is_some_and(|oldest| mark.time < oldest.min(verified.time));
    let marks = keys.iter().filter_map(|key| Mark::of(key)).filter(is_old).map(|mark| mark.key(timeline_dir));
    let data = data.chain(log.iter().map(SegmentName::key)).chain(marks);
    store.delete(timeline_dir, &data.filter(|key| keys.contains(key)).collect::<Vec<_>>()).await?;
    store.delete_parts(timeline_dir, abandoned_before(verified)).await?;
    Ok(expired.len())
}

fn abandoned_before(verified: &BackupLocation) -> Timestamp {
    verified.time.checked_sub(UPLOAD_TIMEOUT).unwrap_or(Timestamp::MIN)
}

/// The candidates for deletion in the directory of a verified backup's timeline.
struct Contents {
    /// The backups that are older than both the retention period and the verified backup, oldest first.
    expired: Vec<BackupLocation>,
    /// The abandoned uploads, which will never get a manifest.
    unfinished: Vec<BackupLocation>,
    /// All segments.
    log: Vec<SegmentName>,
}

impl Contents {
    fn of(keys: &BTreeSet<String>, verified: &BackupLocation, oldest: Option<Timestamp>) -> Self {
        let timeline_dir = verified.timeline_dir();
        let dirs: BTreeSet<_> = keys.iter().filter_map(|key| Some(key.rsplit_once('/')?.0)).collect();
        let locations = dirs
            .into_iter()
            .filter_map(BackupLocation::of_dir)
            .filter(|item| item.timeline_dir() == timeline_dir);
        let (mut expired, mut unfinished): (Vec<_>, Vec<_>) =
            locations.partition(|backup| keys.contains(&backup.manifest()));
        expired.retain(|item| oldest.is_some_and(|oldest| item.time < oldest.min(verified.time)));
        unfinished.retain(|item| item.time < abandoned_before(verified));
        let log = keys
            .iter()
            .filter_map(|key| SegmentName::of(key))
            .filter(|item| item.life == timeline_dir)
            .collect();
        Self { expired, unfinished, log }
    }
}

#[cfg(test)]
mod tests {
    use quorate_plan::ClusterId;

    use super::*;
    use crate::layout::Owner;

    #[test]
    fn only_old_backups_of_the_same_cluster_expire() {
        let day = |day: u8| format!("2026-12-{day:02}T06:00:00Z").parse().unwrap();
        let location = |prefix, owner, id, time| {
            BackupLocation::new(prefix, Owner::named(owner), ClusterId(id), day(time))
        };
        let own_backup = |time| location("a", "prod/demo", 1, time);
        let others = [
            location("a", "prod/demo2", 1, 1),
            location("a", "test/demo", 1, 1),
            location("a", "prod/demo", 7, 1),
            location("a/prod/demo/1/copy", "prod/demo", 1, 1),
        ];
        let mut keys: BTreeSet<_> =
            [1, 15, 20, 21].map(own_backup).iter().chain(&others).map(BackupLocation::manifest).collect();
        keys.extend([
            own_backup(2).snapshot(),
            own_backup(19).snapshot(),
            "a/prod/demo/1/notes/manifest.json".into(),
        ]);
        let contents = |oldest: Option<u8>| Contents::of(&keys, &own_backup(20), oldest.map(day));
        assert_eq!(contents(Some(10)).expired, [own_backup(1)]);
        assert_eq!(
            contents(Some(30)).expired,
            [own_backup(1), own_backup(15)],
            "the verified backup and newer backups are kept"
        );
        assert_eq!((contents(None).expired, contents(None).unfinished), (vec![], vec![own_backup(2)]));
    }
}
