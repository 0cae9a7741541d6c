//! Reads the end of etcd's log, to explain an exit.

use std::{
    fs::File,
    io::{self, Read, Seek, SeekFrom, Write},
    os::unix::fs::OpenOptionsExt,
    path::Path,
};

use jiff::Timestamp;
use quorate_member::check_log::has_single_dissenter;
use serde_json::Value;

/// How many bytes of the log are searched. While it stops, etcd logs about 4 KiB for each peer.
const TAIL: u64 = 256 * 1024;

/// The message with which each run begins. etcd logs it too, but not at the level `warn`.
const RUN_BEGINS: &str = r#""msg":"Running: ""#;

/// Separates the next run of etcd from the earlier runs in its log.
pub(super) fn begin_run(log: &Path) -> io::Result<()> {
    let entry = format!(r#"{{"level":"info","ts":"{}","logger":"quorate",{RUN_BEGINS}}}"#, Timestamp::now());
    writeln!(File::options().create(true).append(true).mode(0o600).open(log)?, "{entry}")
}

#[expect(clippy::disallowed_methods, reason = "an unreadable log is no evidence")]
pub(super) fn tail(path: &Path, limit: u64) -> String {
    read_tail(path, limit).unwrap_or_default()
}

fn read_tail(path: &Path, limit: u64) -> io::Result<String> {
    let mut file = File::open(path)?;
    let length = file.metadata()?.len();
    file.seek(SeekFrom::Start(length.saturating_sub(limit)))?;

    let mut bytes = Vec::new();
    file.take(limit).read_to_end(&mut bytes)?;
    Ok(String::from_utf8_lossy(&bytes).into_owned())
}

/// Strips the log entries of earlier runs, whose cause may have been fixed since.
pub(super) fn last_run(log: &str) -> &str {
    let earlier = log.rsplit_once(RUN_BEGINS).and_then(|(before, _)| before.rfind('\n'));
    log.get(earlier.unwrap_or_default()..).unwrap_or(log)
}

/// Returns whether etcd logged its own removal in its last run. It then exits with any status, or panics.
pub(crate) fn shows_removal(log: &Path) -> bool {
    last_run(&tail(log, TAIL))
        .lines()
        .filter(|line| line.contains("removed"))
        .any(reports_removal)
}

/// Applies [`has_single_dissenter`] to etcd's last run, unless the beginning of that run is out of reach.
pub(super) fn shows_single_dissenter(log: &Path) -> bool {
    tail(log, TAIL)
        .rsplit_once(RUN_BEGINS)
        .is_some_and(|(_, run)| has_single_dissenter(run))
}

/// A member learns of its removal from its raft log or from a peer.
fn reports_removal(line: &str) -> bool {
    let Ok(entry) = serde_json::from_str::<Value>(line) else {
        return false;
    };

    let field = |name: &str| entry.get(name).and_then(Value::as_str);
    field("error") == Some("the member has been permanently removed from the cluster")
        || field("removed-remote-peer-id").is_some_and(|id| field("local-member-id") == Some(id))
}

#[cfg(test)]
#[test]
fn only_the_removal_of_the_member_itself_counts() {
    for (line, expected) in [
        (
            r#"{"msg":"server error","error":"the member has been permanently removed from the cluster"}"#,
            true,
        ),
        (r#"{"msg":"removed member","local-member-id":"a","removed-remote-peer-id":"a"}"#, true),
        (r#"{"msg":"removed member","local-member-id":"a","removed-remote-peer-id":"b"}"#, false),
        (r#"{"msg":"removed a file"}"#, false),
    ] {
        assert_eq!(reports_removal(line), expected, "{line}");
    }
}
