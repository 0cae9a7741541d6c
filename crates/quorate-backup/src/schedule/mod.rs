//! Decides when a scheduled backup is due, and parses retention periods. Does no I/O.

// Pure code: see clippy.toml.
#![deny(clippy::disallowed_macros, clippy::disallowed_methods, clippy::disallowed_types)]

pub mod due;

use cronexpr::{Crontab, FallbackTimezoneOption, ParseOptions, parse_crontab_with};
use jiff::{
    SignedDuration, Timestamp,
    civil::DateTime,
    tz::{Offset, TimeZone},
};
use quorate_util::time;
use ring::digest::{SHA256, digest};

/// How far the clocks of two machines may differ.
const SKEW: SignedDuration = SignedDuration::from_mins(1);

/// Returns whether a time of something that has happened is still to come, which shows that a clock has jumped.
pub fn is_future(time: Timestamp, now: Timestamp) -> bool {
    time.duration_since(now) > SKEW
}

/// Replaces each `H` in a schedule with a value that depends only on `cluster`, and each `H/N` with a series that starts
/// at such a value. cronexpr derives all fields from one hash, which leaves `H H * * *` only 120 different times.
pub fn spread(schedule: &str, cluster: &str) -> String {
    let mut words: Vec<_> = schedule.split_whitespace().map(str::to_owned).collect();
    let hash = digest(&SHA256, cluster.as_bytes());
    let hashes = hash.as_ref().as_chunks().0.iter().map(|bytes| u32::from_be_bytes(*bytes));

    // From the day of the week back to the minute. Every month has 28 days.
    let fields = words.iter_mut().rev().zip([(0, 6), (1, 12), (1, 28), (0, 23), (0, 59)]);
    for ((field, (first, last)), hash) in fields.zip(hashes) {
        let items: Vec<_> = field.split(',').map(|item| spread_item(item, first, last, hash)).collect();
        *field = items.join(",");
    }

    words.join(" ")
}

/// Resolves `H` or `H/N` in a field whose values range from `first` to `last`.
fn spread_item(item: &str, first: u32, last: u32, hash: u32) -> String {
    let count = last - first + 1;
    if item.eq_ignore_ascii_case("H") {
        return (first + hash % count).to_string();
    }
    if let Some(("H" | "h", step)) = item.split_once('/')
        && let Ok(step @ 1..) = step.parse::<u32>()
    {
        return format!("{}-{last}/{step}", first + hash % step.min(count));
    }

    item.to_owned()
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
    match next(schedule, last) {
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

/// Returns the first scheduled time after `after`, or `None` if the schedule is invalid or never due.
///
/// Daylight saving time neither drops nor repeats a backup. A time that the clocks skip is moved later by the
/// length of the gap. A time that occurs twice is due once, unless the schedule runs in every hour.
pub fn next(schedule: &str, after: Timestamp) -> Option<Timestamp> {
    parse(schedule).ok()?.next(after)
}

/// Returns the `SpecApplied` message for a schedule that the API server accepts but that can never run, such
/// as one with hour 25.
pub fn not_applied(schedule: &str) -> Option<String> {
    let reason = match parse(schedule) {
        Ok(parsed) if parsed.next(Timestamp::UNIX_EPOCH).is_some() => return None,
        Ok(_) => format!("{schedule:?} is never due"),
        Err(reason) => reason,
    };
    Some(format!("spec.backup.schedule is not applied: {reason}"))
}

struct Schedule {
    /// Evaluated in UTC, which stands for the local clock. Given a time zone, cronexpr would drop skipped times.
    crontab: Crontab,
    zone: TimeZone,
    every_hour: bool,
}

impl Schedule {
    fn next(&self, after: Timestamp) -> Option<Timestamp> {
        let first = self.next_local(self.zone.to_datetime(after))?;

        // In a repeated hour, the first occurrence of a later local time can be in the past.
        let mut local = first;
        while self.zone.to_timestamp(local).ok()? <= after {
            local = self.next_local(local)?;
        }
        let once = self.zone.to_timestamp(local).ok()?;

        if self.every_hour
            && let Ok(repeated) = self.zone.to_offset(after).to_timestamp(first)
            && self.matches(repeated)
        {
            return Some(once.min(repeated));
        }

        Some(once)
    }

    /// Returns whether the local clock shows a scheduled time at `time`.
    fn matches(&self, time: Timestamp) -> bool {
        let clock = Offset::UTC.to_timestamp(self.zone.to_datetime(time));
        clock.is_ok_and(|clock| self.crontab.matches(clock).unwrap_or_default())
    }

    fn next_local(&self, after: DateTime) -> Option<DateTime> {
        let clock = Offset::UTC.to_timestamp(after).ok()?;
        let next = self.crontab.find_next(clock).ok()?;
        Some(next.datetime())
    }
}

fn parse(text: &str) -> Result<Schedule, String> {
    let prefixed = text.strip_prefix("CRON_TZ=").or_else(|| text.strip_prefix("TZ="));
    let (zone, fields) = match prefixed.and_then(|rest| rest.split_once(' ')) {
        Some((name, fields)) => {
            let unknown = || format!("{text:?}: unknown time zone {name}; use a name such as Europe/Berlin");
            (time::zone(name).ok_or_else(unknown)?, fields)
        }
        None => (TimeZone::UTC, text),
    };

    let fields = match fields.trim() {
        "@yearly" | "@annually" => "0 0 1 1 *",
        "@monthly" => "0 0 1 * *",
        "@weekly" => "0 0 * * 0",
        "@daily" | "@midnight" => "0 0 * * *",
        "@hourly" => "0 * * * *",
        fields => fields,
    };
    let fields = spread(fields, "").replace('?', "*").to_ascii_uppercase();

    let mut options = ParseOptions::default();
    options.fallback_timezone_option = FallbackTimezoneOption::UTC;
    let crontab = parse_crontab_with(&fields, options).map_err(|error| {
        let message = error.to_string();
        format!("{text:?}: {}", message.rsplit('^').next().unwrap_or_default().trim())
    })?;

    let every_hour = matches!(fields.split_whitespace().nth(1), Some("*" | "*/1" | "0-23"));
    Ok(Schedule { crontab, zone, every_hour })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_schedule_is_evaluated_in_utc() {
        let after: Timestamp = "2026-12-20T06:00:00Z".parse().unwrap();
        assert_eq!(next("0 3 * * MON", after).unwrap().to_string(), "2026-12-21T03:00:00Z");
        assert_eq!(not_applied("0 3 29 2 *"), None);
        for wrong in ["0 25 * * *", "0 3 31 2 *", "CRON_TZ=Europe/Berlim 0 3 * * *"] {
            let output = not_applied(wrong).unwrap();
            assert!(output.contains(wrong) && !output.contains('\n'), "{output}");
        }
    }

    /// Returns the next three times of a schedule in 2026, in UTC.
    fn upcoming(schedule: &str, after: &str) -> String {
        let after: Timestamp = format!("2026-{after}Z").parse().unwrap();
        let times = std::iter::successors(next(schedule, after), |last| next(schedule, *last));
        times
            .take(3)
            .map(|time| time.strftime("%m-%d %H:%M").to_string())
            .collect::<Vec<_>>()
            .join(", ")
    }

    #[test]
    fn macros_question_marks_and_time_zones_are_accepted() {
        for (typed, plain) in [
            ("@yearly", "0 0 1 1 *"),
            ("@annually", "0 0 1 1 *"),
            ("@monthly", "0 0 1 * *"),
            ("@weekly", "0 0 * * SUN"),
            ("@daily", "0 0 * * *"),
            ("@midnight", "0 0 * * *"),
            ("@hourly", "0 * * * *"),
            ("0 3 * * ?", "0 3 * * *"),
            ("0 3 ? * mon", "0 3 * * 1"),
            ("CRON_TZ=Europe/Berlin 0 3 * * *", "0 2 * * *"),
            ("TZ=Asia/Kolkata  @daily", "30 18 * * *"),
            ("TZ=UTC 0 3 * * *", "0 3 * * *"),
        ] {
            assert_eq!(not_applied(typed), None);
            assert_eq!(upcoming(typed, "12-20 06:00"), upcoming(plain, "12-20 06:00"), "{typed}");
        }
    }

    #[test]
    fn h_gives_each_cluster_its_own_time() {
        let first =
            |schedule, cluster: usize| next(&spread(schedule, &cluster.to_string()), Timestamp::UNIX_EPOCH);
        for (schedule, at_least, at_most) in [
            ("H 3 * * *", 60, 60),
            ("CRON_TZ=Asia/Ho_Chi_Minh H H * * THU", 600, 1000),
            ("H/15 * * * *", 15, 15),
            ("0 3 H 2 *", 28, 28),
            ("0 3 * * *", 1, 1),
        ] {
            assert_eq!(not_applied(schedule), None);
            let times = std::collections::BTreeSet::from_iter((0..1000).map(|n| first(schedule, n).unwrap()));
            assert!((at_least..=at_most).contains(&times.len()), "{schedule}: {}", times.len());
        }
        assert!(not_applied("H/0 * * * *").is_some());
    }

    #[test]
    fn daylight_saving_time_neither_drops_nor_repeats_a_backup() {
        // The clocks in Berlin change on March 29 and October 25, at 01:00 UTC.
        for (fields, after, expected) in [
            ("30 2 * * *", "03-28 00:00", "03-28 01:30, 03-29 01:30, 03-30 00:30"),
            ("30 2 * * *", "10-24 00:00", "10-24 00:30, 10-25 00:30, 10-26 01:30"),
            ("30 2 * * *", "10-25 01:10", "10-26 01:30, 10-27 01:30, 10-28 01:30"),
            ("30 * * * *", "03-29 00:00", "03-29 00:30, 03-29 01:30, 03-29 02:30"),
            ("30 * * * *", "10-25 00:00", "10-25 00:30, 10-25 01:30, 10-25 02:30"),
            ("*/20 * * * *", "10-25 00:30", "10-25 00:40, 10-25 01:00, 10-25 01:20"),
        ] {
            assert_eq!(upcoming(&format!("CRON_TZ=Europe/Berlin {fields}"), after), expected, "{fields}");
        }
    }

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
