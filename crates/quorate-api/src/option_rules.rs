//! The rules of `spec.etcd` as CEL. Most follow from the table in [`quorate_plan::options`].

use kube::core::Rule;
use quorate_plan::{
    options::{
        DEFAULT_ELECTION, DEFAULT_HEARTBEAT, DURATION_DIGITS, EtcdOption, FEATURE_GATES, OPTIONS, Refused,
        Takes, typed_features, typed_flags,
    },
    version::Minor,
};

use super::rules::{list, rule};

/// The rule of an option by itself; `None` when its type says all.
pub(super) fn of_option(option: &EtcdOption) -> Option<Rule> {
    let expression = match option.takes {
        Takes::Numbers(from, to, others) => {
            let most = if to == i64::MAX { String::new() } else { format!(" && self <= {to}") };
            let others = if others.is_empty() { String::new() } else { format!("self in {others:?} || ") };
            format!("{others}self >= {from}{most}")
        }
        Takes::Words(words) => format!("self in {}", list(words)),
        Takes::Durations(from, to) => format!(
            "self.matches('^[0-9]{{1,{DURATION_DIGITS}}}(ms|s|m|h)$') && duration(self) >= duration('{from}') && \
             duration(self) <= duration('{to}')"
        ),
        Takes::Text | Takes::Switch(_) => return None,
    };
    Some(rule(expression, format!("use {}", option.hint)))
}

/// No member gets an option that its version of etcd does not have.
pub(super) fn options_of_version() -> Rule {
    let (mut expression, mut needs) = (Vec::new(), Vec::new());
    for option in OPTIONS {
        for minor in Minor::ALL.into_iter().filter(|minor| option.flag_of(*minor).is_none()) {
            expression
                .push(format!("!(has(self.etcd.{}) && self.version.startsWith('{minor}.'))", option.field));
        }
        if let Some(since) = option.since().filter(|since| *since > Minor::V3_5) {
            needs.push(format!("{} needs etcd {since}", option.field));
        }
    }
    rule(
        format!("!has(self.etcd) || !has(self.version) || ({})", expression.join(" && ")),
        format!(
            "an option is newer than the version: {}; remove it, or use a later version",
            needs.join(", ")
        ),
    )
    .field_path(".etcd")
}

/// An option is set once: by its field, or by its flag.
pub(super) fn set_once(option: &EtcdOption) -> Option<Rule> {
    let field = option.field;
    let there = option.extra_names()?.map(|name| format!("'{name}' in self.extraArgs")).join(" || ");
    Some(rule(
        format!("!has(self.{field}) || !has(self.extraArgs) || !({there})"),
        format!("{field} is also set by its flag in extraArgs: remove that"),
    ))
}

pub(super) fn compaction_complete() -> Rule {
    rule(
        "has(self.autoCompactionMode) == has(self.autoCompactionRetention)",
        "autoCompactionMode and autoCompactionRetention go together: set both or neither",
    )
}

pub(super) fn compaction_by_revision() -> Rule {
    // etcd reads a duration here as that many nanoseconds, and takes the count for revisions (parseCompactionRetention).
    rule(
        "!has(self.autoCompactionMode) || self.autoCompactionMode != 'revision' || !has(self.autoCompactionRetention) || \
         self.autoCompactionRetention.matches('^[0-9]+$')",
        "with autoCompactionMode revision, autoCompactionRetention is a number of revisions such as 1000",
    )
    .field_path(".autoCompactionRetention")
}

pub(super) fn compaction_by_time() -> Rule {
    rule(
        "!has(self.autoCompactionMode) || self.autoCompactionMode != 'periodic' || !has(self.autoCompactionRetention) || \
         self.autoCompactionRetention.matches('^([0-9]{1,6}|([0-9]{1,6}[hms])+)$')",
        "with autoCompactionMode periodic, autoCompactionRetention is a duration of whole hours, minutes and seconds \
         such as 1h or 5m30s, or a number of hours",
    )
    .field_path(".autoCompactionRetention")
}

pub(super) fn election_covers_heartbeats() -> Rule {
    // Divided rather than multiplied, since CEL ends with an error when a product overflows.
    rule(
        format!(
            "(has(self.heartbeatInterval) ? self.heartbeatInterval : {DEFAULT_HEARTBEAT}) <= \
             (has(self.electionTimeout) ? self.electionTimeout : {DEFAULT_ELECTION}) / 5"
        ),
        format!(
            "electionTimeout ({DEFAULT_ELECTION} when absent) has to be at least five times heartbeatInterval \
             ({DEFAULT_HEARTBEAT} when absent), or etcd does not start; raise the one or lower the other"
        ),
    )
}

pub(super) fn flag_names() -> Rule {
    rule(
        "self.all(flag, flag.matches('^[a-z0-9][a-z0-9-]*$'))",
        "a key is not the name of a flag: write it in lower case without dashes in front, like max-txn-ops",
    )
}

pub(super) fn flags_allowed(refused: &Refused) -> Rule {
    rule(
        format!("self.all(flag, !(flag in {}))", list(refused.flags)),
        format!("each of these flags {}; remove it: {}", refused.why, refused.flags.join(", ")),
    )
}

pub(super) fn flags_not_typed() -> Rule {
    let typed = typed_flags();
    let flags: Vec<_> = typed.iter().map(|(flag, _)| *flag).collect();
    let pairs: Vec<_> = typed.iter().map(|(flag, field)| format!("{flag}: {field}")).collect();
    rule(
        format!("self.all(flag, !(flag in {}))", list(&flags)),
        format!("each of these flags has a field of its own in spec.etcd; use that: {}", pairs.join(", ")),
    )
}

pub(super) fn features_not_typed() -> impl Iterator<Item = Rule> {
    typed_features().map(|(feature, field)| {
        rule(
            format!("!('{FEATURE_GATES}' in self) || !self['{FEATURE_GATES}'].contains('{feature}')"),
            format!("the feature {feature} has a field of its own: use spec.etcd.{field}"),
        )
    })
}

pub(super) fn variable_names() -> Rule {
    rule(
        "self.all(name, name.matches('^[-._a-zA-Z][-._a-zA-Z0-9]*$'))",
        "a key is not the name of an environment variable: use letters, digits, underscores, dots and dashes",
    )
}

pub(super) fn variables_not_etcd() -> Rule {
    rule(
        "self.all(name, !name.startsWith('ETCD_'))",
        "variables that begin with ETCD_ would shadow flags of etcd; put the flag into extraArgs",
    )
}
