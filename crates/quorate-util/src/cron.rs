//! Evaluates schedules in the syntax of a CronJob, with `H` for a value that differs between clusters. Does no I/O.

// Pure code: see clippy.toml.
#![deny(clippy::disallowed_macros, clippy::disallowed_methods, clippy::disallowed_types)]

use cronexpr::{Crontab, FallbackTimezoneOption, ParseOptions, parse_crontab_with};
use jiff::{
    Timestamp,
    civil::DateTime,
    tz::{Offset, TimeZone},
};
use ring::digest::{SHA256, digest};

use crate::time;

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

/// Returns the first scheduled time after `after`, or `None` if the schedule is invalid or never due.
///
/// Daylight saving time neither drops nor repeats a time. A time that the clocks skip is moved later by the
/// length of the gap. A time that occurs twice is due once, unless the schedule runs in every hour.
pub fn next(schedule: &str, after: Timestamp) -> Option<Timestamp> {
    parse(schedule).ok()?.next(after)
}

/// Checks that a schedule is ever due.
///
/// # Errors
/// Returns the reason, such as hour 25 or an unknown time zone.
pub fn check(schedule: &str) -> Result<(), String> {
    match parse(schedule)?.next(Timestamp::UNIX_EPOCH) {
        Some(_) => Ok(()),
        None => Err(format!("{schedule:?} is never due")),
    }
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
        assert_eq!(check("0 3 29 2 *"), Ok(()));
        for wrong in ["0 25 * * *", "0 3 31 2 *", "CRON_TZ=Europe/Berlim 0 3 * * *"] {
            let output = check(wrong).unwrap_err();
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
            assert_eq!(check(typed), Ok(()));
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
            assert_eq!(check(schedule), Ok(()));
            let times = std::collections::BTreeSet::from_iter((0..1000).map(|n| first(schedule, n).unwrap()));
            assert!((at_least..=at_most).contains(&times.len()), "{schedule}: {}", times.len());
        }
        assert!(check("H/0 * * * *").is_err());
    }

    #[test]
    fn daylight_saving_time_neither_drops_nor_repeats_a_time() {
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
}
