//! Errors from managing members on this machine.

use std::path::PathBuf;

use quorate_plan::MemberName;
use quorate_util::files::FileError;

use super::tls::TlsError;

/// An error from an operation on the members on this machine.
#[derive(Debug, thiserror::Error)]
#[expect(missing_docs, reason = "the field names are self-explanatory")]
pub enum SupervisorError {
    /// A file could not be read or written.
    #[error(transparent)]
    File(#[from] FileError),
    /// The directory has members but no cluster record.
    #[error(
        "{0} is missing, but the directory has members, so it is unknown whether the cluster has formed: \
         restore the file from a copy, or keep this directory and restore a backup into another one"
    )]
    RecordMissing(String),
    /// Files of the user have names that Quorate needs.
    #[error("Quorate did not create {}, and would overwrite or delete it; move it away", list(.0))]
    InTheWay(Vec<PathBuf>),
    /// The member's directory or `member.yaml` does not exist.
    #[error("member {0} does not exist in this directory")]
    NoSuchMember(MemberName),
    /// A member cannot be started for an external reason, or is not safe to start.
    #[error("cannot start member {name}: {reason}")]
    NotStarted {
        name: MemberName,
        /// The cause, and what to do about it.
        reason: String,
    },
    /// The directory is a copy of a cluster directory that is in use.
    #[error(
        "member {name} is already running in {location} (PID {process}), and this directory is a copy with \
         the same IDs and ports: keep using the other directory, which alone has the writes since the copy \
         was made, or stop that cluster first (`quorate down`, or `kill {process}` if its directory was \
         deleted)", location = location.display()
    )]
    RunsElsewhere {
        name: MemberName,
        /// The PID of the running process.
        process: i32,
        /// The working directory of that process.
        location: PathBuf,
    },
    /// Another command holds the lock on the work directory.
    #[error("another command is using {}: wait for it to finish", .0.display())]
    AtWork(PathBuf),
    /// No free ports are left in the range.
    #[error("no free ports found starting at {0}: choose another range with --port")]
    NoPorts(u16),
    /// Certificates could not be read or issued.
    #[error(transparent)]
    Tls(#[from] TlsError),
    /// A member's process could not be signaled.
    #[error("cannot stop member {0}: {1}")]
    NotStopped(MemberName, #[source] std::io::Error),
}

fn list(paths: &[PathBuf]) -> String {
    Vec::from_iter(paths.iter().map(|path| path.display().to_string())).join(", ")
}
