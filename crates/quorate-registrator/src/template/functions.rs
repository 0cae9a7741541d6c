//! The template functions: those of gliderlabs/registrator, and the Go built-ins that are useful in tags.
//!
//! Some inputs crash gliderlabs/registrator, such as an index into an empty list or an invalid regular
//! expression. Here they only fail the rendering for that container.

use std::cmp::Ordering;

use regex_lite::Regex;
use serde_json::Value;

/// The only function that this module does not implement, because it needs I/O.
pub(super) const HTTP_GET: &str = "httpGet";

/// The other functions of gliderlabs/registrator.
const GLIDERLABS_FUNCTIONS: [&str; 12] = [
    "strSlice",
    "sIndex",
    "mIndex",
    "toUpper",
    "toLower",
    "replace",
    "join",
    "split",
    "splitIndex",
    "matchFirstElement",
    "matchAllElements",
    "jsonParse",
];

/// The supported built-in functions of Go's `text/template`.
const GO_FUNCTIONS: [&str; 14] =
    ["and", "or", "not", "eq", "ne", "lt", "le", "gt", "ge", "len", "index", "print", "println", "printf"];

pub(super) fn is_function(name: &str) -> bool {
    name == HTTP_GET || GLIDERLABS_FUNCTIONS.contains(&name) || GO_FUNCTIONS.contains(&name)
}

/// Calls a function.
pub(super) fn call(name: &str, arguments: &[Value]) -> Result<Value, String> {
    match (name, arguments) {
        ("strSlice", [text, bounds @ ..]) => slice(text_of(text)?, bounds),
        ("sIndex", [at, list]) => nth(integer(at)?, &strings(list)?).map(Value::from),
        ("mIndex", [key, map]) => Ok(map.get(text_of(key)?).cloned().unwrap_or_else(|| Value::from(""))),
        ("toUpper", [text]) => Ok(Value::from(text_of(text)?.to_uppercase())),
        ("toLower", [text]) => Ok(Value::from(text_of(text)?.to_lowercase())),
        ("replace", [count, old, new, text]) => replace(count, text_of(old)?, text_of(new)?, text_of(text)?),
        ("join", [separator, list]) => Ok(Value::from(strings(list)?.join(text_of(separator)?))),
        ("split", [separator, text]) => Ok(Value::from(parts(text_of(separator)?, text_of(text)?))),
        ("splitIndex", [at, separator, text]) => {
            nth(integer(at)?, &parts(text_of(separator)?, text_of(text)?)).map(Value::from)
        }
        ("matchFirstElement", [pattern, list]) => {
            let first = matching(pattern, list)?.into_iter().next().unwrap_or_default();
            Ok(Value::from(first))
        }
        ("matchAllElements", [pattern, list]) => Ok(Value::from(matching(pattern, list)?)),
        ("jsonParse", [json, path]) => json_parse(text_of(json)?, text_of(path)?),
        ("and", [head @ .., last]) => Ok(head.iter().find(|item| !is_truthy(item)).unwrap_or(last).clone()),
        ("or", [head @ .., last]) => Ok(head.iter().find(|item| is_truthy(item)).unwrap_or(last).clone()),
        ("not", [value]) => Ok(Value::Bool(!is_truthy(value))),
        ("eq", [value, others @ ..]) if !others.is_empty() => Ok(Value::Bool(others.contains(value))),
        ("ne", [left, right]) => Ok(Value::Bool(left != right)),
        ("lt", [left, right]) => Ok(Value::Bool(compare(left, right)?.is_lt())),
        ("le", [left, right]) => Ok(Value::Bool(compare(left, right)?.is_le())),
        ("gt", [left, right]) => Ok(Value::Bool(compare(left, right)?.is_gt())),
        ("ge", [left, right]) => Ok(Value::Bool(compare(left, right)?.is_ge())),
        ("len", [value]) => length(value),
        ("index", [value, keys @ ..]) => keys.iter().try_fold(value.clone(), |value, key| index(&value, key)),
        ("print", values) => Ok(Value::from(values.iter().map(show).collect::<String>())),
        ("println", values) => {
            let words: Vec<String> = values.iter().map(show).collect();
            Ok(Value::from(words.join(" ") + "\n"))
        }
        ("printf", [format, values @ ..]) => printf(text_of(format)?, values),
        _ => Err(format!("wrong number of arguments: {}", arguments.len())),
    }
}

/// Formats a value as Go prints it.
pub(super) fn show(value: &Value) -> String {
    match value {
        Value::Null => "<no value>".to_owned(),
        Value::String(text) => text.clone(),
        Value::Bool(_) | Value::Number(_) => value.to_string(),
        Value::Array(items) => {
            let words: Vec<String> = items.iter().map(show).collect();
            format!("[{}]", words.join(" "))
        }
        Value::Object(map) => {
            let pairs: Vec<String> =
                map.iter().map(|(key, value)| format!("{key}:{}", show(value))).collect();
            format!("map[{}]", pairs.join(" "))
        }
    }
}

/// Returns whether a value counts as true, which means that it is not false, empty, zero or null.
pub(super) fn is_truthy(value: &Value) -> bool {
    match value {
        Value::Null => false,
        Value::Bool(value) => *value,
        Value::Number(number) => number.as_f64() != Some(0.0),
        Value::String(text) => !text.is_empty(),
        Value::Array(items) => !items.is_empty(),
        Value::Object(map) => !map.is_empty(),
    }
}

/// Returns a value as a string. Null counts as empty, because a Go map yields an empty string for a missing
/// key.
pub(super) fn text_of(value: &Value) -> Result<&str, String> {
    match value {
        Value::String(text) => Ok(text),
        Value::Null => Ok(""),
        other => Err(format!("{} is not a string", show(other))),
    }
}

fn integer(value: &Value) -> Result<i64, String> {
    value.as_i64().ok_or_else(|| format!("{} is not an integer", show(value)))
}

fn strings(list: &Value) -> Result<Vec<String>, String> {
    match list {
        Value::Array(items) => items.iter().map(|item| text_of(item).map(str::to_owned)).collect(),
        Value::Null => Ok(Vec::new()),
        other => Err(format!("{} is not a list", show(other))),
    }
}

fn parts(separator: &str, text: &str) -> Vec<String> {
    match separator {
        // Go splits into characters, while Rust would add an empty string at both ends.
        "" => text.chars().map(String::from).collect(),
        _ => text.split(separator).map(str::to_owned).collect(),
    }
}

/// Replaces the first `count` occurrences of `old`, or all of them if `count` is negative.
fn replace(count: &Value, old: &str, new: &str, text: &str) -> Result<Value, String> {
    if new.len().saturating_mul(text.len()) > 1 << 22 {
        return Err("the result would be too long".to_owned());
    }

    let result = match usize::try_from(integer(count)?) {
        Ok(count) => text.replacen(old, new, count),
        Err(_) => text.replace(old, new),
    };
    Ok(Value::from(result))
}

/// Returns an element of a list. A negative index counts from the end, and an out-of-range index is clamped.
fn nth(at: i64, list: &[String]) -> Result<String, String> {
    let distance = usize::try_from(at.unsigned_abs()).unwrap_or(usize::MAX);
    let element = if at < 0 {
        list.get(list.len().saturating_sub(distance))
    } else {
        list.get(distance).or(list.last())
    };

    element.cloned().ok_or_else(|| "the list is empty".to_owned())
}

/// Returns `text[from:to]`, with byte offsets as in gliderlabs/registrator.
fn slice(text: &str, bounds: &[Value]) -> Result<Value, String> {
    let substring = match bounds {
        [from] => text.get(offset(from)?..),
        [from, to] => {
            let to = offset(to)?;
            let from = offset(from)?;
            if to < from {
                text.get(from..)
            } else {
                text.get(from..to)
            }
        }
        _ => None,
    };

    Ok(Value::from(substring.unwrap_or(text)))
}

fn offset(value: &Value) -> Result<usize, String> {
    let at = integer(value)?;
    usize::try_from(at).map_err(|_| format!("{at} is negative"))
}

fn matching(pattern: &Value, list: &Value) -> Result<Vec<String>, String> {
    let pattern = text_of(pattern)?;
    let pattern =
        Regex::new(pattern).map_err(|error| format!("invalid regular expression {pattern:?}: {error}"))?;
    Ok(strings(list)?.into_iter().filter(|string| pattern.is_match(string)).collect())
}

/// Extracts a value from a JSON document. The components of `path` are separated by `::`.
fn json_parse(json: &str, path: &str) -> Result<Value, String> {
    let document: Value = serde_json::from_str(json).map_err(|error| format!("invalid JSON: {error}"))?;

    let mut value = &document;
    for name in path.split("::") {
        let position = name.strip_prefix('[').and_then(|name| name.strip_suffix(']'));
        let next = match position.and_then(|position| position.parse::<usize>().ok()) {
            Some(position) => value.get(position),
            None => value.get(name),
        };
        match next {
            Some(next) => value = next,
            None => return Ok(Value::from("")),
        }
    }

    Ok(match value {
        Value::String(text) => Value::from(text.as_str()),
        other => Value::from(other.to_string()),
    })
}

fn compare(left: &Value, right: &Value) -> Result<Ordering, String> {
    match (left, right) {
        (Value::String(left), Value::String(right)) => Ok(left.cmp(right)),
        (Value::Number(left), Value::Number(right)) => left
            .as_f64()
            .zip(right.as_f64())
            .and_then(|(left, right)| left.partial_cmp(&right))
            .ok_or_else(|| "cannot compare these numbers".to_owned()),
        _ => Err(format!("cannot compare {} and {}", show(left), show(right))),
    }
}

fn length(value: &Value) -> Result<Value, String> {
    match value {
        Value::Null => Ok(Value::from(0)),
        Value::String(text) => Ok(Value::from(text.len())),
        Value::Array(items) => Ok(Value::from(items.len())),
        Value::Object(map) => Ok(Value::from(map.len())),
        other => Err(format!("{} has no length", show(other))),
    }
}

fn index(value: &Value, key: &Value) -> Result<Value, String> {
    match (value, key) {
        (Value::Null, _) => Ok(Value::Null),
        (Value::Object(map), Value::String(key)) => {
            Ok(map.get(key).cloned().unwrap_or_else(|| Value::from("")))
        }
        (Value::Array(items), key) => {
            let at = usize::try_from(integer(key)?).unwrap_or(usize::MAX);
            items.get(at).cloned().ok_or_else(|| format!("index {at} is out of range"))
        }
        _ => Err(format!("cannot index {} with {}", show(value), show(key))),
    }
}

/// Implements `printf` for the verbs `%s`, `%v`, `%d`, `%q` and `%%`.
fn printf(format: &str, values: &[Value]) -> Result<Value, String> {
    let mut values = values.iter();
    let mut text = String::new();
    let mut characters = format.chars();

    while let Some(character) = characters.next() {
        if character != '%' {
            text.push(character);
            continue;
        }

        match characters.next() {
            Some('%') => text.push('%'),
            Some(verb @ ('s' | 'v' | 'd' | 'q')) => {
                let value = values.next().ok_or_else(|| format!("missing argument for %{verb}"))?;
                match verb {
                    'q' => text.push_str(&format!("{:?}", show(value))),
                    _ => text.push_str(&show(value)),
                }
            }
            other => return Err(format!("unsupported verb %{}", other.unwrap_or(' '))),
        }
    }

    Ok(Value::from(text))
}
