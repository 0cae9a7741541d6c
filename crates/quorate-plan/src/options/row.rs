//! A row of the options table, and the platform-independent logic that is derived from it.

use std::fmt;

use super::EtcdOptions;
use crate::version::Minor;

/// An etcd option that has a dedicated field in `spec.etcd`.
///
/// etcd reads its flags only at startup, so changing any option causes a rolling restart.
#[derive(Debug, Clone, Copy)]
pub struct EtcdOption {
    /// The name of the field in `spec.etcd`.
    pub field: &'static str,
    /// The flag names without leading dashes, each with the first minor version that uses it. A feature gate
    /// is written as `feature-gates=Name`.
    pub flag: &'static [(Minor, &'static str)],
    /// The values that Quorate accepts.
    pub takes: AllowedValues,
    /// A description of the accepted values and etcd's default, worded to follow "use" in an error message.
    pub hint: &'static str,
    /// Whether the flag is also allowed in `extraArgs` while the field is unset. This must be true for every
    /// newly added option, or existing manifests could become invalid.
    pub in_extra_args: bool,
    /// Reads this option's value from the options of a cluster or member.
    pub value: fn(&EtcdOptions) -> Option<Value<'_>>,
}

/// The values that an option accepts.
#[derive(Debug, Clone, Copy)]
pub enum AllowedValues {
    /// Integers in an inclusive range, plus a list of special values.
    Numbers(i64, i64, &'static [i64]),
    /// One of a list of keywords.
    Words(&'static [&'static str]),
    /// Durations in an inclusive range, written as an integer with the unit ms, s, m or h.
    Durations(&'static str, &'static str),
    /// A string that is validated together with another option.
    Text,
    /// A boolean. Holds the default for an unset field.
    Switch(bool),
}

/// The value of an option.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Value<'a> {
    /// An integer.
    Number(i64),
    /// A string.
    Text(&'a str),
    /// A boolean.
    Switch(bool),
}

impl EtcdOption {
    /// Returns the flag name in a minor version, without leading dashes, or `None` if that version lacks the
    /// option.
    pub fn flag_of(&self, minor: Minor) -> Option<&'static str> {
        self.flag.iter().rev().find(|(from, _)| *from <= minor).map(|(_, flag)| *flag)
    }

    /// Returns the oldest minor version that has the option.
    pub fn since(&self) -> Option<Minor> {
        self.flag.first().map(|(from, _)| *from)
    }

    /// Returns the flag's names in all versions, excluding feature gates.
    pub fn flags(&self) -> impl Iterator<Item = &'static str> {
        self.flag.iter().map(|(_, flag)| *flag).filter(|flag| !flag.contains('='))
    }

    /// Returns the names under which the flag is also allowed in `extraArgs`, with and without the
    /// `experimental-` prefix that some versions use.
    pub fn extra_names(&self) -> Option<[String; 2]> {
        if !self.in_extra_args {
            return None;
        }

        let name = self.flags().last()?;
        Some([name.to_owned(), format!("experimental-{name}")])
    }

    /// Formats this option's value in `options` for a message.
    pub fn said(&self, options: &EtcdOptions) -> String {
        match ((self.value)(options), self.takes) {
            (Some(value), _) => value.to_string(),
            (None, AllowedValues::Switch(default)) => default.to_string(),
            (None, _) => "etcd's default".to_owned(),
        }
    }
}

impl AllowedValues {
    /// Returns whether `value` is accepted.
    pub fn allows(self, value: Value<'_>) -> bool {
        match (self, value) {
            (Self::Numbers(from, to, others), Value::Number(number)) => {
                (from..=to).contains(&number) || others.contains(&number)
            }
            (Self::Words(words), Value::Text(text)) => words.contains(&text),
            (Self::Durations(from, to), Value::Text(text)) => {
                let duration = milliseconds(text);
                duration.is_some() && milliseconds(from) <= duration && duration <= milliseconds(to)
            }
            (Self::Text, Value::Text(_)) | (Self::Switch(_), Value::Switch(_)) => true,
            _ => false,
        }
    }
}

/// Parses a duration such as 300ms, 5s, 10m or 1h into milliseconds.
fn milliseconds(text: &str) -> Option<i64> {
    let (count, unit) = text.split_at(text.find(|c: char| !c.is_ascii_digit())?);
    let factor = match unit {
        "ms" => 1,
        "s" => 1000,
        "m" => 60 * 1000,
        "h" => 60 * 60 * 1000,
        _ => return None,
    };

    // More digits could overflow.
    if count.len() > DURATION_DIGITS {
        return None;
    }

    let count: i64 = count.parse().ok()?;
    Some(count * factor)
}

/// The maximum number of digits in a duration.
pub const DURATION_DIGITS: usize = 6;

impl fmt::Display for Value<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Number(number) => number.fmt(f),
            Self::Text(text) => f.write_str(text),
            Self::Switch(on) => on.fmt(f),
        }
    }
}

impl From<&i64> for Value<'_> {
    fn from(number: &i64) -> Self {
        Self::Number(*number)
    }
}

impl From<&bool> for Value<'_> {
    fn from(on: &bool) -> Self {
        Self::Switch(*on)
    }
}

impl<'a> From<&'a String> for Value<'a> {
    fn from(text: &'a String) -> Self {
        Self::Text(text)
    }
}
