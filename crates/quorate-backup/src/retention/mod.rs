//! Deletes expired backups and change log segments.
//!
//! Only the directory of one timeline is affected, and within it only the keys that are named like a backup or a
//! segment. The newest verified backup is never deleted.
//!
//! A backup's age is measured at the time of the previous backup, so that one backup with a wrong clock deletes nothing
//! early.

pub(crate) mod extra;

use std::fmt;

use jiff::{SignedDuration, Timestamp};

use crate::{
    format::layout::{BackupLocation, DAMAGED, Owner},
    log::{Mark, SegmentName},
    schedule::{self, is_future},
    store::{Store, StoreError},
    timeline::{Backup, Hold, Timeline, is_superseded},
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
    /// It is an interim backup, which the next backup supersedes.
    NewestInterim,
    /// It is an extra backup, which expires at this time unless the change log needs it.
    Extra(Timestamp),
    /// It is an interim backup that a restore still needs, or that the next run of retention deletes.
    Interim,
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
            Self::NewestInterim => f.write_str("newest, interim"),
            Self::Extra(expires) => write!(f, "extra, until {expires:.0}"),
            Self::Interim => f.write_str("interim"),
            Self::NoPeriod => f.write_str("no period"),
            Self::Within(period) => write!(f, "within {period}"),
            Self::LogBase => f.write_str("base of the log"),
            Self::Expired => f.write_str("expired"),
        }
    }
}

/// Returns why retention has not deleted a backup of `timeline`, which is one of a cluster's `timelines`.
pub fn retained(timelines: &[Timeline], timeline: &Timeline, backup: &Backup) -> Retained {
    if let Some(hold) = &backup.hold {
        return Retained::Kept(hold.clone());
    }
    if is_superseded(timelines, timeline) {
        return Retained::EarlierTimeline;
    }

    let position = timeline
        .backups
        .iter()
        .position(|other| other.location == backup.location)
        .unwrap_or_default();
    let mut later = timeline.backups.iter().zip(timeline.taken_by()).skip(position);
    let taken = later.next().map_or(Timestamp::MAX, |(_, taken)| taken);
    let Some((_, next_taken)) = later.find(|(other, _)| is_intact(other)) else {
        return if backup.is_interim() {
            Retained::NewestInterim
        } else {
            Retained::Newest
        };
    };
    if let Some(expires) = backup.expires() {
        return Retained::Extra(expires);
    }
    if backup.is_interim() {
        return Retained::Interim;
    }

    let Some((oldest, period)) = last_run(timeline) else {
        return Retained::NoPeriod;
    };
    if taken >= oldest {
        Retained::Within(period)
    } else if next_taken >= oldest && !timeline.log.segments.is_empty() {
        Retained::LogBase
    } else {
        Retained::Expired
    }
}

/// Returns the time before which backups had expired when retention last ran, and the period of that run.
fn last_run(timeline: &Timeline) -> Option<(Timestamp, String)> {
    timeline
        .backups
        .iter()
        .rev()
        .filter(|backup| backup.is_verified())
        .find_map(|backup| {
            let period = backup.manifest.as_ref().ok()?.retention.clone()?;
            Some((schedule::oldest(&period, backup.location.time)?, period))
        })
}

fn is_intact(backup: &Backup) -> bool {
    backup.is_verified() && !backup.failed_audit
}

/// Runs retention after a backup was verified. Returns the number of deleted backups, without the extra and interim ones.
///
/// # Errors
/// Returns an error if a request to the backup store fails.
pub(super) async fn after_backup(
    store: &Store,
    verified: &BackupLocation,
    keep: Option<&str>,
) -> Result<usize, StoreError> {
    let Some(directory) = Store::timelines_around([verified].into_iter()).pop() else {
        return Ok(0);
    };
    let timeline = store.timeline(directory, usize::MAX).await?;

    let written = store.modified_at(&verified.manifest()).await?;
    let now = written.unwrap_or(Timestamp::MAX).min(verified.time);
    let confirmed = confirmed_present(&timeline, verified, now);
    apply(store, timeline, keep, now, confirmed).await
}

/// Runs retention on the newest timeline of a cluster whose store is too full for a backup. No backup can confirm the
/// clock in that state.
///
/// # Errors
/// Returns an error if a request to the backup store fails.
pub(super) async fn make_room(
    store: &Store,
    owner: &Owner,
    cluster_id: quorate_plan::ClusterId,
    keep: Option<&str>,
) -> Result<usize, StoreError> {
    let mut directories = store.timelines_of(owner).await?.into_iter();
    let Some(directory) = directories.rfind(|(id, _)| id.cluster_id == cluster_id) else {
        return Ok(0);
    };

    let timeline = store.timeline(directory, usize::MAX).await?;
    let now = timeline.loaded;
    apply(store, timeline, keep, now, now).await
}

/// Returns the time that a second backup confirms to have passed. A clock that jumps ahead makes a backup due, so the
/// time of that backup alone would let everything expire.
fn confirmed_present(timeline: &Timeline, verified: &BackupLocation, now: Timestamp) -> Timestamp {
    let newest_other = timeline
        .usable()
        .map(|(backup, _)| backup.location.time)
        .filter(|time| *time != verified.time && !is_future(*time, verified.time))
        .max();
    newest_other.unwrap_or(Timestamp::MIN).min(now)
}

/// Returns how many backups at the start of a timeline are from before `oldest` and precede a verified one.
fn count_expired(timeline: &Timeline, oldest: Timestamp) -> usize {
    let newest = timeline.backups.iter().rposition(is_intact).unwrap_or_default();

    timeline
        .taken_by()
        .into_iter()
        .take(newest)
        .take_while(|taken| *taken < oldest)
        .count()
}

/// Deletes the expired backups without a [`Hold`], the segments that only they needed, and abandoned uploads.
async fn apply(
    store: &Store,
    mut timeline: Timeline,
    keep: Option<&str>,
    now: Timestamp,
    confirmed: Timestamp,
) -> Result<usize, StoreError> {
    let oldest = keep
        .and_then(|keep| schedule::oldest(keep, confirmed))
        .unwrap_or(Timestamp::MIN);

    // The newest backups may have failed an audit, in which case an earlier one has to stay.
    for position in (0..timeline.backups.len()).rev() {
        store.inspect(&mut timeline, position..=position).await?;
        if let Some(backup) = timeline.backups.get(position)
            && is_intact(backup)
        {
            break;
        }
    }

    // Extra and interim backups go first, so that none takes the place of a scheduled backup as the base of the change log.
    extra::expire(store, &mut timeline, now, oldest).await?;

    let count = count_expired(&timeline, oldest);
    store.inspect(&mut timeline, ..count).await?;
    let deleted = delete_expired(store, &timeline, count, oldest).await?;

    let abandoned = before_uploads(confirmed);
    for location in timeline.unfinished.iter().filter(|location| location.time < abandoned) {
        store.delete_contents(location).await?;
    }
    store.delete_parts(&timeline.directory, abandoned).await?;

    Ok(deleted)
}

/// Deletes what it can of the first `count` backups, and the change log before those that stay.
async fn delete_expired(
    store: &Store,
    timeline: &Timeline,
    count: usize,
    oldest: Timestamp,
) -> Result<usize, StoreError> {
    let mut expired = Vec::from_iter(timeline.backups.iter().take(count));
    if expired.is_empty() {
        return Ok(0);
    }

    // With a change log, the last intact backup before `oldest` is the base for a recovery target just after `oldest`.
    let base_index = expired.iter().rposition(|backup| is_intact(backup) || backup.archived);
    let base = base_index.and_then(|index| expired.get(index).copied());
    let is_needed = |name: &SegmentName| is_segment_needed(name, base);

    let mut log = store.start_of_log(&timeline.directory, is_needed).await?;
    let has_segments = log.iter().any(|key| SegmentName::from_key(key).is_some());
    if has_segments {
        match base_index {
            Some(index) => expired.truncate(index),
            None => expired.clear(),
        }
    }

    expired.retain(|backup| backup.hold.is_none());
    let locations: Vec<_> = expired.iter().map(|backup| backup.location.clone()).collect();
    store.delete_backups(&locations).await?;

    log.retain(|key| match SegmentName::from_key(key.trim_end_matches(DAMAGED)) {
        Some(name) => name.timeline_dir == timeline.directory && !is_needed(&name),
        None => Mark::from_key(key).is_some_and(|mark| mark.time < oldest),
    });
    store.delete(&timeline.directory, &log).await?;

    Ok(expired.len())
}

/// Returns whether a segment may hold changes that the base backup lacks. Without a base, the whole log is needed.
fn is_segment_needed(segment: &SegmentName, base: Option<&Backup>) -> bool {
    let Some(base) = base else {
        return true;
    };

    match base.revision() {
        Some(revision) => segment.last > revision,
        // The manifest is archived, so the log is kept from well before its time.
        None => segment.time >= before_uploads(base.location.time),
    }
}

fn before_uploads(time: Timestamp) -> Timestamp {
    time.checked_sub(UPLOAD_TIMEOUT).unwrap_or(Timestamp::MIN)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::timeline::fixtures::timeline;

    /// Returns how many backups a period of 10 days lets expire. Each is given by its day, and the last has just been taken.
    fn expired(days: &[i64]) -> usize {
        let mut timeline = timeline(&Vec::from_iter((1..).zip(days.iter().map(|day| day * 86_400))));
        let newest = timeline.backups.last().unwrap().location.clone();
        timeline.loaded = newest.time;
        let oldest = schedule::oldest("10d", confirmed_present(&timeline, &newest, newest.time));
        count_expired(&timeline, oldest.unwrap_or(Timestamp::MIN))
    }

    #[test]
    fn a_clock_that_jumps_lets_no_backup_expire_early_and_none_stay_forever() {
        for (days, expected) in [
            (&[0, 1, 5, 12, 13][..], 2),
            (&[0, 1, 2, 4000], 0),
            (&[0, 1, 2, 4000, 3], 0),
            (&[0, 1, -4000, 3, 4], 0),
            (&[0, 1, 2, -4000], 0),
            (&[0, 4000, 2, 13, 14], 3),
            (&[0, -4000, 2, 13, 14], 3),
            (&[0, -4000, 9, 13, 14], 0),
        ] {
            assert_eq!(expired(days), expected, "{days:?}");
        }
    }
}
