//! Redacts the values of etcd's flags.

use super::message::{REDACTED, message};

/// The flags whose values are names, addresses or keywords.
const NAMES: &[&str] = &[
    "auto-compaction-mode",
    "backend-bbolt-freelist-type",
    "cipher-suites",
    "data-dir",
    "feature-gates",
    "initial-cluster",
    "initial-cluster-state",
    "log-level",
    "log-outputs",
    "logger",
    "metrics",
    "name",
    "tls-max-version",
    "tls-min-version",
    "v2-deprecation",
];
/// The endings of the flags whose values are addresses or paths.
const LOCATIONS: &[&str] = &["-file", "-urls"];
/// The endings of the flags whose values are numbers or durations.
const AMOUNTS: &[&str] = &[
    "-bytes",
    "-cost",
    "-count",
    "-duration",
    "-entries",
    "-interval",
    "-learners",
    "-limit",
    "-megabytes",
    "-ops",
    "-retention",
    "-streams",
    "-time",
    "-timeout",
    "-ttl",
];

/// Redacts an argument of the form `--name=value`.
pub fn flag(argument: &str) -> String {
    match argument.strip_prefix("--").and_then(|flag| flag.split_once('=')) {
        Some((name, value)) => format!("--{name}={}", flag_value(name, value)),
        None => REDACTED.to_owned(),
    }
}

/// Redacts the value of the flag `name`.
pub(super) fn flag_value(name: &str, value: &str) -> String {
    let has_suffix = |suffixes: &[&str]| suffixes.iter().any(|suffix| name.ends_with(suffix));
    let is_amount = value.chars().all(|c| c.is_ascii_digit() || ".hmsunµ".contains(c));

    let is_kept = NAMES.contains(&name)
        || has_suffix(LOCATIONS)
        || (has_suffix(AMOUNTS) && is_amount)
        || matches!(value, "true" | "false");
    if is_kept { message(value) } else { REDACTED.to_owned() }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_known_kinds_of_flags_keep_their_values() {
        for retained in
            ["--name=demo-a", "--key-file=/tls/tls.key", "--max-txn-ops=256", "--enable-pprof=true"]
        {
            assert_eq!(flag(retained), retained);
        }
        for (name, value) in [
            ("initial-cluster-token", "demo"),
            ("discovery-password", "1234"),
            ("auth-token", "jwt,priv-key=a"),
            ("max-txn-ops", "hunter2"),
            ("of-a-later-version", "a"),
        ] {
            assert_eq!(flag(&format!("--{name}={value}")), format!("--{name}=[redacted]"));
        }
    }
}
