//! Backups of a cluster: where they lie, how one is taken and proven, and how it becomes the data of a new member.
//!
//! This module may use a store, the members of a cluster, a folder of its caller, and the programs `etcd` and `etcdutl` on
//! that folder. It knows no platform: whose backup it is and where a new member is reached come from the caller.

mod alone;
mod connector;
mod fetch;
mod find;
pub mod layout;
pub mod log;
pub mod pod;
mod restore;
mod salvage;
pub mod store;
mod take;
mod verify;

use cronexpr::{Crontab, FallbackTimezoneOption, ParseOptions, parse_crontab_with};
use jiff::{SignedDuration, Timestamp};

pub use self::{
    alone::{Alone, Programs, ToolError},
    fetch::{FetchError, Fetched, fetch},
    find::{FindError, Found, Source, find},
    restore::{Restored, Seed, SourceError, check, first_revision, restore},
    salvage::{SalvageError, Salvaged, data_in, salvage},
    take::{BackupError, source, take},
    verify::{VerifyError, verify},
};

/// The time before which backups are deleted that are kept for so long: a number of hours or days, such as `36h` or `14d`.
pub fn oldest(keep: &str, now: Timestamp) -> Option<Timestamp> {
    let hours = match keep.split_at_checked(keep.len().checked_sub(1)?)? {
        (number, "h") => number.parse::<i64>().ok()?,
        (number, "d") => number.parse::<i64>().ok()?.checked_mul(24)?,
        _ => return None,
    };
    now.checked_sub(SignedDuration::from_hours(hours)).ok().filter(|_| hours > 0)
}

/// Reads when backups are taken; the error says what is wrong with it.
///
/// # Errors
/// When it is no schedule, for instance because it names an hour 25.
pub fn schedule(text: &str) -> Result<Crontab, String> {
    let mut options = ParseOptions::default();
    // By its name it would be looked for in a database that the images don't have.
    options.fallback_timezone_option = FallbackTimezoneOption::UTC;
    let shown = |error: cronexpr::Error| {
        let words = error.to_string();
        format!("{text:?}: {}", words.rsplit('^').next().unwrap_or_default().trim())
    };
    parse_crontab_with(text, options).map_err(shown)
}

/// Told again and again what is done, and how many bytes of how many are done.
pub type Watch<'w> = &'w (dyn Fn(&'static str, u64, u64) + Sync);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_schedule_is_one_in_utc() {
        let after: Timestamp = "2026-12-20T06:00:00Z".parse().unwrap();
        let next = schedule("0 3 * * MON").unwrap().find_next(after).unwrap();
        assert_eq!(next.timestamp().to_string(), "2026-12-21T03:00:00Z");
        let said = schedule("0 25 * * *").unwrap_err();
        assert!(said.starts_with("\"0 25 * * *\": ") && !said.contains('\n'), "{said}");
    }

    #[test]
    fn backups_are_kept_for_hours_or_days() {
        let now: Timestamp = "2026-12-20T06:00:00Z".parse().unwrap();
        let kept = |text| oldest(text, now).map(|time| time.to_string());
        assert_eq!(kept("36h").as_deref(), Some("2026-12-18T18:00:00Z"));
        assert_eq!(kept("14d").as_deref(), Some("2026-12-06T06:00:00Z"));
        for wrong in ["", "d", "0d", "-1d", "14", "14w", "99999d9"] {
            assert_eq!(kept(wrong), None, "{wrong}");
        }
    }
}
