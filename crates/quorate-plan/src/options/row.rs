//! What a row of the table of options says, and what follows from it without a version of etcd or a platform.

use std::fmt;

use super::EtcdOptions;
use crate::version::Minor;

/// An option of etcd that has a field of its own in `spec.etcd`.
///
/// etcd reads its flags when it starts, so every change of an option is one that members are restarted for.
#[derive(Debug, Clone, Copy)]
pub struct EtcdOption {
    /// The field.
    pub field: &'static str,
    /// The flag without dashes, and the minor version from which on etcd has it under that name. One of etcd's features is
    /// written `feature-gates=Name`.
    pub flag: &'static [(Minor, &'static str)],
    /// The values that Quorate gives to etcd.
    pub takes: Takes,
    /// The same in words, behind "use", with etcd's default.
    pub hint: &'static str,
    /// Whether the flag may also stand in `extraArgs`, as long as the field is absent. It has to for every option that
    /// got its field later, or manifests that were valid are so no more.
    pub in_extra_args: bool,
    /// The value in the options of a cluster or a member.
    pub value: fn(&EtcdOptions) -> Option<Value<'_>>,
}

/// The values that an option may have.
#[derive(Debug, Clone, Copy)]
pub enum Takes {
    /// Whole numbers from one to another, and a few beside them.
    Numbers(i64, i64, &'static [i64]),
    /// One of several words.
    Words(&'static [&'static str]),
    /// Durations from one to another: a whole number with ms, s, m or h.
    Durations(&'static str, &'static str),
    /// A text that is judged together with another option.
    Text,
    /// True or false, and what an absent field means.
    Switch(bool),
}

/// The value of an option.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Value<'a> {
    /// A whole number.
    Number(i64),
    /// A text.
    Text(&'a str),
    /// True or false.
    Switch(bool),
}

impl EtcdOption {
    /// The flag of a minor version, without dashes; `None` when that does not have the option.
    pub fn flag_of(&self, minor: Minor) -> Option<&'static str> {
        self.flag.iter().rev().find(|(from, _)| *from <= minor).map(|(_, flag)| *flag)
    }

    /// The oldest minor version that has the option.
    pub fn since(&self) -> Option<Minor> {
        self.flag.first().map(|(from, _)| *from)
    }

    /// The names that the flag has or had. A feature is none.
    pub fn flags(&self) -> impl Iterator<Item = &'static str> {
        self.flag.iter().map(|(_, flag)| *flag).filter(|flag| !flag.contains('='))
    }

    /// Under which names `extraArgs` may have the flag as well: some versions know it as experimental.
    pub fn extra_names(&self) -> Option<[String; 2]> {
        let name = self.flags().last().filter(|_| self.in_extra_args)?;
        Some([name.to_owned(), format!("experimental-{name}")])
    }

    /// The value that options have, in words.
    pub fn said(&self, options: &EtcdOptions) -> String {
        match ((self.value)(options), self.takes) {
            (Some(value), _) => value.to_string(),
            (None, Takes::Switch(absent)) => absent.to_string(),
            (None, _) => "etcd's default".to_owned(),
        }
    }
}

impl Takes {
    /// Whether a value is one of these.
    pub fn allows(self, value: Value<'_>) -> bool {
        match (self, value) {
            (Self::Numbers(from, to, others), Value::Number(number)) => {
                (from..=to).contains(&number) || others.contains(&number)
            }
            (Self::Words(words), Value::Text(text)) => words.contains(&text),
            (Self::Durations(from, to), Value::Text(text)) => {
                let text = milliseconds(text);
                text.is_some() && milliseconds(from) <= text && text <= milliseconds(to)
            }
            (Self::Text, Value::Text(_)) | (Self::Switch(_), Value::Switch(_)) => true,
            _ => false,
        }
    }
}

/// A duration such as 300ms, 5s, 10m or 1h.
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
    let count: i64 = count.parse().ok().filter(|_| count.len() <= DURATION_DIGITS)?;
    Some(count * factor)
}

/// How many digits a duration has at the most.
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
