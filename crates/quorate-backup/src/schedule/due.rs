//! Decides which of a cluster's automatic backups is due. A platform asks only while none of them is running.

// Pure code: see clippy.toml.
#![deny(clippy::disallowed_macros, clippy::disallowed_methods, clippy::disallowed_types)]

use std::time::Duration;

use jiff::Timestamp;
use quorate_plan::{
    EtcdVersion,
    backlog::{Attempts, Backlog, ExtraBackups},
};

use crate::schedule::{Repair, retry_delay};

/// What a platform has observed about the backups of a cluster.
#[derive(Debug, Clone, Copy, Default)]
pub struct ScheduleInputs {
    /// The first scheduled time for which no backup has been attempted. `None` if the schedule is never due.
    pub scheduled: Option<Timestamp>,
    /// The last backup, if it failed. Extra backups do not count.
    pub failed: Option<FailedBackup>,
    /// What the checks of the store call for.
    pub repair: Repair,
    /// The size of the newest backup, if users or CAs have changed since.
    pub outdated_bytes: Option<i64>,
    /// See [`is_downgrading`].
    pub is_downgrading: bool,
    /// `spec.backup.extraBackups`, unless they are disabled.
    pub extra: Option<ExtraBackups>,
    /// The backlog of the change log, while changes are recorded.
    pub backlog: Option<Backlog>,
    /// The recent backups of every kind.
    pub attempts: Attempts,
}

/// A backup that has failed.
#[derive(Debug, Clone, Copy)]
pub struct FailedBackup {
    /// When it failed.
    pub at: Timestamp,
    /// The number of failed attempts at this backup.
    pub failures: u32,
    /// Whether the settings may have been corrected since.
    pub is_outdated: bool,
    /// Whether it was an interim backup.
    pub is_interim: bool,
}

/// A backup to take now. Its time does not depend on the present, so it can name the backup.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DueBackup {
    /// The backup of this scheduled time.
    Scheduled(Timestamp),
    /// Another attempt at a backup that has failed.
    Retry {
        /// When the attempt became due.
        since: Timestamp,
        /// See [`FailedBackup::failures`].
        failures: u32,
        /// See [`FailedBackup::is_interim`].
        is_interim: bool,
    },
    /// A backup without which a restore would fail.
    Repair,
    /// A backup without which a restore would bring back former users or CAs.
    Interim,
    /// A backup that shortens the change log.
    Extra {
        /// When the minimum interval ended.
        since: Timestamp,
        /// How long the backup is kept.
        keep: Duration,
    },
}

impl ScheduleInputs {
    /// Returns the backup to take now, if any.
    pub fn due(&self, now: Timestamp) -> Option<DueBackup> {
        if let Some(time) = self.scheduled
            && time <= now
        {
            return Some(DueBackup::Scheduled(time));
        }

        if let Some(failed) = self.failed
            && let Some(since) = failed.retry_time()
            && since <= now
        {
            return Some(failed.retry(since));
        }

        if self.needs_repair() {
            return Some(DueBackup::Repair);
        }
        if self.needs_interim(now) {
            // An interim backup is not kept, so it must not take the place of a scheduled backup that has failed.
            return Some(self.failed.map_or(DueBackup::Interim, |failed| failed.retry(failed.at)));
        }

        self.due_extra(now)
    }

    /// Returns whether the checks of the store call for a backup, which may be of any kind. A repair waits for the end
    /// of a downgrade, because the version in the spec could not restore a backup of a newer member either.
    pub fn needs_repair(&self) -> bool {
        self.repair.is_due() && !self.is_downgrading
    }

    /// Users may change all the time, so a larger database waits longer after its last backup: ten seconds for each
    /// megabyte, between one and five minutes.
    fn needs_interim(&self, now: Timestamp) -> bool {
        let Some(bytes) = self.outdated_bytes else {
            return false;
        };
        let interval = Duration::from_secs((bytes / 100_000).clamp(60, 300).unsigned_abs());
        self.attempts
            .ended
            .is_none_or(|ended| now.duration_since(ended).unsigned_abs() >= interval)
    }

    fn due_extra(&self, now: Timestamp) -> Option<DueBackup> {
        let extra = self.extra?;
        let backlog = self.backlog?;
        if !extra.is_due(&backlog, self.attempts, now) {
            return None;
        }

        let last = self.attempts.ended.max(Some(backlog.base.time))?;
        Some(DueBackup::Extra { since: last.checked_add(extra.interval).ok()?, keep: extra.keep })
    }
}

impl DueBackup {
    /// Returns whether the next backup supersedes this one.
    pub fn is_interim(self) -> bool {
        matches!(self, Self::Interim | Self::Retry { is_interim: true, .. })
    }
}

impl FailedBackup {
    fn retry(self, since: Timestamp) -> DueBackup {
        // Corrected settings get retries of their own.
        let failures = if self.is_outdated { 0 } else { self.failures };
        DueBackup::Retry { since, failures, is_interim: self.is_interim }
    }

    /// Returns `None` if the retries are used up. Corrected settings are tried at once even then.
    fn retry_time(self) -> Option<Timestamp> {
        if self.is_outdated {
            return Some(self.at);
        }
        self.at.checked_add(retry_delay(self.failures)?).ok()
    }
}

/// Returns whether one of the `members` still runs a newer minor version than the spec asks for.
pub fn is_downgrading(desired: Option<EtcdVersion>, members: impl IntoIterator<Item = EtcdVersion>) -> bool {
    let Some(desired) = desired else {
        return false;
    };
    members.into_iter().any(|version| version.minor() > desired.minor())
}

#[cfg(test)]
mod tests {
    use quorate_plan::backlog::Base;

    use super::*;

    const NOW: i64 = 10_000;
    const KEEP: Duration = Duration::from_hours(1);

    fn at(second: i64) -> Timestamp {
        Timestamp::from_second(second).unwrap()
    }

    fn idle() -> ScheduleInputs {
        ScheduleInputs { scheduled: Some(at(NOW + 1)), ..ScheduleInputs::default() }
    }

    fn failed(seconds_ago: i64, failures: u32, is_outdated: bool) -> ScheduleInputs {
        let failed = FailedBackup { at: at(NOW - seconds_ago), failures, is_outdated, is_interim: false };
        ScheduleInputs { failed: Some(failed), ..idle() }
    }

    fn damaged(mut facts: ScheduleInputs) -> ScheduleInputs {
        facts.repair.note(true);
        facts.repair.note(true);
        facts
    }

    fn outdated(bytes: i64, age: i64) -> ScheduleInputs {
        let attempts = Attempts { ended: Some(at(NOW - age)), failures: 0 };
        ScheduleInputs { outdated_bytes: Some(bytes), attempts, ..idle() }
    }

    fn long_log() -> ScheduleInputs {
        let interval = Duration::from_secs(300);
        let base = Base { revision: 1, time: at(0), bytes: 0 };
        ScheduleInputs {
            extra: Some(ExtraBackups { revisions: Some(10), bytes: None, interval, keep: KEEP }),
            backlog: Some(Backlog { base, until: 100, bytes: None }),
            ..idle()
        }
    }

    #[test]
    fn the_most_urgent_backup_is_due() {
        let on_time = |facts| ScheduleInputs { scheduled: Some(at(NOW)), ..facts };
        let downgrading = |facts| ScheduleInputs { is_downgrading: true, ..facts };
        let retry =
            |second, failures| Some(DueBackup::Retry { since: at(second), failures, is_interim: false });
        let scheduled = Some(DueBackup::Scheduled(at(NOW)));
        let repair = Some(DueBackup::Repair);
        let extra = Some(DueBackup::Extra { since: at(300), keep: KEEP });

        for (case, facts, expected) in [
            ("nothing to do", idle(), None),
            ("the scheduled time", on_time(idle()), scheduled),
            ("a recent failure", failed(14, 1, false), None),
            ("the first retry", failed(15, 1, false), retry(NOW, 1)),
            ("the last retry", failed(3600, 5, false), retry(NOW, 5)),
            ("the retries are used up", failed(9000, 6, false), None),
            ("a corrected spec", failed(1, 1, true), retry(NOW - 1, 0)),
            ("a corrected spec after the last retry", failed(1, 6, true), retry(NOW - 1, 0)),
            ("changed users after a small backup", outdated(1_000, 60), Some(DueBackup::Interim)),
            ("changed users just after a backup", outdated(1_000, 59), None),
            ("changed users after a large backup", outdated(1 << 30, 299), None),
            ("the schedule precedes a retry", on_time(failed(15, 1, false)), scheduled),
            ("a restore would fail", damaged(idle()), repair),
            ("a retry precedes a repair", damaged(failed(15, 1, false)), retry(NOW, 1)),
            ("an invalid schedule holds no repair", damaged(ScheduleInputs::default()), repair),
            ("a downgrade holds a repair", downgrading(damaged(idle())), None),
            ("a downgrade does not hold the schedule", downgrading(on_time(idle())), scheduled),
            ("a long change log", long_log(), extra),
            ("a repair precedes an extra backup", damaged(long_log()), repair),
            ("extra backups are disabled", ScheduleInputs { extra: None, ..long_log() }, None),
            ("no changes are recorded", ScheduleInputs { backlog: None, ..long_log() }, None),
        ] {
            assert_eq!(facts.due(at(NOW)), expected, "{case}");
        }
    }

    #[test]
    fn another_attempt_at_a_backup_has_the_same_kind() {
        for is_interim in [false, true] {
            // The retry is due, is not yet due, or is used up.
            for failures in [1, 5, 6] {
                let failed = FailedBackup { at: at(NOW - 60), failures, is_outdated: false, is_interim };
                let facts = ScheduleInputs { failed: Some(failed), ..outdated(1_000, 60) };

                assert_eq!(facts.due(at(NOW)).unwrap().is_interim(), is_interim, "{failed:?}");
            }
        }
    }

    #[test]
    fn a_downgrade_lasts_until_the_last_member_has_the_older_minor_version() {
        for (desired, members, expected) in [
            ("3.5.35", ["3.5.35", "3.6.16"], true),
            ("3.5.35", ["3.5.35", "3.5.35"], false),
            ("3.6.14", ["3.6.16", "3.6.16"], false),
            ("3.6.16", ["3.5.35", "3.6.16"], false),
        ] {
            let versions = members.map(|version| version.parse().unwrap());
            assert_eq!(is_downgrading(desired.parse().ok(), versions), expected, "{desired}: {members:?}");
        }
    }
}
