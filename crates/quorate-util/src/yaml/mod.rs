//! Reads and writes all of Quorate's YAML, so that every file follows the same rules as kubectl and the API
//! server. A string in place of a number, a number in place of a string and a duplicate key are errors.
//!
//! This module does no I/O.

mod documents;
mod encoding;
mod lookalikes;
mod outline;

use std::fmt;

use serde::{Deserialize, Serialize, de::DeserializeOwned};
use serde_saphyr::{Location, MessageFormatter, UserMessageFormatter, budget::BudgetBreach};

pub use documents::{Document, documents, split};
pub use encoding::decode;
pub use outline::{Node, Shape, outline};

/// The deepest nesting of objects and lists.
const MAX_DEPTH: usize = 64;
/// The most keys and values in a document, counting those that an alias repeats.
const MAX_VALUES: usize = 250_000;

/// A position in a text. Lines and columns start at 1.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Position {
    /// The line number.
    pub line: u64,
    /// The column, in characters.
    pub column: u64,
}

impl fmt::Display for Position {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "line {}, column {}", self.line, self.column)
    }
}

/// An error while parsing or serializing YAML.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Error {
    /// The position of the error, if known.
    pub at: Option<Position>,
    /// The error message, without the position.
    pub message: String,
    /// The name of the missing field, if that is the error. `at` then points into the object that lacks it.
    pub missing: Option<&'static str>,
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.at {
            Some(at) => write!(f, "{at}: {}", self.message),
            None => f.write_str(&self.message),
        }
    }
}

impl std::error::Error for Error {}

/// An [`Error`] with its kind, for a caller that can give better advice for some kinds.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ParseError {
    /// The position and the message.
    pub error: Error,
    /// What is wrong.
    pub kind: ErrorKind,
}

/// The kind of a [`ParseError`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ErrorKind {
    /// A key occurs twice in one object.
    DuplicateKey,
    /// A number or a boolean is in the place of a string.
    NeedsQuotes,
    /// A value does not have the described type, such as "an integer".
    WrongType(String),
    /// Any other error.
    Other,
}

impl From<Error> for ParseError {
    fn from(error: Error) -> Self {
        Self { error, kind: ErrorKind::Other }
    }
}

/// Parses a single YAML or JSON document.
///
/// # Errors
/// Returns an error if the text is not YAML, has a duplicate key or several documents, or does not match `T`.
pub fn from_str<T: DeserializeOwned>(text: &str) -> Result<T, Error> {
    parse(text).map_err(|error| error.error)
}

/// Like [`from_str`], with the kind of the error.
///
/// # Errors
/// See [`from_str`].
pub fn parse<T: DeserializeOwned>(text: &str) -> Result<T, ParseError> {
    serde_saphyr::from_str_with_options(text, options()).map_err(|error| {
        let error = ParseError::new(&error);
        let cause = lookalikes::cause(text).or_else(|| lookalikes::unquoted(text, error.error.at?));
        cause.map_or(error, ParseError::from)
    })
}

/// Parses a single user-written document, and also returns the paths of the fields that `T` does not have.
///
/// # Errors
/// Fails like [`from_str`], and also if a value is in typographic quotes.
pub fn parse_with_ignored<T: DeserializeOwned>(text: &str) -> Result<(T, Vec<String>), ParseError> {
    lookalikes::refuse_quotes(text)?;
    let WithIgnored { value, ignored } = parse(text)?;
    Ok((value, ignored))
}

/// Serializes a value as YAML that all parsers interpret alike, including YAML 1.1 parsers such as kubectl's.
///
/// # Errors
/// Returns an error if the value cannot be represented, such as a map whose keys are maps.
pub fn to_string<T: Serialize>(value: &T) -> Result<String, Error> {
    serde_saphyr::to_string(value).map_err(|error| Error {
        at: None,
        message: error.to_string(),
        missing: None,
    })
}

fn options() -> serde_saphyr::Options {
    serde_saphyr::options! {
        // Reject a number or a boolean where a string is expected, as the API server does.
        no_schema: true,
        with_snippet: false,
        // The number of values bounds the work, however many of them are anchors, aliases or merge keys.
        budget: serde_saphyr::budget! {
            max_depth: MAX_DEPTH,
            max_nodes: MAX_VALUES,
            max_anchors: MAX_VALUES,
            max_aliases: MAX_VALUES,
            max_merge_keys: MAX_VALUES,
            enforce_alias_anchor_ratio: false,
        },
    }
}

impl ParseError {
    fn new(error: &serde_saphyr::Error) -> Self {
        use serde_saphyr::Error as E;

        let mut cause = error.without_snippet();
        while let E::AliasError { error, .. } = cause {
            cause = error;
        }

        let wrong_type = |expected: &str| {
            let expected = describe_type(expected);
            (ErrorKind::WrongType(expected.to_owned()), format!("this is not {expected}"))
        };
        let (kind, message) = match cause {
            E::InvalidScalar { ty, .. } => wrong_type(ty),
            E::SerdeInvalidType { expected, .. } => wrong_type(expected),
            E::QuotingRequired { value, .. } => {
                (ErrorKind::NeedsQuotes, format!("expected a string: write it in quotes, \"{value}\""))
            }
            E::DuplicateMappingKey { key: Some(key), .. } => {
                (ErrorKind::DuplicateKey, format!("duplicate key {key}; remove one of them"))
            }
            E::NullIntoString { .. } => {
                (ErrorKind::Other, "expected a string, but the value is empty".into())
            }
            E::Unexpected { expected, .. } => {
                (ErrorKind::Other, format!("expected {}", describe_type(expected)))
            }
            _ if is_too_deep(cause) => {
                (ErrorKind::Other, format!("objects and lists are nested more than {MAX_DEPTH} levels deep"))
            }
            E::Budget { .. } | E::AliasReplayLimitExceeded { .. } => (
                ErrorKind::Other,
                format!(
                    "with its aliases expanded, the document has more than {MAX_VALUES} keys and values, or 64 MiB of text"
                ),
            ),
            other => (ErrorKind::Other, UserMessageFormatter.format_message(other).into_owned()),
        };

        let missing = match cause {
            E::SerdeMissingField { field, .. } => Some(*field),
            _ => None,
        };
        let at = cause.location().filter(|at| *at != Location::UNKNOWN);
        let at = at.map(|at| Position { line: at.line(), column: at.column() });
        Self { error: Error { at, message, missing }, kind }
    }
}

fn is_too_deep(error: &serde_saphyr::Error) -> bool {
    use serde_saphyr::{
        Error as E, ExternalMessageSource::Parser, granit_parser::ErrorKind::RecursionLimitExceeded,
    };

    match error {
        E::Budget { breach: BudgetBreach::Depth { .. }, .. } | E::AliasReplayStackDepthExceeded { .. } => {
            true
        }
        E::ExternalMessage { source, .. } => {
            matches!(&**source, Parser(error) if *error.kind() == RecursionLimitExceeded)
        }
        _ => false,
    }
}

/// Translates the parser's name of an expected type for use in an error message.
fn describe_type(expected: &str) -> &str {
    match expected {
        "i64" | "u64" | "i32" | "u32" | "u8" => "an integer",
        "f64" | "f32" => "a number",
        "bool" | "boolean" => "true or false",
        "mapping start" => "an object",
        "sequence start" => "a list",
        "string scalar" => "a string",
        other => other,
    }
}

/// A deserialized value, with the paths of the fields that its type ignored.
struct WithIgnored<T> {
    value: T,
    ignored: Vec<String>,
}

impl<'de, T: Deserialize<'de>> Deserialize<'de> for WithIgnored<T> {
    fn deserialize<D: serde::Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let mut ignored = Vec::new();
        let value = serde_ignored::deserialize(deserializer, |path| {
            // serde_ignored adds a question mark to the path for each Option.
            ignored.push(path.to_string().replace("?.", "").replace(".?", ""));
        })?;
        Ok(Self { value, ignored })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeMap;

    #[derive(Debug, Deserialize)]
    #[expect(dead_code, reason = "only reading it is tested")]
    struct Sample {
        count: i64,
        name: Option<String>,
        #[serde(default)]
        lit: bool,
        inner: Option<BTreeMap<String, String>>,
        list: Option<Vec<String>>,
    }

    #[test]
    fn errors_have_a_position_and_a_plain_message() {
        let table = [
            ("count: three", "line 1, column 8: this is not an integer"),
            ("count: 3.5", "line 1, column 8: this is not an integer"),
            ("count:", "line 1, column 6: this is not an integer"),
            ("name: x", "missing field `count`"),
            ("count: 1\nname: 5", "line 2, column 7: expected a string: write it in quotes, \"5\""),
            (
                "count: 1\ninner: {a: true}",
                "line 2, column 12: expected a string: write it in quotes, \"true\"",
            ),
            ("count: 1\ninner: {a: }", "expected a string, but the value is empty"),
            ("count: 1\ncount: 2", "line 2, column 1: duplicate key count; remove one of them"),
            ("count: 1\ninner: {a: x, a: y}", "duplicate key a"),
            ("count: 1\ninner: [x]", "line 2, column 8: expected an object"),
            ("count: 1\ninner: x", "line 2, column 8: expected an object"),
            ("count: 1\nlist: {a: b}", "line 2, column 7: expected a list"),
            ("count: 1\nlist: a", "line 2, column 7: expected a list"),
            ("count: 1\nname: [a]", "line 2, column 7: expected a string"),
            ("count: 1\nlit: 3", "line 2, column 6: this is not true or false"),
            ("count: [1", "line 1"),
            ("count: 1\n---\ncount: 2", "line 3, column 1: only single YAML document expected"),
            ("count: 99999999999999999999", "line 1, column 8: this is not an integer"),
        ];
        let mut wrong = Vec::new();
        for (text, expected) in table {
            let error = from_str::<Sample>(text).unwrap_err();
            if !error.to_string().contains(expected) {
                wrong.push(format!("{text:?}: {error} ({error:?})"));
            }
        }
        assert!(wrong.is_empty(), "{}", wrong.join("\n"));
    }

    #[test]
    fn a_refusal_names_the_limit() {
        let read =
            |text: &str| from_str::<serde::de::IgnoredAny>(text).map(drop).map_err(|error| error.message);

        assert_eq!(read(&format!("a: &x 1\nb: [{}]", "*x, ".repeat(5000))), Ok(()));
        let nested = |depth| format!("{}{}", "[".repeat(depth), "]".repeat(depth));
        assert_eq!(read(&nested(MAX_DEPTH)), Ok(()));
        for depth in [MAX_DEPTH + 1, 100_000] {
            assert_eq!(
                read(&nested(depth)),
                Err("objects and lists are nested more than 64 levels deep".into())
            );
        }

        let level = |n: usize| format!("l{n}: &l{n} [{}]\n", format!("*l{}, ", n - 1).repeat(10));
        let bomb = format!("l0: &l0 x\n{}", String::from_iter((1..10).map(level)));
        let message = read(&bomb).unwrap_err();
        assert!(message.contains("more than 250000 keys and values"), "{message}");
    }

    #[test]
    fn ignored_fields_are_listed_with_their_paths() {
        #[derive(Deserialize)]
        struct Outer {
            #[expect(dead_code, reason = "only reading it is tested")]
            sample: Option<Sample>,
        }
        let text = "sample: {count: 1, size: 2}\nother: {deep: 1}";
        let (_, ignored) = parse_with_ignored::<Outer>(text).unwrap();
        assert_eq!(ignored, ["sample.size", "other"]);
    }

    #[test]
    fn ambiguous_strings_are_quoted() {
        let texts =
            ["yes", "on", "y", "null", "~", "3", "0x1f", "1e3", "1_000", "012", "1:30", "2026-01-01", ""];
        let value: BTreeMap<String, String> =
            texts.iter().map(|text| ((*text).to_owned(), (*text).to_owned())).collect();
        let written = to_string(&value).unwrap();
        assert_eq!(from_str::<BTreeMap<String, String>>(&written).unwrap(), value);
        assert!(written.lines().all(|line| line.ends_with(['"', '\''])), "{written}");
    }

    #[test]
    fn long_and_unusual_strings_round_trip() {
        for text in
            ["a\nb", "a\nb\n", "  lead", "trail  ", "a: b # c", "'\"\\", &"long words ".repeat(40), "\ttab"]
        {
            let value = BTreeMap::from([("k".to_owned(), text.to_owned())]);
            let written = to_string(&value).unwrap();
            assert_eq!(from_str::<BTreeMap<String, String>>(&written).unwrap(), value, "{written}");
        }
    }
}
