//! Recognizes damage by log messages, for the released library and for guards and agents up to 2b27563, which do not
//! inspect the data. The list stays as released.

use super::shorten;

/// Log messages that etcd emits only when its data is corrupt, each with its meaning. Each was observed on a
/// real server or comes from the named part of etcd's source.
const CORRUPTION: &[(&str, &str)] = &[
    // raft: the leader expects entries that this member once had (measured with an emptied data directory).
    ("is out of range [lastIndex(", "its raft log lost entries that it had acknowledged"),
    // server/storage/wal: a checksum mismatch in the write-ahead log.
    ("walpb: crc mismatch", "its write-ahead log has a checksum mismatch"),
    ("wal: crc mismatch", "its write-ahead log has a checksum mismatch"),
    // server/etcdserver/api/snap: a checksum mismatch in a raft snapshot.
    ("snap: crc mismatch", "its raft snapshot has a checksum mismatch"),
    // go.etcd.io/bbolt: both meta pages are invalid, or a page is inconsistent.
    ("invalid database", "its database file is corrupt"),
    ("assertion failed: Page expected to be", "its database file is corrupt"),
    ("page already freed", "its database file is corrupt"),
    // server/storage: the error of "failed to recover v3 backend from snapshot". An I/O error causes the same panic.
    (
        "failed to find database snapshot file (snap: snapshot file doesn't exist)",
        "its database is older than its raft snapshot",
    ),
];

/// Describes the data corruption that a log proves, if any. An unavailable image, a port conflict, a full
/// disk or an out-of-memory kill is never evidence of corruption.
pub fn of_corruption(log: &str) -> Option<String> {
    let (text, meaning) = CORRUPTION.iter().find(|(text, _)| log.contains(text))?;
    let line = log.lines().rev().find(|line| line.contains(text)).unwrap_or_default();
    Some(format!("{meaning} ({})", shorten(line)))
}
