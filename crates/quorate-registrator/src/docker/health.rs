//! Reads the result of a container's health check from `docker inspect`. Does no I/O.
//!
//! Docker sets the status to `unhealthy` when it pauses a container, and leaves it until a check passes. The
//! status is therefore a result only if enough checks have failed in a row.

// Pure code: see clippy.toml.
#![deny(clippy::disallowed_macros, clippy::disallowed_methods, clippy::disallowed_types)]

use jiff::Timestamp;
use serde_json::Value;

use crate::container::{Health, State};

/// Docker's default for `--health-retries`.
const DEFAULT_RETRIES: u64 = 3;

/// Fills in the health of an inspected container.
pub(super) fn read(state: &mut State, inspected: &Value) {
    let status = inspected.pointer("/State/Health/Status").and_then(Value::as_str);
    let failures = inspected.pointer("/State/Health/FailingStreak").and_then(Value::as_u64);
    let retries = match inspected.pointer("/Config/Healthcheck/Retries").and_then(Value::as_u64) {
        None | Some(0) => DEFAULT_RETRIES,
        Some(retries) => retries,
    };

    state.hides_failures = status == Some("unhealthy") && failures.is_some_and(|failures| failures < retries);
    state.health = match status {
        Some("healthy") => Some(Health::Healthy),
        Some("starting") => Some(Health::Starting),
        Some("unhealthy") if !state.hides_failures => Some(Health::Unhealthy),
        Some("unhealthy") if has_passed_recently(inspected, retries) => Some(Health::Healthy),
        Some("unhealthy") => Some(Health::Starting),
        _ => None,
    };
}

/// Returns whether one of the last `count` checks has passed. The log also holds checks of earlier runs.
fn has_passed_recently(inspected: &Value, count: u64) -> bool {
    let Some(started_at) = time(inspected, "/State/StartedAt") else {
        return false;
    };
    let log = inspected.pointer("/State/Health/Log").and_then(Value::as_array);

    log.into_iter()
        .flatten()
        .rev()
        .take(usize::try_from(count).unwrap_or(usize::MAX))
        .filter(|check| time(check, "/Start").is_some_and(|start| start >= started_at))
        .any(|check| check.get("ExitCode").and_then(Value::as_i64) == Some(0))
}

fn time(value: &Value, path: &str) -> Option<Timestamp> {
    value.pointer(path)?.as_str()?.parse().ok()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    /// Returns the health, and whether failures are hidden. The first `earlier` checks precede the run.
    fn health(status: &str, streak: Value, retries: Value, codes: &[i64], earlier: usize) -> (Health, bool) {
        let log = codes.iter().enumerate().map(|(index, code)| {
            // The log is in the daemon's time zone, and the start time is in UTC.
            let hour = if index < earlier { 13 } else { 15 };
            json!({"Start": format!("2026-11-22T{hour}:00:0{index}.5+02:00"), "ExitCode": code})
        });
        let inspected = json!({
            "Config": {"Healthcheck": {"Retries": retries}},
            "State": {
                "StartedAt": "2026-11-22T12:00:00.123456789Z",
                "Health": {"Status": status, "FailingStreak": streak, "Log": Vec::from_iter(log)},
            },
        });

        let mut state = State::default();
        read(&mut state, &inspected);
        (state.health.unwrap(), state.hides_failures)
    }

    #[test]
    fn unhealthy_is_a_result_only_after_enough_failed_checks() {
        for (streak, retries, codes, earlier, expected) in [
            // Paused before the first check, after a passed one, and after a restart.
            (0, 2, [].as_slice(), 0, (Health::Starting, true)),
            (0, 2, &[0], 0, (Health::Healthy, true)),
            (0, 2, &[0, 0], 2, (Health::Starting, true)),
            // Failures in the start period do not count.
            (0, 2, &[1, 1, 1], 0, (Health::Starting, true)),
            (1, 2, &[0, 0, 1], 0, (Health::Healthy, true)),
            (2, 2, &[0, 0, 1, 1], 0, (Health::Unhealthy, false)),
            (2, 0, &[0, 1, 1], 0, (Health::Healthy, true)),
            (3, 0, &[0, 1, 1, 1], 0, (Health::Unhealthy, false)),
            // A restart of the daemon has reset the streak.
            (0, 2, &[0, 1, 1], 0, (Health::Starting, true)),
        ] {
            let found = health("unhealthy", json!(streak), json!(retries), codes, earlier);
            assert_eq!(found, expected, "streak {streak}, {retries} retries, log {codes:?}");
        }
    }

    #[test]
    fn any_other_status_counts_as_reported() {
        assert_eq!(health("unhealthy", Value::Null, Value::Null, &[0], 0), (Health::Unhealthy, false));
        assert_eq!(health("healthy", json!(1), Value::Null, &[1], 0), (Health::Healthy, false));
        // After a restart of the daemon, the log may be outdated.
        assert_eq!(health("starting", json!(0), Value::Null, &[0], 0), (Health::Starting, false));

        for inspected in [json!({}), json!({"State": {"Health": {"Status": "reset"}}})] {
            let mut state = State::default();
            read(&mut state, &inspected);
            assert_eq!(state, State::default());
        }
    }
}
