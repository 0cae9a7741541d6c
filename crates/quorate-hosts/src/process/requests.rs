//! Request files, through which commands ask a running cluster for a restart, a replacement, a CA rotation or
//! a shutdown.
//!
//! Each request has its own file, so the command and `up` never write the same file. A restart request
//! contains its time, and is fulfilled once the process has started after that time. A replacement request is
//! deleted with the member's directory.

use std::path::Path;

use jiff::Timestamp;
use quorate_plan::MemberName;
use quorate_util::files::{self, FileError};

use super::cluster_dir::{ClusterDir, MemberDir};

/// Writes the request file at `request` with the current time.
///
/// # Errors
/// Returns an error if the directory is not writable.
pub fn write_request(request: &Path, now: Timestamp) -> Result<(), FileError> {
    files::write(request, &format!("{now}\n"))
}

/// Returns when a restart was last requested. A file that does not contain a timestamp is ignored.
pub(super) fn restart_requested(folder: &MemberDir) -> Option<Timestamp> {
    read_timestamp(&folder.restart_request())
}

/// Returns when a CA rotation was last requested.
pub(super) fn rotation_requested(folder: &ClusterDir) -> Option<Timestamp> {
    read_timestamp(&folder.rotation_request())
}

fn read_timestamp(request: &Path) -> Option<Timestamp> {
    files::read(request).ok().flatten()?.trim().parse().ok()
}

/// Returns whether a member's process started after `asked` and is still running.
pub fn restarted_since(folder: &ClusterDir, name: &MemberName, asked: Timestamp) -> bool {
    let recorded = files::read_yaml::<super::child::ProcessId>(&folder.member(name).pid());
    recorded
        .ok()
        .flatten()
        .is_some_and(|process| process.started(Timestamp::now()) > asked && process.is_alive())
}
