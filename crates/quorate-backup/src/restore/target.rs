//! Parses the target of a restore, as `--at` and `spec.bootstrap.from.at` give it. Does no I/O.

use jiff::Timestamp;
use quorate_util::time::RestorePoint;

use crate::format::layout::RecoveryTarget;

/// Parses a revision, a time with a time zone, a Unix time such as `@1798270395`, or a time before `now` such as
/// `-1h`. Returns `None` for `latest`.
///
/// # Errors
/// Returns the cause and a correct example if the text is invalid or ambiguous.
pub fn parse(text: &str, now: Timestamp) -> Result<Option<RecoveryTarget>, String> {
    match text.parse()? {
        RestorePoint::Latest => Ok(None),
        RestorePoint::Revision(revision) => Ok(Some(RecoveryTarget::Revision(revision))),
        RestorePoint::Time(time) => Ok(Some(RecoveryTarget::Time(time))),
        RestorePoint::Ago(duration) => match now.checked_sub(duration) {
            Ok(time) if time >= Timestamp::UNIX_EPOCH => Ok(Some(RecoveryTarget::Time(time))),
            _ => Err(format!("{text:?} is too far in the past: use a relative time such as -1h")),
        },
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parsed(text: &str) -> Result<String, String> {
        let until = parse(text, "2026-12-26T12:00:00Z".parse().unwrap())?;
        Ok(until.map_or("latest".into(), |until| until.to_string()))
    }

    #[test]
    fn common_spellings_of_a_target_are_accepted() {
        for text in [
            "2026-12-26T10:00:00Z",
            "2026-12-26T11:00:00+01:00",
            "2026-12-26 10:00Z",
            "2026-12-26 10:00 UTC",
            "2026-12-26 10:00:00 utc",
            "2026-12-26T10:00 GMT",
            "2026-12-26 18:00:00 +0800",
            "2026-12-26 18:00 +08",
            "2026-12-26 04:30 -05:30",
            "2026-12-26 11:00 Europe/Berlin",
            "2026-12-26 18:00 asia/shanghai",
            "@1798279200",
            "-2h",
            "-1h60m",
            "2h ago",
            "120 minutes ago",
        ] {
            assert_eq!(parsed(text).as_deref(), Ok("2026-12-26T10:00:00Z"), "{text}");
        }
        for (text, expected) in [
            ("latest", "latest"),
            ("4711", "4711"),
            ("-1w1d", "2026-12-18T12:00:00Z"),
            ("2026-07-01 12:00 Europe/Berlin", "2026-07-01T10:00:00Z"),
        ] {
            assert_eq!(parsed(text).as_deref(), Ok(expected), "{text}");
        }
    }

    #[test]
    fn an_ambiguous_target_is_refused_with_its_cause() {
        for (text, cause) in [
            (
                "2026-12-26 10:00",
                "has no time zone: use a time with a time zone, such as \"2026-12-26 10:00 UTC\"",
            ),
            ("2026-12-26T10:00:00", "has no time zone"),
            ("2026-12-26", "has no time of day"),
            ("2026-12-26 UTC", "is not a valid time"),
            ("10:00", "has no date"),
            ("10:00:00", "has no date"),
            ("10:00 UTC", "has no date"),
            ("2026-12-26 10:00 CST", "CST does not identify one time zone"),
            ("2026-07-01 10:00 CET", "CET does not identify one time zone"),
            ("2026-12-26 10:00 Europe/Berlim", "unknown time zone Europe/Berlim"),
            ("2026-12-26T10:00+08:00 UTC", "is not a valid time"),
            ("2026-12-26 25:00 UTC", "is not a valid time"),
            ("2026-03-29 02:30 Europe/Berlin", "does not exist"),
            ("2026-10-25 02:30 Europe/Berlin", "\"2026-10-25 02:30 +02\" for the first"),
            ("1h", "is not in the past"),
            ("1 month ago", "vary in length"),
            ("-99999w", "too far in the past"),
            ("@1798270395000", "use seconds"),
            ("99999999999999999999", "too large for a revision"),
            ("-5", "is not a point in time"),
            ("yesterday", "is not a point in time"),
            ("éééééé", "is not a point in time"),
            ("", "is not a point in time"),
        ] {
            let error = parsed(text).unwrap_err();
            assert!(error.contains(cause), "{text}: {error}");
        }
    }
}
