//! Redacts logs: etcd's JSON lines, Go's crash output, and Quorate's own lines in both formats.

use jiff::Timestamp;
use serde_json::{Map, Value};

use super::message::{REDACTED, message};

/// The fields that come first in a line, in this order.
const FIRST: [&str; 5] = ["ts", "timestamp", "level", "msg", "message"];
/// The other fields of etcd's log that keep their strings. etcd logs keys and values in `request`, `request content`,
/// `detail`, `steps`, `key` and others, its flags in `args`, and what clients claim in `user-name` and `token`.
const FIELDS: &[&str] = &[
    "address",
    "alarm",
    "auto-compaction-mode",
    "auto-compaction-retention",
    "caller",
    "dir",
    "dir-type",
    "duration",
    "end",
    "entry-type",
    "error",
    "from",
    "git-sha",
    "go-arch",
    "go-os",
    "initial-cluster",
    "initial-cluster-state",
    "job",
    "logger",
    "member",
    "message-type",
    "name",
    "operation",
    "peer",
    "prefix",
    "reason",
    "remote",
    "response type",
    "round-tripper-name",
    "server-name",
    "signal",
    "size",
    "start",
    "start time",
    "status",
    "time spent",
    "to",
    "took",
    "type",
    "urls",
];
/// The endings of more such fields.
const SUFFIXES: &[&str] = &[
    "-addr",
    "-address",
    "-dir",
    "-duration",
    "-id",
    "-ids",
    "-interval",
    "-size",
    "-size-in-use",
    "-timeout",
    "-url",
    "-urls",
    "-version",
];
/// The beginnings of the plain lines with which Go, etcd, Quorate and systemd report a failure.
const FAILURES: &[&str] = &[
    "panic: ",
    "\tpanic: ",
    "fatal error: ",
    "runtime: ",
    "[signal ",
    "SIGBUS: ",
    "SIGSEGV: ",
    "goroutine ",
    "flag provided but not defined: ",
    "invalid value \"",
    "invalid boolean value \"",
    "quorate: ",
    "quorate.service: ",
    "thread '",
];
/// The levels of Quorate's log that are kept. Below them, libraries log requests and responses.
const LEVELS: [&str; 3] = ["INFO", "WARN", "ERROR"];

/// Redacts the complete lines among the last `limit` bytes of a log. Lines of an unknown format are only counted.
pub fn log(text: &str, limit: usize) -> String {
    let mut lines = text.lines();
    let mut retained = String::new();
    if let Some(excess) = text.len().checked_sub(limit) {
        lines = text.get(text.ceil_char_boundary(excess)..).unwrap_or_default().lines();
        lines.next();
        retained += "[earlier lines omitted]\n";
    }

    let lines: Vec<_> = lines.filter(|text| !text.trim().is_empty()).map(redact_line).collect();
    for group in lines.chunk_by(|line, next| line.is_none() && next.is_none()) {
        match group {
            [Some(line)] => retained += line,
            [_] => retained += "[1 line redacted]",
            _ => retained += &format!("[{} lines redacted]", group.len()),
        }
        retained.push('\n');
    }

    retained
}

fn redact_line(text: &str) -> Option<String> {
    if let Ok(fields) = serde_json::from_str::<Map<String, Value>>(text) {
        return redact_json_line(&fields);
    }

    let mut words = text.split_whitespace();
    let time = words.next()?.parse::<Timestamp>();
    let level = words.next().unwrap_or_default();

    let is_from_quorate = time.is_ok() && LEVELS.contains(&level);
    let is_failure = FAILURES.iter().any(|start| text.starts_with(start));
    if is_from_quorate || is_failure {
        Some(message(text))
    } else {
        stack_frame(text)
    }
}

fn redact_json_line(fields: &Map<String, Value>) -> Option<String> {
    let level = fields.get("level")?.as_str()?;
    let is_from_quorate = fields.contains_key("timestamp") && LEVELS.contains(&level);
    if !is_from_quorate && !fields.contains_key("msg") {
        return None;
    }

    let mut fields = Vec::from_iter(fields);
    fields.sort_by_key(|(name, _)| FIRST.iter().position(|first| first == name).unwrap_or(FIRST.len()));

    let mut entries = Vec::new();
    for (name, value) in fields {
        let value = redact_field(name, value, is_from_quorate);
        entries.push(format!("{}:{value}", Value::from(name.as_str())));
    }
    Some(format!("{{{}}}", entries.join(",")))
}

fn redact_field(name: &str, value: &Value, is_from_quorate: bool) -> Value {
    match (name, value) {
        ("stacktrace" | "stack", Value::String(stack)) => {
            let frames: Vec<_> = stack.lines().filter_map(stack_frame).collect();
            frames.join("\n").into()
        }
        // The path of a request can contain a key.
        ("path", Value::String(path)) => redact_value(value, path.contains("/data/member/")),
        _ => redact_value(value, is_from_quorate || is_allowed(name)),
    }
}

fn is_allowed(name: &str) -> bool {
    FIRST.contains(&name) || FIELDS.contains(&name) || SUFFIXES.iter().any(|suffix| name.ends_with(suffix))
}

/// Redacts a value of a log line. Numbers are sizes, counts and indexes, but a structure can be a whole request.
fn redact_value(value: &Value, allowed: bool) -> Value {
    match value {
        Value::Null | Value::Bool(_) | Value::Number(_) => value.clone(),
        _ if !allowed => REDACTED.into(),
        Value::String(text) => message(text).into(),
        Value::Array(items) => items.iter().map(|item| redact_value(item, allowed)).collect(),
        Value::Object(fields) => fields
            .iter()
            .map(|(name, item)| (name.clone(), redact_value(item, allowed)))
            .collect(),
    }
}

/// Returns the source position or the function name in a line of a Go stack trace, without the arguments.
fn stack_frame(text: &str) -> Option<String> {
    if let Some(position) = text.strip_prefix('\t') {
        let position = position.split(' ').next()?;
        let is_source_position = position.contains(".go:") && is_code(position);
        return is_source_position.then(|| format!("\t{position}"));
    }

    let call = text.strip_suffix(')').and_then(|call| call.rsplit_once('('));
    let function = call.map_or(text, |(function, _)| function);

    let packages = ["go.etcd.io/", "go.uber.org/", "google.golang.org/", "main.", "runtime.", "sync."];
    let is_known_function = packages.iter().any(|package| function.starts_with(package)) && is_code(function);
    is_known_function.then(|| function.to_owned())
}

fn is_code(text: &str) -> bool {
    text.chars().all(|c| c.is_ascii_alphanumeric() || "./_-@:*()[]%".contains(c))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_format_keeps_only_what_is_known_to_be_harmless() {
        for (text, expected) in [
            (
                r#"{"level":"warn","ts":"t","msg":"slow","took":"1s","request":"key:\"a\"","size":3,"new":[7],"peer-id":"8e"}"#,
                r#"{"ts":"t","level":"warn","msg":"slow","new":"[redacted]","peer-id":"8e","request":"[redacted]","size":3,"took":"1s"}"#,
            ),
            (
                r#"{"level":"debug","msg":"Putting key \"a\"","path":"/v2/keys/a","token":"b"}"#,
                r#"{"level":"debug","msg":"Putting key \"[redacted]\"","path":"[redacted]","token":"[redacted]"}"#,
            ),
            (
                r#"{"level":"panic","msg":"a","stacktrace":"go.etcd.io/a.(*B).c\n\tgo.etcd.io/a/b.go:12"}"#,
                r#"{"level":"panic","msg":"a","stacktrace":"go.etcd.io/a.(*B).c\n\tgo.etcd.io/a/b.go:12"}"#,
            ),
            (
                r#"{"timestamp":"t","level":"WARN","message":"failed","url":"s3://a:b@c"}"#,
                r#"{"timestamp":"t","level":"WARN","message":"failed","url":"s3://[redacted]@c"}"#,
            ),
            (
                r#"2026-01-01T00:00:00.1Z  INFO started member reason="last log line: a""#,
                r#"2026-01-01T00:00:00.1Z  INFO started member reason="last log line: [redacted]""#,
            ),
            (
                "panic: page 3\n\ngoroutine 1 [running]:\ngo.etcd.io/bbolt.(*Tx).page(0x68756e, {0x1})\n\t/b/tx.go:5 +0x1",
                "panic: page 3\ngoroutine 1 [running]:\ngo.etcd.io/bbolt.(*Tx).page\n\t/b/tx.go:5",
            ),
            (
                "invalid value \"a\" for flag -b: parse error\nUsage:\n  etcd [flags]",
                "invalid value \"[redacted]\" for flag -b: [redacted]\n[2 lines redacted]",
            ),
            (r#"2026/01/01 00:00:00 http2: decoded hpack field "token" = "a""#, "[1 line redacted]"),
            ("2026-01-01T00:00:00Z DEBUG request body=a", "[1 line redacted]"),
            (r#"{"timestamp":"t","level":"TRACE","message":"a"}"#, "[1 line redacted]"),
            (r#"{"level":"warn","msg":"slow","request":"key:\"a"#, "[1 line redacted]"),
        ] {
            assert_eq!(log(text, usize::MAX), format!("{expected}\n"));
        }
    }

    #[test]
    fn a_long_log_keeps_its_last_complete_lines() {
        let text = "panic: first\nvalue: üpanic: secret\npanic: last\n";
        for limit in ["panic: secret\npanic: last\n".len(), "panic: secret\npanic: last\n".len() + 1] {
            assert_eq!(log(text, limit), "[earlier lines omitted]\npanic: last\n");
        }
    }
}
