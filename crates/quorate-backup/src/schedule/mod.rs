//! Decides when a scheduled backup is due, and parses retention periods. Does no I/O.

// Pure code: see clippy.toml.
#![deny(clippy::disallowed_macros, clippy::disallowed_methods, clippy::disallowed_types)]

pub mod due;

use jiff::{SignedDuration, Timestamp};
use quorate_util::cron;

/// How far the clocks of two machines may differ.
const SKEW: SignedDuration = SignedDuration::from_mins(1);

/// Returns whether a time of something that has happened is still to come, which shows that a clock has jumped.
pub fn is_future(time: Timestamp, now: Timestamp) -> bool {
    time.duration_since(now) > SKEW
}

/// Returns the time before which backups expire, for a retention period such as `36h`, `14d` or `2w`.
/// Returns `None` if the period is invalid.
pub fn oldest(keep: &str, now: Timestamp) -> Option<Timestamp> {
    let (number, unit) = keep.split_at_checked(keep.len().checked_sub(1)?)?;
    let number: i64 = number.parse().ok()?;
    let hours = match unit {
        "h" => number,
        "d" => number.checked_mul(24)?,
        "w" => number.checked_mul(7 * 24)?,
        _ => return None,
    };
    if hours <= 0 {
        return None;
    }

    now.checked_sub(SignedDuration::try_from_hours(hours)?).ok()
}

/// When the next scheduled backup is due.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Due {
    /// A backup has been due since this scheduled time.
    Since(Timestamp),
    /// The next backup is due at this time in the future.
    At(Timestamp),
    /// The schedule is invalid or never due.
    Never,
}

/// Returns when the next scheduled backup is due. `last` is the time at which the last scheduled backup
/// started or, if there is none, at which the schedule took effect.
///
/// Any number of missed times result in one backup. That includes the times that pass while a backup runs,
/// because callers ask again only after it has finished.
pub fn due(schedule: &str, last: Timestamp, now: Timestamp) -> Due {
    match cron::next(schedule, last) {
        Some(time) if time <= now => Due::Since(time),
        Some(time) => Due::At(time),
        None => Due::Never,
    }
}

/// Returns the delay before a scheduled backup is tried again after `failures` consecutive failures, or `None` if
/// it waits for the next scheduled time.
pub fn retry_delay(failures: u32) -> Option<SignedDuration> {
    let index = usize::try_from(failures.checked_sub(1)?).ok()?;
    let seconds = [15, 60, 300, 900, 3600].get(index)?;
    Some(SignedDuration::from_secs(*seconds))
}

/// Decides when to take a backup because checks of the store find that a restore would fail without one.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Repair {
    /// The consecutive checks that have called for a backup since the last attempt.
    checks: u32,
    attempts: u32,
}

impl Repair {
    /// Counts the result of a check.
    pub fn note(&mut self, needs_backup: bool) {
        if needs_backup {
            self.checks = self.checks.saturating_add(1);
        } else {
            *self = Self::default();
        }
    }

    /// Returns whether a backup is due. The recorder gets the time of one check to fill a hole itself, and each attempt
    /// that has not helped doubles the wait.
    pub fn is_due(self) -> bool {
        self.checks >= 2 << self.attempts.min(8)
    }

    /// Counts an attempt.
    pub fn begin(&mut self) {
        *self = Self { checks: 0, attempts: self.attempts.saturating_add(1) };
    }
}

/// Returns the `SpecApplied` message for a schedule that the API server accepts but that can never run, such
/// as one with hour 25.
pub fn not_applied(schedule: &str) -> Option<String> {
    let reason = cron::check(schedule).err()?;
    Some(format!("spec.backup.schedule is not applied: {reason}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_repair_that_does_not_help_is_repeated_less_and_less_often() {
        let (mut repair, mut attempts) = (Repair::default(), Vec::new());
        for check in 1..=40 {
            repair.note(check != 31);
            if repair.is_due() {
                repair.begin();
                attempts.push(check);
            }
        }
        assert_eq!(attempts, [2, 6, 14, 30, 33, 37]);
    }

    #[test]
    fn missed_times_result_in_one_backup() {
        let at = |time: &str| format!("2026-12-20T{time}:00Z").parse::<Timestamp>().unwrap();
        let hourly = |last, now| due("0 * * * *", at(last), at(now));
        assert_eq!(hourly("01:00", "01:59"), Due::At(at("02:00")));
        assert_eq!(hourly("01:00", "02:00"), Due::Since(at("02:00")));
        assert_eq!(hourly("01:00", "05:30"), Due::Since(at("02:00")));
        assert_eq!(hourly("05:30", "05:40"), Due::At(at("06:00")));
        assert_eq!(due("0 25 * * *", at("01:00"), at("05:00")), Due::Never);
    }

    #[test]
    fn backups_are_kept_for_hours_days_or_weeks() {
        let now: Timestamp = "2026-12-20T06:00:00Z".parse().unwrap();
        let is_kept = |text| oldest(text, now).map(|time| time.to_string());
        assert_eq!(is_kept("36h").as_deref(), Some("2026-12-18T18:00:00Z"));
        assert_eq!(is_kept("14d").as_deref(), Some("2026-12-06T06:00:00Z"));
        assert_eq!(is_kept("2w"), is_kept("14d"));
        for wrong in ["", "d", "0d", "-1d", "14", "14y", "99999d9", "9999999999999999h"] {
            assert_eq!(is_kept(wrong), None, "{wrong}");
        }
    }
}
