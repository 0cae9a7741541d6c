//! Parses flags like Go's `flag` package, so that existing gliderlabs/registrator command lines work.
//!
//! The forms `-x`, `--x`, `-x=v` and `-x v` are accepted, and integers may have a base prefix. Parsing stops
//! at the first argument that is not a flag. Does no I/O.

use std::collections::BTreeMap;

/// The type of a flag's value.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Kind {
    /// A string.
    Text,
    /// A signed integer.
    Integer,
    /// A boolean, which takes a value only in the form `-x=true` or `-x=false`.
    Switch,
}

/// The definition of a flag.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Flag {
    /// The name, without leading hyphens.
    pub name: &'static str,
    /// The type of the value.
    pub kind: Kind,
    /// The default that `-help` shows, or an empty string to show none. Parsing does not apply it.
    pub default: &'static str,
    /// The one-line description that `-help` shows.
    pub help: &'static str,
}

/// A parsed command line: the values of each flag in order, and the positional arguments.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct ParsedArgs {
    values: BTreeMap<&'static str, Vec<String>>,
    /// The positional arguments that follow the flags.
    pub arguments: Vec<String>,
}

/// The reason why parsing stopped.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(crate) enum FlagError {
    /// `-h` or `-help` was given. The caller prints the help and exits successfully.
    #[error("help requested")]
    Help,
    /// A usage error, worded as in Go's `flag` package.
    #[error("{0}")]
    Wrong(String),
}

/// Parses `arguments` against the `known` flags.
///
/// # Errors
/// Returns an error if a flag is unknown, its value is missing or invalid, or help was requested.
pub(crate) fn parse(known: &[Flag], arguments: &[String]) -> Result<ParsedArgs, FlagError> {
    let mut args = ParsedArgs::default();
    let mut rest = arguments.iter();

    while let Some(argument) = rest.next() {
        let is_flag = argument.len() > 1 && argument.starts_with('-');
        if !is_flag {
            args.arguments.push(argument.clone());
            break;
        }
        if argument == "--" {
            break;
        }

        let (flag, inline_value) = parse_flag(known, argument)?;
        let name = flag.name;
        let value = match inline_value {
            Some(value) => value,
            None if flag.kind == Kind::Switch => "true",
            None => rest
                .next()
                .ok_or_else(|| FlagError::Wrong(format!("flag needs an argument: -{name}")))?,
        };

        check_value(flag, value)?;
        args.values.entry(name).or_default().push(value.to_owned());
    }

    args.arguments.extend(rest.cloned());
    Ok(args)
}

/// Returns the flag that an argument names, and the value if the argument has the form `-x=v`.
fn parse_flag<'a>(known: &'a [Flag], argument: &'a str) -> Result<(&'a Flag, Option<&'a str>), FlagError> {
    let word = argument
        .strip_prefix("--")
        .or_else(|| argument.strip_prefix('-'))
        .unwrap_or_default();
    if word.is_empty() || word.starts_with(['-', '=']) {
        return Err(FlagError::Wrong(format!("bad flag syntax: {argument}")));
    }

    let (name, value) = match word.split_once('=') {
        Some((name, value)) => (name, Some(value)),
        None => (word, None),
    };

    match known.iter().find(|flag| flag.name == name) {
        Some(flag) => Ok((flag, value)),
        None if matches!(name, "h" | "help") => Err(FlagError::Help),
        None => Err(FlagError::Wrong(format!("flag provided but not defined: -{name}"))),
    }
}

fn check_value(flag: &Flag, value: &str) -> Result<(), FlagError> {
    let name = flag.name;
    match flag.kind {
        Kind::Switch if boolean(value).is_none() => {
            Err(FlagError::Wrong(format!("invalid boolean value {value:?} for -{name}: parse error")))
        }
        Kind::Integer if integer(value).is_none() => {
            Err(FlagError::Wrong(format!("invalid value {value:?} for flag -{name}: parse error")))
        }
        Kind::Switch | Kind::Integer | Kind::Text => Ok(()),
    }
}

impl ParsedArgs {
    /// Returns the last value of a flag.
    pub(crate) fn text(&self, name: &str) -> Option<&str> {
        self.values.get(name)?.last().map(String::as_str)
    }

    /// Returns the last value of a flag without surrounding whitespace, which env files can leave behind.
    /// Returns `None` if the result is empty.
    pub(crate) fn filled(&self, name: &str) -> Option<String> {
        self.text(name)
            .map(str::trim)
            .filter(|text| !text.is_empty())
            .map(str::to_owned)
    }

    /// Returns all values of a repeatable flag.
    pub(crate) fn all(&self, name: &str) -> &[String] {
        self.values.get(name).map(Vec::as_slice).unwrap_or_default()
    }

    /// Returns the last value of an integer flag.
    pub(crate) fn integer(&self, name: &str) -> Option<i64> {
        integer(self.text(name)?)
    }

    /// Returns whether a boolean flag is set to true.
    pub(crate) fn switch(&self, name: &str) -> bool {
        self.text(name).and_then(boolean).unwrap_or(false)
    }
}

/// Parses a boolean like Go's `strconv.ParseBool`.
fn boolean(text: &str) -> Option<bool> {
    match text {
        "1" | "t" | "T" | "true" | "TRUE" | "True" => Some(true),
        "0" | "f" | "F" | "false" | "FALSE" | "False" => Some(false),
        _ => None,
    }
}

/// Parses an integer like Go's `strconv.ParseInt` with base 0: base prefixes, a leading zero for octal, and
/// underscores between digits.
fn integer(text: &str) -> Option<i64> {
    let (sign, digits) = match text.strip_prefix('-') {
        Some(digits) => ("-", digits),
        None => ("", text.strip_prefix('+').unwrap_or(text)),
    };

    let lower = digits.to_ascii_lowercase();
    let prefixed = [("0x", 16), ("0o", 8), ("0b", 2)]
        .into_iter()
        .find_map(|(prefix, base)| lower.strip_prefix(prefix).map(|digits| (digits, base)));
    let (digits, base) = match prefixed {
        Some((digits, base)) => (digits, base),
        None if lower.len() > 1 && lower.starts_with('0') => (lower.get(1..)?, 8),
        None => (lower.as_str(), 10),
    };

    let has_misplaced_underscore =
        digits.ends_with('_') || digits.contains("__") || (base == 10 && digits.starts_with('_'));
    if has_misplaced_underscore {
        return None;
    }

    let digits = digits.replace('_', "");
    if !digits.bytes().all(|byte| byte.is_ascii_alphanumeric()) {
        return None;
    }

    i64::from_str_radix(&format!("{sign}{digits}"), base).ok()
}
