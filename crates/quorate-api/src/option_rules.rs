//! The CEL validation rules of `spec.etcd`. Most are generated from the table in [`quorate_plan::options`].

use kube::core::Rule;
use quorate_plan::{
    options::{
        AllowedValues, DEFAULT_ELECTION, DEFAULT_HEARTBEAT, DURATION_DIGITS, EtcdOption, FEATURE_GATES,
        LOWEST_MILLISECONDS, OPTIONS, Refused, typed_features, typed_flags,
    },
    version::Minor,
};

use super::rules::{list, rule};

/// Returns the rule for the value of one option, or `None` if the option's type is the only constraint.
pub(super) fn allowed_values(option: &EtcdOption) -> Option<Rule> {
    let expression = match option.takes {
        AllowedValues::Numbers(from, to, others) => number_expression(from, to, others),
        AllowedValues::Words(words) => format!("self in {}", list(words)),
        AllowedValues::Durations(from, to) => format!(
            "self.matches('^[0-9]{{1,{DURATION_DIGITS}}}(ms|s|m|h)$') && duration(self) >= duration('{from}') && \
             duration(self) <= duration('{to}')"
        ),
        AllowedValues::Text | AllowedValues::Switch(_) => return None,
    };

    Some(rule(expression, format!("use {}", option.hint)))
}

/// Rejects a value that is meant in seconds. The API server ignores this rule while the value is unchanged.
pub(super) fn not_in_seconds(option: &EtcdOption) -> Option<Rule> {
    let lowest = lowest_milliseconds(option)?;
    Some(rule(format!("self >= {lowest}"), seconds_message(option)))
}

pub(super) fn lowest_milliseconds(option: &EtcdOption) -> Option<i64> {
    LOWEST_MILLISECONDS
        .iter()
        .find(|(field, _)| *field == option.field)
        .map(|(_, lowest)| *lowest)
}

pub(super) fn seconds_message(option: &EtcdOption) -> String {
    format!("the unit is milliseconds, not seconds: use {}", option.hint)
}

fn number_expression(from: i64, to: i64, others: &[i64]) -> String {
    let upper_bound = if to == i64::MAX {
        String::new()
    } else {
        format!(" && self <= {to}")
    };
    let exceptions = if others.is_empty() {
        String::new()
    } else {
        format!("self in {others:?} || ")
    };

    format!("{exceptions}self >= {from}{upper_bound}")
}

/// Rejects options that the etcd version in the spec does not support.
pub(super) fn options_of_version() -> Rule {
    let mut clauses = Vec::new();
    let mut requirements = Vec::new();
    for option in OPTIONS {
        for minor in Minor::ALL.into_iter().filter(|minor| option.flag_of(*minor).is_none()) {
            clauses
                .push(format!("!(has(self.etcd.{}) && self.version.startsWith('{minor}.'))", option.field));
        }
        if let Some(since) = option.since()
            && since > Minor::V3_5
        {
            requirements.push(format!("{} needs etcd {since}", option.field));
        }
    }

    rule(
        format!("!has(self.etcd) || !has(self.version) || ({})", clauses.join(" && ")),
        format!(
            "an option is not supported by this etcd version ({}); remove the option or use a later version",
            requirements.join(", ")
        ),
    )
    .field_path(".etcd")
}

/// Rejects an option that is set both by its field and by its flag in `extraArgs`.
pub(super) fn set_once(option: &EtcdOption) -> Option<Rule> {
    let field = option.field;
    let present = option
        .extra_names()?
        .map(|name| format!("'{name}' in self.extraArgs"))
        .join(" || ");

    Some(rule(
        format!("!has(self.{field}) || !has(self.extraArgs) || !({present})"),
        format!("{field} is also set by its flag in extraArgs: remove the flag"),
    ))
}

pub(super) fn compaction_complete() -> Rule {
    rule(
        "has(self.autoCompactionMode) == has(self.autoCompactionRetention)",
        "autoCompactionMode and autoCompactionRetention must be set together: set both or neither",
    )
}

pub(super) fn compaction_by_revision() -> Rule {
    // In this mode, etcd converts a duration to nanoseconds and uses the result as a number of revisions
    // (parseCompactionRetention).
    rule(
        "!has(self.autoCompactionMode) || self.autoCompactionMode != 'revision' || !has(self.autoCompactionRetention) || \
         self.autoCompactionRetention.matches('^[0-9]+$')",
        "with autoCompactionMode revision, autoCompactionRetention must be a number of revisions such as \
         1000",
    )
    .field_path(".autoCompactionRetention")
}

pub(super) fn compaction_by_time() -> Rule {
    rule(
        "!has(self.autoCompactionMode) || self.autoCompactionMode != 'periodic' || !has(self.autoCompactionRetention) || \
         self.autoCompactionRetention.matches('^([0-9]{1,6}|([0-9]{1,6}[hms])+)$')",
        "with autoCompactionMode periodic, autoCompactionRetention must be a duration of whole hours, \
         minutes and seconds such as 1h or 5m30s, or a number of hours",
    )
    .field_path(".autoCompactionRetention")
}

pub(super) fn election_covers_heartbeats() -> Rule {
    // Divide instead of multiplying, because CEL evaluation fails on integer overflow.
    rule(
        format!(
            "(has(self.heartbeatInterval) ? self.heartbeatInterval : {DEFAULT_HEARTBEAT}) <= \
             (has(self.electionTimeout) ? self.electionTimeout : {DEFAULT_ELECTION}) / 5"
        ),
        format!(
            "electionTimeout (default {DEFAULT_ELECTION}) must be at least five times heartbeatInterval \
             (default {DEFAULT_HEARTBEAT}), or etcd does not start; raise electionTimeout or lower \
             heartbeatInterval"
        ),
    )
}

pub(super) fn flag_names() -> Rule {
    rule(
        "self.all(flag, flag.matches('^[a-z0-9][a-z0-9-]*$'))",
        "a key is not a valid flag name: use lower case without leading dashes, such as max-txn-ops",
    )
}

pub(super) fn flags_allowed(refused: &Refused) -> Rule {
    rule(
        format!("self.all(flag, !(flag in {}))", list(refused.flags)),
        format!("each of these flags {}; remove it: {}", refused.reason, refused.flags.join(", ")),
    )
}

pub(super) fn flags_not_typed() -> Rule {
    let typed = typed_flags();
    let flags: Vec<_> = typed.iter().map(|(flag, _)| *flag).collect();
    let pairs: Vec<_> = typed.iter().map(|(flag, field)| format!("{flag}: {field}")).collect();

    rule(
        format!("self.all(flag, !(flag in {}))", list(&flags)),
        format!(
            "each of these flags has a dedicated field in spec.etcd; use the field: {}",
            pairs.join(", ")
        ),
    )
}

pub(super) fn features_not_typed() -> impl Iterator<Item = Rule> {
    typed_features().map(|(feature, field)| {
        rule(
            format!("!('{FEATURE_GATES}' in self) || !self['{FEATURE_GATES}'].contains('{feature}')"),
            format!("the feature gate {feature} has a dedicated field: use spec.etcd.{field}"),
        )
    })
}

pub(super) fn variable_names() -> Rule {
    rule(
        "self.all(name, name.matches('^[-._a-zA-Z][-._a-zA-Z0-9]*$'))",
        "a key is not a valid environment variable name: use letters, digits, underscores, dots and dashes",
    )
}

pub(super) fn variables_not_etcd() -> Rule {
    rule(
        "self.all(name, !name.startsWith('ETCD_'))",
        "a variable that begins with ETCD_ would shadow an etcd flag; set the flag in extraArgs instead",
    )
}
