//! The part of the change log that a restore of the latest data has to replay, and the extra backups that keep it
//! short.

use std::time::Duration;

use jiff::Timestamp;
use serde::{Deserialize, Serialize};

use crate::{backups::VerifiedBackup, world::elapsed};

/// The default limits. They allow a minute for a replay that takes 0.5 ms for each revision and 0.3 ms for each KiB.
const REVISIONS: u64 = 75_000;
const BYTES: u64 = 64 << 20;
/// The size of a snapshot whose restore takes half a minute. Beyond it, the default limits grow in proportion.
const SNAPSHOT_BYTES: u64 = 1 << 30;

/// The backup that a replay starts from.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Base {
    /// The revision of the backup.
    pub revision: i64,
    /// The time of the backup.
    pub time: Timestamp,
    /// The size of the backup in the store.
    pub bytes: u64,
}

impl Base {
    /// Returns `None` if the backup's time is malformed.
    pub fn from_backup(backup: &VerifiedBackup) -> Option<Self> {
        Some(Self {
            revision: backup.revision,
            time: backup.time.parse().ok()?,
            bytes: backup.bytes.unsigned_abs(),
        })
    }
}

/// The changes since the newest backup of the same timeline. The revision bump of a restore lies between two
/// timelines, so it never counts.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Backlog {
    /// The newest backup.
    pub base: Base,
    /// The last recorded revision.
    pub until: i64,
    /// The size of the changes, if it is known.
    pub bytes: Option<u64>,
}

impl Backlog {
    /// Returns the number of revisions to replay.
    pub fn revisions(&self) -> u64 {
        u64::try_from(self.until.saturating_sub(self.base.revision)).unwrap_or_default()
    }

    /// Takes account of a backup that the recorder may not have seen yet. The remaining size is an estimate.
    #[must_use]
    pub fn after(self, backup: Option<Base>) -> Self {
        let Some(base) = backup.filter(|base| base.revision > self.base.revision) else {
            return self;
        };

        let rest = Self { base, ..self };
        let bytes_per_revision = self.bytes.map(|bytes| bytes / self.revisions().max(1));
        Self { bytes: bytes_per_revision.map(|bytes| bytes.saturating_mul(rest.revisions())), ..rest }
    }

    /// Scales a default limit to the size of the backup.
    fn scale(&self, limit: u64) -> u64 {
        let snapshot_mib = self.base.bytes.max(SNAPSHOT_BYTES) >> 20;
        limit.saturating_mul(snapshot_mib) / (SNAPSHOT_BYTES >> 20)
    }
}

/// The settings of `spec.backup.extraBackups`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ExtraBackups {
    /// The number of revisions at which a backup is due, unless the default applies.
    pub revisions: Option<u64>,
    /// The same for the size of the changes.
    pub bytes: Option<u64>,
    /// The minimum time since the last backup.
    pub interval: Duration,
    /// How long an extra backup is kept.
    pub keep: Duration,
}

/// The recent backups of a cluster.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Attempts {
    /// When the last backup finished or failed.
    pub ended: Option<Timestamp>,
    /// The number of consecutive failures.
    pub failures: u32,
}

impl ExtraBackups {
    /// Returns whether to take an extra backup now. Failures lengthen the interval, because each may leave a snapshot
    /// in the store.
    pub fn is_due(&self, backlog: &Backlog, attempts: Attempts, now: Timestamp) -> bool {
        let max_revisions = self.revisions.unwrap_or(backlog.scale(REVISIONS));
        let max_bytes = self.bytes.unwrap_or(backlog.scale(BYTES));
        let is_long = backlog.revisions() >= max_revisions || backlog.bytes >= Some(max_bytes);
        if !is_long || backlog.revisions() == 0 {
            return false;
        }

        // A time that is still to come was read from a clock that has jumped.
        let times = attempts
            .ended
            .into_iter()
            .chain([backlog.base.time])
            .filter(|time| elapsed(now, *time) < self.interval);
        let last_attempt = times.max().unwrap_or(Timestamp::MIN);

        let backoff = self.interval * 3_u32.pow(attempts.failures.min(3));
        elapsed(last_attempt, now) >= backoff
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const DEFAULT: ExtraBackups = ExtraBackups {
        revisions: None,
        bytes: None,
        interval: Duration::from_secs(300),
        keep: Duration::ZERO,
    };

    fn at(second: i64) -> Timestamp {
        Timestamp::from_second(second).unwrap()
    }

    fn backlog(revisions: u64, bytes: u64, snapshot: u64) -> Backlog {
        let base = Base { revision: 1_000_000_007, time: at(0), bytes: snapshot };
        Backlog { base, until: base.revision + revisions.cast_signed(), bytes: Some(bytes) }
    }

    #[test]
    fn either_limit_makes_a_backup_due_and_only_the_defaults_grow_with_the_snapshot() {
        let tuned = ExtraBackups { revisions: Some(10), ..DEFAULT };
        for (settings, backlog, expected) in [
            (DEFAULT, backlog(REVISIONS - 1, BYTES - 1, 0), false),
            (DEFAULT, backlog(REVISIONS, 0, 0), true),
            (DEFAULT, backlog(1, BYTES, 0), true),
            (DEFAULT, backlog(3 * REVISIONS, 3 * BYTES, 4 << 30), false),
            (DEFAULT, backlog(4 * REVISIONS, 0, 4 << 30), true),
            (tuned, backlog(10, 0, 4 << 30), true),
        ] {
            assert_eq!(settings.is_due(&backlog, Attempts::default(), at(300)), expected, "{backlog:?}");
        }
    }

    #[test]
    fn the_interval_counts_from_the_last_attempt_and_grows_with_failures() {
        let due = |ended: Option<i64>, failures| {
            let attempts = Attempts { ended: ended.map(at), failures };
            (0..)
                .find(|second| DEFAULT.is_due(&backlog(REVISIONS, 0, 0), attempts, at(*second)))
                .unwrap()
        };
        assert_eq!(
            [due(None, 0), due(Some(50), 0), due(Some(50), 1), due(Some(50), 99)],
            [300, 350, 950, 8150]
        );
    }

    #[test]
    fn only_a_newer_backup_shortens_the_backlog() {
        let long = backlog(100, 1000, 0);
        let after = |revisions, second| {
            let rest = long.after(Some(Base {
                revision: long.base.revision + revisions,
                time: at(second),
                bytes: 0,
            }));
            (rest.revisions(), rest.bytes.unwrap())
        };
        assert_eq!([after(90, 1), after(110, 1), after(-10, -1)], [(10, 100), (0, 0), (100, 1000)]);
        assert_eq!([after(90, -1), after(-10, 1)], [(10, 100), (100, 1000)], "a clock has jumped");
    }
}
