//! Preparing a folder for `up`: a new cluster, or one that is there.

use std::fs;

use quorate_api::{Kept, manifest::Manifest};
use quorate_pki::Entries;
use quorate_plan::{MemberName, Record, Side};
use quorate_util::files::{self, FileError};

use super::{
    ProcessError, child,
    folder::{Folder, MemberFolder},
    observe, restore,
    state::RecordFile,
    tls,
};

/// Refuses a folder whose member runs in another one. Two lives of one ID vote against each other, and an `up` on a copy
/// would take the members that answer on its ports for its own.
pub(super) fn refuse_copy(name: &MemberName, folder: &MemberFolder) -> Result<(), ProcessError> {
    child::find_elsewhere(name, folder.root()).map_or(Ok(()), |(process, place)| {
        Err(ProcessError::RunsElsewhere { name: name.clone(), process, place })
    })
}

/// Makes the folder and its record, unless they are there. A record under which no name was given out yet stands for
/// nothing, so a manifest that was corrected in the meantime takes its place.
///
/// # Errors
/// When the file system refuses, the folder has members and no record of them, or those run in another folder.
pub fn prepare(folder: &Folder, manifest: &Manifest) -> Result<RecordFile, ProcessError> {
    restore::finish(folder)?;
    let members = folder.members();
    fs::create_dir_all(&members).map_err(|error| FileError::io("creating", &members, error))?;
    clear_debris(folder)?;
    let found = files::read_yaml::<RecordFile>(&folder.record())?;
    let names = observe::member_names(folder)?;
    names.iter().try_for_each(|name| refuse_copy(name, &folder.member(name)))?;
    let none_exists = names.is_empty();
    if let Some(record) = found.filter(|found| found.record != Record::default() || !none_exists) {
        return Ok(record);
    }
    if !none_exists {
        return Err(ProcessError::RecordMissing(folder.record().display().to_string()));
    }
    let record = RecordFile::new(manifest, Kept::of_new_cluster());
    files::write_yaml(&folder.record(), &record)?;
    Ok(record)
}

/// Gives a folder without members the authorities and the record of a cluster that is about to be joined.
///
/// # Errors
/// When the file system refuses.
pub fn record_join(
    folder: &Folder,
    authorities: &[(Side, Entries)],
    record: &RecordFile,
) -> Result<(), FileError> {
    // They would be of a cluster that was here before.
    files::remove(&folder.join_request())?;
    files::remove(&folder.rotation_request())?;
    for (side, entries) in authorities {
        tls::change_authorities(folder, *side, entries)?;
    }
    files::write_yaml(&folder.record(), record)
}

/// Deletes what a crash left half made or half deleted: names with a leading dot.
pub(super) fn clear_debris(folder: &Folder) -> Result<(), FileError> {
    let place = folder.members();
    for name in files::names(&place)?.iter().filter(|name| name.starts_with('.')) {
        files::remove_folder(&place.join(name))?;
    }
    Ok(())
}

/// Deletes everything but the manifest. Only while nothing runs.
///
/// # Errors
/// When the file system refuses.
pub fn wipe(folder: &Folder) -> Result<(), FileError> {
    let restores = [folder.restoring(), folder.restored(), folder.replaced(), folder.verifying()];
    for path in restores.into_iter().chain([folder.members(), folder.snapshots(), folder.tls()]) {
        files::remove_folder(&path)?;
    }
    tls::remove_users(folder, |_| true)?;
    // The record goes last: as long as members are there it says whose they are.
    for path in [folder.status(), folder.backups(), folder.down_request(), folder.record()] {
        files::remove(&path)?;
    }
    Ok(())
}
