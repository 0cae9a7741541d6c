//! Prepares the directory of a new or existing cluster for `up`.

use std::fs;

use quorate_api::{PinnedDefaults, manifest::Manifest};
use quorate_pki::Entries;
use quorate_plan::{Record, Side};
use quorate_util::files::{self, FileError};

use super::restore;
use crate::supervisor::{ProcessError, cluster_dir::ClusterDir, observe, state::RecordFile, tls, work_dir};

/// Creates the directory and the cluster record if they do not exist. A record that has not allocated a
/// member name yet is recreated from the manifest, so that corrections to the manifest take effect.
///
/// # Errors
/// Returns an error if a file operation fails, if the directory has members but no record, or if its members
/// are running in another directory.
pub fn prepare(dir: &ClusterDir, manifest: &Manifest) -> Result<RecordFile, ProcessError> {
    prepare_with(dir, manifest, PinnedDefaults::of_new_cluster())
}

/// Like [`prepare`], with the given defaults for a new cluster.
///
/// # Errors
/// See [`prepare`].
pub fn prepare_with(
    dir: &ClusterDir,
    manifest: &Manifest,
    defaults: PinnedDefaults,
) -> Result<RecordFile, ProcessError> {
    restore::finish(dir)?;
    let members = dir.members();
    fs::create_dir_all(&members).map_err(|error| FileError::io("creating", &members, error))?;
    remove_partial_dirs(dir)?;

    let existing = files::read_yaml::<RecordFile>(&dir.record())?;
    let names = observe::member_names(dir)?;
    for name in &names {
        observe::refuse_copy(name, &dir.member(name))?;
    }

    let has_members = !names.is_empty();
    if let Some(record) = existing
        && (record.record != Record::default() || has_members)
    {
        return Ok(record);
    }
    if has_members {
        return Err(ProcessError::RecordMissing(dir.record().display().to_string()));
    }

    let record = RecordFile::new(manifest, defaults);
    files::write_yaml(&dir.record(), &record)?;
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
    files::write_yaml(&dir.record(), record)
}

/// Deletes the member directories that a crash left partly created or partly deleted. Their names start with
/// a dot.
pub(super) fn remove_partial_dirs(dir: &ClusterDir) -> Result<(), FileError> {
    let path = dir.members();
    for name in files::names(&path)?.iter().filter(|name| name.starts_with('.')) {
        // The disk of a replaced member may have failed, which must not hold up the other members.
        if let Err(error) = files::remove_dir(&path.join(name)) {
            tracing::warn!(%error, "failed to delete the directory of a former member");
        }
    }
    Ok(())
}

/// Deletes the cluster's data, certificates and records. The manifest and the admin credentials are kept.
/// Call this only while no member is running.
///
/// # Errors
/// Returns an error if a file operation fails.
pub fn wipe(dir: &ClusterDir) -> Result<(), FileError> {
    let restores = [dir.restoring(), dir.restore_request(), dir.restored(), dir.replaced(), dir.verifying()];
    for path in restores.into_iter().chain([dir.members(), dir.snapshots(), dir.tls()]) {
        files::remove_dir(&path)?;
    }
    files::remove_dir(&work_dir::for_backups(&dir.verifying()))?;
    tls::remove_users(dir, |_| true)?;

    // The record is deleted last, because it identifies the cluster of any remaining members.
    for path in [
        dir.status(),
        dir.heartbeat(),
        dir.backups(),
        dir.backup_attempts(),
        dir.logins(),
        dir.down_request(),
        dir.record(),
    ] {
        files::remove(&path)?;
    }
    Ok(())
}
