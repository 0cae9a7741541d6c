//! What people ask of a running cluster through files: a restart, a replacement, new authorities, an end.
//!
//! Each is a file beside the member, so that the command that writes it and the `up` that reads it never write the same
//! file. A restart holds its time and is done once the process is younger; a replacement goes with the member's folder.

use std::path::Path;

use jiff::Timestamp;
use quorate_plan::MemberName;
use quorate_util::files::{self, FileError};

use super::folder::{Folder, MemberFolder};

/// Asks for what the file at `request` stands for.
///
/// # Errors
/// When the folder is not writable.
pub fn ask(request: &Path, now: Timestamp) -> Result<(), FileError> {
    files::write(request, &format!("{now}\n"))
}

/// When a restart was asked for, last. A file that can't be read as a time asks for nothing.
pub(super) fn restart_requested(folder: &MemberFolder) -> Option<Timestamp> {
    moment(&folder.restart_request())
}

/// When new authorities were asked for, last.
pub(super) fn rotation_requested(folder: &Folder) -> Option<Timestamp> {
    moment(&folder.rotation_request())
}

fn moment(request: &Path) -> Option<Timestamp> {
    files::read(request).ok().flatten()?.trim().parse().ok()
}

/// Whether a member's process started after a moment and still runs.
pub fn restarted_since(folder: &Folder, name: &MemberName, asked: Timestamp) -> bool {
    let recorded = files::read_yaml::<super::child::ProcessId>(&folder.member(name).pid());
    recorded
        .ok()
        .flatten()
        .is_some_and(|process| process.started(Timestamp::now()) > asked && process.alive())
}
