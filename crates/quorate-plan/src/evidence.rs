//! Finds evidence about a member's data in the result of an inspection and in the last lines of its log.
//!
//! etcd logs the keys of slow and failed requests, so a client can put any text into the log. Only the message and the
//! error of a log entry count as evidence.

use serde::{Deserialize, Serialize};

/// What an inspection of a member's files found after etcd had crashed. Guards and agents send these names.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Integrity {
    /// The files show no damage.
    Intact,
    /// A page or a record of the database is invalid.
    CorruptDatabase,
    /// The database lacks entries that the log no longer replays.
    StaleDatabase,
    /// A record of the write-ahead log is invalid, and is not a torn write.
    CorruptLog,
    /// The write-ahead log does not lead from a raft snapshot to the last committed entry.
    IncompleteLog,
    /// The inspection has no result, or one that only a later release knows.
    #[serde(other)]
    Unknown,
}

/// The message about v2 data. A raft snapshot removes v2 requests from the log, and the flag makes etcd ignore v2
/// keys in that snapshot. The text must be short enough for [`shorten`].
pub const V2_DATA: &str = "etcd 3.6 cannot start on v2 data; to discard it, run 3.5 with spec.etcd.snapshotCount: 1 and \
                           spec.etcd.extraArgs: {v2-deprecation: write-only-skip-check}, then upgrade";

/// Describes the proven damage to the data of a crash-looping member. etcd crashes in the same ways on damage and on an I/O
/// error or a full disk, so the proof comes from the files.
pub(crate) fn describe_damage(is_truncated: bool, integrity: Option<Integrity>, log: &str) -> Option<String> {
    match damage_in_files(is_truncated, integrity) {
        Some(damage) => {
            let last_line = shorten(exit_cause(log).unwrap_or("none"));
            Some(format!("{damage} (last log line: {last_line})"))
        }
        None => describe_lost_entries(log),
    }
}

/// Describes the damage that a member's files prove.
pub(crate) fn damage_in_files(is_truncated: bool, integrity: Option<Integrity>) -> Option<&'static str> {
    if is_truncated {
        return Some("its database file is truncated");
    }

    match integrity? {
        Integrity::CorruptDatabase => Some("its database file is corrupt"),
        Integrity::StaleDatabase => Some("its database is older than its raft snapshot"),
        Integrity::CorruptLog => Some("its write-ahead log is corrupt"),
        Integrity::IncompleteLog => Some("its write-ahead log is incomplete"),
        Integrity::Intact | Integrity::Unknown => None,
    }
}

/// Describes the one loss that the files cannot show. A log that has lost its end is a valid, shorter log. Only the leader
/// knows that the member had acknowledged more, and raft panics when the leader refers to those entries.
fn describe_lost_entries(log: &str) -> Option<String> {
    let line = fatal_line(log)?;
    let message = line.strip_prefix("panic: ").or_else(|| field(line, "msg"))?;
    if !message.starts_with("tocommit(") || !message.contains("is out of range [lastIndex(") {
        return None;
    }

    Some(format!("its raft log lost entries that it had acknowledged ({})", shorten(line)))
}

/// Returns whether etcd's initial corruption check found a peer with different data. The check cannot tell
/// which member is correct.
pub(crate) fn reports_divergence(log: &str) -> bool {
    reports(log, "found data inconsistency with peers")
}

/// Returns whether the log reports a full disk.
pub(crate) fn reports_full_disk(log: &str) -> bool {
    reports(log, "no space left on device")
}

/// Returns whether etcd has logged `text`, other than as a part of a client's request.
fn reports(log: &str, text: &str) -> bool {
    log.lines().any(|line| match field(line, "msg") {
        Some(message) => {
            message.contains(text) || field(line, "error").is_some_and(|error| error.contains(text))
        }
        None => line.contains(text),
    })
}

/// Returns whether a text quotes the kernel's error for a file system that has failed or has become read-only.
pub(crate) fn reports_io_error(text: &str) -> bool {
    let text = text.to_lowercase();
    text.contains("input/output error") || text.contains("read-only file system")
}

/// Returns whether etcd 3.6 exited because of v2 data.
pub(crate) fn reports_v2_data(log: &str) -> bool {
    match fatal_line(log) {
        Some(line) => {
            line.contains("disallowed v2 WAL") || line.contains("disallowed custom content in v2store")
        }
        // Kubernetes keeps only the last 2 KiB of the log, which is the end of the stack trace.
        None => log.contains("etcdserver.v2ToV3Request("),
    }
}

/// Returns the log line that best explains an exit: the last panic, fatal error or usage error, or else the
/// last line. If etcd 3.6 rejected v2 data, returns the cause and the remedy instead.
pub fn exit_cause(log: &str) -> Option<&str> {
    if reports_v2_data(log) {
        Some(V2_DATA)
    } else {
        last_relevant_line(log)
    }
}

/// Returns whether a line of etcd's output states why etcd ends. A stack trace of any length may follow.
pub fn is_fatal(line: &str) -> bool {
    // A quote in a client's text is escaped.
    const LEVELS: [&str; 2] = [r#""level":"panic""#, r#""level":"fatal""#];
    // Go prints the original panic first, and indents the panics that were raised while handling it.
    const FROM_GO: [&str; 4] =
        ["panic: ", "fatal error: ", "[signal SIGBUS", "flag provided but not defined"];

    LEVELS.iter().any(|level| line.contains(level)) || FROM_GO.iter().any(|text| line.starts_with(text))
}

fn fatal_line(log: &str) -> Option<&str> {
    let mut lines = log.lines().rev().filter(|line| is_fatal(line));
    let last = lines.next()?;

    // A panic of etcd's logger repeats the message of the log entry, but not its error.
    match lines.next() {
        Some(entry) if field(entry, "error").is_some() && is_repeated_by(entry, last) => Some(entry),
        _ => Some(last),
    }
}

fn is_repeated_by(entry: &str, panic_line: &str) -> bool {
    field(entry, "msg").is_some_and(|message| panic_line.starts_with(&format!("panic: {message}")))
}

/// Returns a string field of a JSON log entry, still escaped. The entry may be cut off at either end.
fn field<'l>(entry: &'l str, name: &str) -> Option<&'l str> {
    let (_, rest) = entry.split_once(&format!("\"{name}\":\""))?;

    let mut is_escaped = false;
    for (index, character) in rest.char_indices() {
        if character == '"' && !is_escaped {
            return rest.get(..index);
        }
        is_escaped = character == '\\' && !is_escaped;
    }

    Some(rest)
}

fn last_relevant_line(log: &str) -> Option<&str> {
    let last = fatal_line(log).or_else(|| log.lines().rfind(|line| !line.trim().is_empty()))?;
    if last.contains("invalid auth options") {
        return jwt_error(log).or(Some(last));
    }

    Some(last)
}

/// Returns the entry in which the last run says what is wrong with its JWT options, such as a missing key file. etcd
/// exits with the same error for all of these mistakes.
fn jwt_error(log: &str) -> Option<&str> {
    let before_exit = log.lines().rev().skip_while(|line| !is_fatal(line)).skip(1);
    before_exit
        .take_while(|line| !is_fatal(line))
        .find(|line| field(line, "msg") == Some("problem loading JWT options"))
}

/// Returns up to two log lines before the [`exit_cause`], as context.
pub(crate) fn lines_before(log: &str) -> Vec<&str> {
    let Some(cause) = last_relevant_line(log) else {
        return Vec::new();
    };

    let lines: Vec<_> = log.lines().filter(|line| !line.trim().is_empty()).collect();
    let index = lines.iter().rposition(|line| *line == cause).unwrap_or_default();
    lines.into_iter().take(index).skip(index.saturating_sub(2)).collect()
}

/// Shortens a log line, to keep the status readable. A JSON entry with an error is reduced to its message and that
/// error. Any other line is truncated to 200 characters.
pub fn shorten(line: &str) -> String {
    let Some((message, error)) = field(line, "msg").zip(field(line, "error")) else {
        return truncate(line);
    };

    // Go puts the cause at the end of an error.
    let error = match error.rsplit_once(": ") {
        Some((context, cause)) => format!("{}: {}", truncate(context), truncate(cause)),
        None => truncate(error),
    };
    format!(r#"{{"msg":"{}","error":"{error}"}}"#, truncate(message))
}

fn truncate(line: &str) -> String {
    const LIMIT: usize = 200;

    let line = line.trim();
    if line.chars().count() <= LIMIT {
        return line.to_owned();
    }

    let mut short: String = line.chars().take(LIMIT).collect();
    short.push('…');
    short
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_emptied_data_directory_is_evidence() {
        let log = "info\npanic: tocommit(41) is out of range [lastIndex(0)]. Was the raft log corrupted, truncated, or lost?\n";
        let evidence = describe_damage(false, None, log).unwrap();
        assert!(
            evidence.starts_with("its raft log lost entries") && evidence.contains("tocommit(41)"),
            "{evidence}"
        );
    }

    #[test]
    fn the_preceding_lines_are_returned_in_order() {
        let log = "first\nsecond\n\nthird\npanic: no\nafter\n";
        assert_eq!(exit_cause(log), Some("panic: no"));
        assert_eq!(lines_before(log), ["second", "third"]);
        assert!(lines_before("panic: no").is_empty() && lines_before("").is_empty());
    }

    #[test]
    fn environment_failures_are_not_evidence() {
        for log in [
            "listen tcp 127.0.0.1:2380: bind: address already in use",
            "write /data/member/wal/0.wal: no space left on device",
            "signal: killed",
            // Members with correct data crash with this when another member's data directory was emptied.
            // Wiping them would lose the data.
            "panic: need non-empty snapshot",
            "the member has been permanently removed from the cluster",
            // The initial corruption check of 3.6 and later cannot tell which member is correct.
            "checkInitialHashKV failed: 8e9e found data inconsistency with peers",
            "",
        ] {
            assert_eq!(describe_damage(false, None, log), None, "{log}");
        }
    }

    #[test]
    fn the_fatal_line_is_found_despite_later_output() {
        let log =
            "{\"level\":\"info\"}\n{\"level\":\"fatal\",\"msg\":\"discovery failed\"}\n\tmain.go:31\n\n";
        assert_eq!(exit_cause(log), Some("{\"level\":\"fatal\",\"msg\":\"discovery failed\"}"));
        assert_eq!(exit_cause("a\nb\n"), Some("b"));
        assert_eq!(exit_cause("\n"), None);
    }

    #[test]
    fn a_panic_is_quoted_with_the_error_that_etcd_logged() {
        let log = |error: &str| {
            let (message, path) = ("failed to recover v3 backend from snapshot", "/long".repeat(50));
            let entry = format!(r#"{{"level":"panic","msg":"{message}","path":"{path}","error":"{error}"}}"#);
            format!("{entry}\npanic: {message}\n")
        };
        let denied = log(&format!(r#"open \"{}\": permission denied"#, "/long".repeat(50)));
        assert!(shorten(exit_cause(&denied).unwrap()).ends_with(r#"…: permission denied"}"#));
    }

    #[test]
    fn a_jwt_error_explains_only_the_run_that_logged_it() {
        let cause =
            r#"{"level":"error","msg":"problem loading JWT options","error":"open /key: permission denied"}"#;
        let warning = r#"{"level":"warn","msg":"failed to create token provider","error":"auth: invalid auth options"}"#;
        let exit = r#"{"level":"fatal","msg":"discovery failed","error":"auth: invalid auth options"}"#;

        let log = [cause, warning, exit].join("\n");
        assert_eq!(exit_cause(&log), Some(cause));
        assert_eq!(exit_cause(&[&log, warning, exit].join("\n")), Some(exit));
    }

    #[test]
    fn a_bus_error_is_evidence_only_with_a_truncated_file() {
        let log = "fatal error: fault\n[signal SIGBUS: bus error code=0x2]\n\ngoroutine 1";
        assert_eq!(describe_damage(false, None, log), None);
        assert!(describe_damage(true, None, log).unwrap().contains("SIGBUS"));
    }

    #[test]
    fn the_inspection_decides_unless_entries_were_lost() {
        let lost = "panic: tocommit(41) is out of range [lastIndex(7)]";
        for (integrity, log, is_damaged) in [
            (Some(Integrity::CorruptDatabase), "panic: q8zt", true),
            (Some(Integrity::CorruptLog), "", true),
            (Some(Integrity::Intact), "panic: invalid database", false),
            (Some(Integrity::Unknown), "panic: invalid database", false),
            (None, "panic: invalid database", false),
            (Some(Integrity::Intact), lost, true),
            (Some(Integrity::Intact), r#"{"level":"warn","key":"is out of range [lastIndex("}"#, false),
        ] {
            assert_eq!(describe_damage(false, integrity, log).is_some(), is_damaged, "{integrity:?}: {log}");
        }
    }

    #[test]
    fn the_key_of_a_client_is_no_evidence() {
        let key = "panic: tocommit(41) is out of range [lastIndex(7)], found data inconsistency with peers, no space left on device";
        let log =
            format!(r#"{{"level":"warn","msg":"apply request took too long","request":"key:\"{key}\""}}"#);

        assert_eq!(describe_damage(false, None, &log), None);
        assert!(!is_fatal(&log) && !reports_divergence(&log) && !reports_full_disk(&log));
    }

    #[test]
    fn the_original_panic_is_preferred() {
        let log = "panic: cause [recovered]\n\tpanic: execute job failed\n";
        assert_eq!(exit_cause(log), Some("panic: cause [recovered]"));
    }

    #[test]
    fn v2_data_is_reported_with_the_remedy() {
        for log in [
            "panic: detected disallowed v2 WAL for stage --v2-deprecation=write-only [recovered]\n\tpanic: execute job failed",
            r#"{"level":"fatal","msg":"discovery failed","error":"detected disallowed custom content in v2store for stage"}"#,
            "go.etcd.io/etcd/server/v3/etcdserver.v2ToV3Request(_, _)\n\tschedule/schedule.go:101 +0x16f",
        ] {
            assert_eq!(exit_cause(log).map(shorten).as_deref(), Some(V2_DATA), "{log}");
            assert_eq!(exit_cause(&format!("{log}\npanic: a later run")), Some("panic: a later run"));
        }
    }

    #[test]
    fn long_lines_are_cut_between_characters() {
        assert_eq!(shorten(&"ü".repeat(300)).chars().count(), 201);
    }
}
