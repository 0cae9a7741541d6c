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
    files::write_for_owner(request, &format!("{now}\n"))
}

/// Returns when a restart was last requested. A file that does not contain a timestamp is ignored.
pub(crate) fn restart_requested(member_dir: &MemberDir) -> Option<Timestamp> {
    read_timestamp(&member_dir.restart_request())
}

/// Returns whether a replacement is known to be requested.
pub(crate) fn replace_requested(member_dir: &MemberDir) -> bool {
    matches!(files::exists(&member_dir.replace_request()), Ok(true))
}

/// Returns when a CA rotation was last requested.
pub(crate) fn rotation_requested(dir: &ClusterDir) -> Option<Timestamp> {
    read_timestamp(&dir.rotation_request())
}

#[expect(clippy::disallowed_methods, reason = "an unreadable request causes no step")]
fn read_timestamp(request: &Path) -> Option<Timestamp> {
    files::read(request).ok().flatten()?.trim().parse().ok()
}

/// Returns whether a member's process started after `requested_at` and is still running.
#[expect(clippy::disallowed_methods, reason = "the caller keeps waiting")]
pub fn restarted_since(dir: &ClusterDir, name: &MemberName, requested_at: Timestamp) -> bool {
    let recorded = files::read_yaml::<super::child::ProcessId>(&dir.member(name).pid());
    recorded
        .ok()
        .flatten()
        .is_some_and(|process| process.started(Timestamp::now()) > requested_at && process.is_alive())
}
