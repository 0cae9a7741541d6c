//! What can go wrong on this machine, in words that say what to do.

use std::path::PathBuf;

use quorate_plan::MemberName;
use quorate_util::files::FileError;

use super::tls::TlsError;

/// Why a verb failed on this machine.
#[derive(Debug, thiserror::Error)]
pub enum ProcessError {
    /// A file could not be read or written.
    #[error(transparent)]
    File(#[from] FileError),
    /// The folder has members and no record of them.
    #[error(
        "{0} is missing although the folder has members, so it is unknown whether their cluster formed; restore it from a \
         copy, or remove everything with `quorate down --wipe`"
    )]
    RecordMissing(String),
    /// A member's folder is not there.
    #[error("member {0} does not exist in this folder")]
    NoSuchMember(MemberName),
    /// A member can't be started for a reason outside of it, or must not be.
    #[error("member {name} was not started: {why}")]
    NotStarted {
        /// Which one.
        name: MemberName,
        /// Why, and what to do.
        why: String,
    },
    /// The folder is a copy of one that is in use.
    #[error(
        "member {name} runs in another folder, as process {process} in {place}, and this one is a copy with the same IDs \
         and ports: go on with the other one, or stop that first (`quorate down`; `kill {process}` if it was deleted): what \
         was written since the copy was made is only there", place = place.display()
    )]
    RunsElsewhere {
        /// Which one.
        name: MemberName,
        /// The pid.
        process: i32,
        /// Where it runs.
        place: PathBuf,
    },
    /// Somebody else does the same work.
    #[error("another command is at work in {}; wait for it", .0.display())]
    AtWork(PathBuf),
    /// No ports are left.
    #[error("no free ports were found from {0} on; choose another range with --port")]
    NoPorts(u16),
    /// Certificates can't be kept.
    #[error(transparent)]
    Tls(#[from] TlsError),
    /// A process does not end.
    #[error("the process of member {0} could not be stopped: {1}")]
    NotStopped(MemberName, #[source] std::io::Error),
}
