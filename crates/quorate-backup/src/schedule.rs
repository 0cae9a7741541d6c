//! Decides when a scheduled backup is due, and parses retention periods. Does no I/O.

use cronexpr::{Crontab, FallbackTimezoneOption, ParseOptions, parse_crontab_with};
use jiff::{SignedDuration, Timestamp};

/// Returns the time before which backups expire, for a retention period such as `36h` or `14d`. Returns
/// `None` if the period is invalid.
pub fn oldest(keep: &str, now: Timestamp) -> Option<Timestamp> {
    let hours = match keep.split_at_checked(keep.len().checked_sub(1)?)? {
        (number, "h") => number.parse::<i64>().ok()?,
        (number, "d") => number.parse::<i64>().ok()?.checked_mul(24)?,
        _ => return None,
    };
    now.checked_sub(SignedDuration::try_from_hours(hours)?).ok().filter(|_| hours > 0)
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
    let seconds = [15, 60, 300, 900, 3600].get(usize::try_from(failures.checked_sub(1)?).ok()?).copied();
    seconds.map(SignedDuration::from_secs)
}

/// Returns the first scheduled time after `after`, or `None` if the schedule is invalid or never due.
pub fn next(schedule: &str, after: Timestamp) -> Option<Timestamp> {
    parse(schedule).ok()?.find_next(after).ok().map(|next| next.timestamp())
}

/// Returns the `SpecApplied` message for a schedule that the API server accepts but that can never run, such
/// as one with hour 25.
pub fn not_applied(schedule: &str) -> Option<String> {
    let never =
        || next(schedule, Timestamp::UNIX_EPOCH).is_none().then(|| format!("{schedule:?} is never due"));
    let why = parse(schedule).err().or_else(never)?;
    Some(format!("spec.backup.schedule is not applied: {why}"))
}

fn parse(text: &str) -> Result<Crontab, String> {
    let mut options = ParseOptions::default();
    // Selecting UTC by name would need a time zone database, which the images do not include.
    options.fallback_timezone_option = FallbackTimezoneOption::UTC;
    let describe = |error: cronexpr::Error| {
        let message = error.to_string();
        format!("{text:?}: {}", message.rsplit('^').next().unwrap_or_default().trim())
    };
    parse_crontab_with(text, options).map_err(describe)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_schedule_is_evaluated_in_utc() {
        let after: Timestamp = "2026-12-20T06:00:00Z".parse().unwrap();
        assert_eq!(next("0 3 * * MON", after).unwrap().to_string(), "2026-12-21T03:00:00Z");
        assert_eq!(not_applied("0 3 29 2 *"), None);
        for wrong in ["0 25 * * *", "0 3 31 2 *"] {
            let output = not_applied(wrong).unwrap();
            assert!(output.contains(wrong) && !output.contains('\n'), "{output}");
        }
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
    fn backups_are_kept_for_hours_or_days() {
        let now: Timestamp = "2026-12-20T06:00:00Z".parse().unwrap();
        let kept = |text| oldest(text, now).map(|time| time.to_string());
        assert_eq!(kept("36h").as_deref(), Some("2026-12-18T18:00:00Z"));
        assert_eq!(kept("14d").as_deref(), Some("2026-12-06T06:00:00Z"));
        for wrong in ["", "d", "0d", "-1d", "14", "14w", "99999d9", "9999999999999999h"] {
            assert_eq!(kept(wrong), None, "{wrong}");
        }
    }
}
