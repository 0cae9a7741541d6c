//! Prepares the directory of a new or existing cluster for `up`.

use std::fs;

use quorate_api::{PinnedDefaults, manifest::Manifest};
use quorate_pki::Entries;
use quorate_plan::{Record, Side};
use quorate_util::files::{self, FileError};

use super::restore;
use crate::supervisor::{
    SupervisorError, cluster_dir::ClusterDir, leftovers, observe, own_files, state::RecordFile, tls, work_dir,
};

/// Creates the directory and the cluster record if they do not exist. A record that has not allocated a
/// member name yet is recreated from the manifest, so that corrections to the manifest take effect.
///
/// # Errors
/// Returns an error if a file operation fails, if the directory has members but no record, or if its members
/// are running in another directory.
pub fn prepare(
    dir: &ClusterDir,
    manifest: &Manifest,
    defaults: PinnedDefaults,
) -> Result<RecordFile, SupervisorError> {
    restore::finish(dir)?;
    let members = dir.members();
    fs::create_dir_all(&members).map_err(|error| FileError::io("creating", &members, error))?;
    remove_partial_dirs(dir)?;

    let existing = files::read_yaml::<RecordFile>(&dir.record())?;
    let names = observe::member_names(dir)?;
    for name in &names {
        observe::refuse_copy(name, &dir.member(name))?;
    }
    // Earlier releases left these files readable by everyone, although they hold `extraEnv` and passwords.
    for path in names
        .iter()
        .map(|name| dir.member(name).file())
        .chain([dir.record(), dir.manifest()])
    {
        files::hide_from_others(&path);
    }

    let has_members = !names.is_empty();
    if let Some(record) = existing
        && (record.record != Record::default() || has_members)
    {
        return Ok(record);
    }
    if has_members {
        return Err(SupervisorError::RecordMissing(dir.record().display().to_string()));
    }

    let record = RecordFile::new(manifest, defaults);
    files::write_private_yaml(&dir.record(), &record)?;
    Ok(record)
}

/// Writes the CAs and the cluster record for a migration into a directory that has no members.
///
/// # Errors
/// Returns an error if a file operation fails.
pub fn record_join(
    dir: &ClusterDir,
    authorities: &[(Side, Entries)],
    record: &RecordFile,
) -> Result<(), FileError> {
    // Any existing requests were meant for a previous cluster in this directory.
    files::remove(&dir.join_request())?;
    files::remove(&dir.rotation_request())?;

    for (side, entries) in authorities {
        tls::change_authorities(dir, *side, entries)?;
    }
    files::write_private_yaml(&dir.record(), record)
}

/// Deletes the member directories that a crash left partly created or partly deleted.
pub(super) fn remove_partial_dirs(dir: &ClusterDir) -> Result<(), FileError> {
    let path = dir.members();
    for name in files::names(&path)?.iter().filter(|name| own_files::is_partial_member(name)) {
        // The disk of a replaced member may have failed, which must not hold up the other members.
        if let Err(error) = files::remove_dir(&path.join(name)) {
            tracing::warn!(%error, "failed to delete the directory of a former member");
        }
    }
    Ok(())
}

/// Deletes the cluster's data, certificates and records. The manifest and the user's files are kept, and so is the
/// admin password, as a [leftover](leftovers). Call this only while no member is running.
///
/// # Errors
/// Returns an error if a file operation fails.
pub fn wipe(dir: &ClusterDir) -> Result<(), FileError> {
    let record = match files::read_yaml::<RecordFile>(&dir.record()) {
        Err(FileError::Content { .. }) => None,
        read => read?,
    };
    leftovers::record_password(dir, record.as_ref().map(|record| record.uid.as_str()))?;

    for path in
        [dir.restoring(), dir.restore_request(), dir.verifying(), work_dir::for_backups(&dir.verifying())]
    {
        files::remove_dir(&path)?;
    }
    own_files::remove_data(dir)?;
    own_files::remove_snapshots(dir)?;
    tls::remove_certificates(dir)?;
    tls::remove_users(dir, |_| true)?;

    // The record is deleted last, because it identifies the cluster of any remaining members.
    for path in [
        dir.status(),
        dir.heartbeat(),
        dir.backups(),
        dir.backup_attempts(),
        dir.digest_key(),
        dir.logins(),
        dir.down_request(),
        dir.record(),
    ] {
        files::remove(&path)?;
    }
    Ok(())
}
