//! Validation of `spec.etcd`.

use std::collections::BTreeMap;

use quorate_plan::{
    EtcdOptions, EtcdVersion,
    options::{
        DEFAULT_ELECTION, DEFAULT_HEARTBEAT, EtcdOption, OPTIONS, Value, refused_flag, refused_value,
        refused_variable,
    },
};

use super::{Problems, rules};
use crate::{EtcdSpec, option_rules};

/// Validates the options and returns them in normalized form. The result is valid only if no problem was
/// added.
pub(super) fn check(EtcdSpec(etcd): &EtcdSpec, problems: &mut Problems) -> EtcdOptions {
    for option in OPTIONS {
        check_option(option, etcd, problems);
    }
    check_timing(etcd, problems);
    check_compaction(etcd, problems);
    check_map("spec.etcd.extraArgs", &etcd.extra_args, refused_argument, problems);
    check_map("spec.etcd.extraEnv", &etcd.extra_env, |name, _| refused_variable(name), problems);

    // An explicit true is no reason to restart members. Platforms read it from the spec at each start.
    EtcdOptions {
        initial_corruption_check: etcd.initial_corruption_check.filter(|check| !check),
        ..etcd.clone()
    }
}

pub(super) fn log_level_warning(options: &EtcdOptions) -> Option<String> {
    let requested = options.log_level.as_deref()?;
    let effective = options.effective_log_level()?;
    if requested == effective {
        return None;
    }

    Some(format!(
        "spec.etcd.logLevel {requested} acts as {effective}, because Quorate needs etcd's warnings to repair a corrupt member"
    ))
}

fn check_option(option: &EtcdOption, etcd: &EtcdOptions, problems: &mut Problems) {
    let Some(value) = (option.value)(etcd) else {
        return;
    };

    if !option.takes.allows(value) {
        let value = match value {
            Value::Text(text) => format!("{text:?}"),
            value => value.to_string(),
        };
        problems.add(
            format!("spec.etcd.{}", option.field),
            format!("{value} is not allowed: use {}", option.hint),
        );
    }

    if let Some(flags) = option.extra_names()
        && flags.iter().any(|flag| etcd.extra_args.contains_key(flag))
    {
        problems.add(
            "spec.etcd.extraArgs",
            format!("{} is also set by its flag in extraArgs: remove the flag", option.field),
        );
    }
}

fn refused_argument(flag: &str, value: &str) -> Option<String> {
    refused_flag(flag).or_else(|| refused_value(flag, value))
}

/// Rejects options that the given etcd version does not support.
pub(super) fn check_version(EtcdSpec(etcd): &EtcdSpec, version: EtcdVersion, problems: &mut Problems) {
    for option in OPTIONS.iter().filter(|option| (option.value)(etcd).is_some()) {
        if option.flag_of(version.minor()).is_none()
            && let Some(since) = option.since()
        {
            let field = option.field;
            problems.add(
                format!("spec.etcd.{field}"),
                format!(
                    "{field} needs etcd {since}, but the version is {version}; remove the option or use a \
                     later version"
                ),
            );
        }
    }
}

/// Rejects a new value that is meant in seconds. `old` is `None` for a new cluster.
pub(super) fn check_update(old: Option<&EtcdSpec>, EtcdSpec(new): &EtcdSpec, problems: &mut Problems) {
    for option in OPTIONS {
        let value = (option.value)(new);
        let is_unchanged = old.is_some_and(|EtcdSpec(old)| (option.value)(old) == value);

        if let Some(lowest) = option_rules::lowest_milliseconds(option)
            && let Some(Value::Number(number)) = value
            && number < lowest
            && !is_unchanged
        {
            problems.add(format!("spec.etcd.{}", option.field), option_rules::seconds_message(option));
        }
    }
}

/// Checks the ratio of election timeout to heartbeat interval that etcd's `embed.Config.Validate` requires.
fn check_timing(etcd: &EtcdOptions, problems: &mut Problems) {
    let heartbeat = etcd.heartbeat_interval.unwrap_or(DEFAULT_HEARTBEAT);
    let election = etcd.election_timeout.unwrap_or(DEFAULT_ELECTION);

    if heartbeat > election / 5 {
        let default_note = |specified: Option<i64>| if specified.is_some() { "" } else { ", etcd's default" };
        problems.add(
            "spec.etcd.electionTimeout",
            format!(
                "electionTimeout ({election}{}) must be at least five times heartbeatInterval \
                 ({heartbeat}{}), or etcd does not start; raise electionTimeout or lower heartbeatInterval",
                default_note(etcd.election_timeout),
                default_note(etcd.heartbeat_interval),
            ),
        );
    }
}

fn check_compaction(etcd: &EtcdOptions, problems: &mut Problems) {
    let (present, absent) = match (&etcd.auto_compaction_mode, &etcd.auto_compaction_retention) {
        (None, None) => return,
        (Some(mode), Some(retention)) => return check_retention(mode, retention, problems),
        (Some(_), None) => ("Mode", "Retention"),
        (None, Some(_)) => ("Retention", "Mode"),
    };

    problems.add(
        "spec.etcd",
        format!(
            "autoCompactionMode and autoCompactionRetention must be set together: add \
             autoCompaction{absent} or remove autoCompaction{present}"
        ),
    );
}

fn check_retention(mode: &str, retention: &str, problems: &mut Problems) {
    let (is_valid, expected) = match mode {
        "revision" => (is_count(retention), "a number of revisions such as 1000"),
        "periodic" => (
            is_duration(retention),
            "a duration of whole hours, minutes and seconds such as 1h or 5m30s, or a number of hours",
        ),
        _ => return,
    };

    if !is_valid || retention.len() > rules::WORD_LENGTH {
        problems.add(
            "spec.etcd.autoCompactionRetention",
            format!(
                "{retention:?} is not valid: with autoCompactionMode {mode}, autoCompactionRetention must be \
                 {expected}"
            ),
        );
    }
}

fn is_count(text: &str) -> bool {
    !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit())
}

/// Returns whether `text` is a number of hours, or a sequence of numbers with the units h, m or s. Each
/// number is limited to six digits so that it cannot overflow in etcd.
fn is_duration(text: &str) -> bool {
    let is_short_count = |digits: &str| digits.len() <= 6 && is_count(digits);
    match text.strip_suffix(['h', 'm', 's']) {
        Some(parts) => parts.split(['h', 'm', 's']).all(is_short_count),
        None => is_short_count(text),
    }
}

pub(super) fn check_map(
    field: &str,
    map: &BTreeMap<String, String>,
    refused: impl Fn(&str, &str) -> Option<String>,
    problems: &mut Problems,
) {
    if map.len() > rules::MAP_SIZE {
        problems.add(field, format!("{} entries are too many: use at most {}", map.len(), rules::MAP_SIZE));
    }

    for (key, value) in map {
        if let Some(reason) = refused(key, value) {
            problems.add(field, reason);
        }
        if value.chars().count() > rules::MAP_VALUE_LENGTH {
            problems.add(
                format!("{field}.{key}"),
                format!("the value is too long: use at most {} characters", rules::MAP_VALUE_LENGTH),
            );
        }
    }
}
