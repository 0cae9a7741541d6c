//! Tells the files that Quorate created in a cluster directory from the user's, so that only its own are ever
//! overwritten or deleted. Users keep other things there, such as their own CA or a backup store.

#![deny(clippy::disallowed_methods)]

use std::{
    fs,
    io::ErrorKind,
    path::{Path, PathBuf},
};

use jiff::civil::DateTime;
use quorate_util::files::{self, FileError, remove_entries};

use super::{cluster_dir::ClusterDir, observe::member_names, state::RecordFile, tls};

/// The name of a directory in `replaced/`.
pub(crate) const REPLACED_AT: &str = "%Y-%m-%dT%H-%M-%S%.3fZ";

/// Returns whether the directory holds a cluster, or what is left of one.
///
/// # Errors
/// Returns an error if the directory cannot be read.
pub fn has_cluster(dir: &ClusterDir) -> Result<bool, FileError> {
    match files::read_yaml::<RecordFile>(&dir.record()) {
        Ok(Some(_)) => return Ok(true),
        Ok(None) | Err(FileError::Content { .. }) => {}
        Err(error) => return Err(error),
    }

    for name in member_names(dir)? {
        if files::exists(&dir.member(&name).file())? {
            return Ok(true);
        }
    }
    has_committed_restore(dir)
}

/// Returns whether `restored/` is a restore. Every restore has a link to the cluster's CAs, which stays until
/// [it is complete](crate::local::restore::finish).
pub(crate) fn has_committed_restore(dir: &ClusterDir) -> Result<bool, FileError> {
    let link = ClusterDir::new(dir.restored()).tls();
    match fs::read_link(&link) {
        Ok(target) => Ok(target == Path::new("../tls")),
        Err(error) => match error.kind() {
            ErrorKind::NotFound | ErrorKind::NotADirectory | ErrorKind::InvalidInput => Ok(false),
            _ => Err(FileError::io("reading", &link, error)),
        },
    }
}

/// Deletes `restored/`. The link that identifies it goes last.
pub(crate) fn remove_committed_restore(dir: &ClusterDir) -> Result<(), FileError> {
    remove_entries(&dir.restored(), |name| name != "tls")?;
    files::remove_dir(&dir.restored())
}

/// Returns the user's files that a new local cluster would overwrite, delete or take for its own. `manifest` is the text
/// that is to become `cluster.yaml`.
///
/// # Errors
/// Returns an error if the directory cannot be read.
pub fn in_the_way(dir: &ClusterDir, manifest: Option<&str>) -> Result<Vec<PathBuf>, FileError> {
    if has_cluster(dir)? {
        return Ok(Vec::new());
    }

    let mut found = tls::foreign_client_files(dir)?;
    found.extend(member_names(dir)?.iter().map(|name| dir.member(name).root().to_owned()));

    let mut paths = vec![dir.restored()];
    if !was_locked(dir)? {
        paths.extend([
            dir.lock(),
            dir.heartbeat(),
            dir.status(),
            dir.backups(),
            dir.logins(),
            dir.digest_key(),
        ]);
        paths.extend([dir.restoring(), dir.trial_dir(), dir.verifying()]);
        if manifest.is_some() && files::read(&dir.manifest())?.as_deref() != manifest {
            paths.push(dir.manifest());
        }
    }

    for path in paths {
        if has_content(&path)? {
            found.push(path);
        }
    }
    Ok(found)
}

/// Returns whether a command has worked in the directory before. Its lock file outlasts a wipe.
fn was_locked(dir: &ClusterDir) -> Result<bool, FileError> {
    let path = dir.lock();
    Ok(files::is_file(&path)? && files::read(&path)?.is_some_and(|text| text.trim().parse::<u32>().is_ok()))
}

fn has_content(path: &Path) -> Result<bool, FileError> {
    Ok(match files::metadata(path)? {
        Some(metadata) if metadata.is_dir() => !files::names(path)?.is_empty(),
        Some(metadata) => metadata.len() > 0,
        None => false,
    })
}

/// Returns whether an entry of `members/` is a member's directory that is being created or deleted.
pub(crate) fn is_partial_member(name: &str) -> bool {
    name.starts_with('.') && matches!(name.rsplit_once('.'), Some((_, "new" | "gone")))
}

/// Deletes the directories of all members, and the data that restores have replaced.
pub(crate) fn remove_data(dir: &ClusterDir) -> Result<(), FileError> {
    if has_committed_restore(dir)? {
        remove_committed_restore(dir)?;
    }
    remove_entries(&dir.replaced(), |name| DateTime::strptime(REPLACED_AT, name).is_ok())?;

    let members = member_names(dir)?;
    remove_entries(&dir.members(), |name| {
        is_partial_member(name) || members.iter().any(|member| member.0 == name)
    })
}

/// Deletes the snapshots that were taken before upgrades.
pub(crate) fn remove_snapshots(dir: &ClusterDir) -> Result<(), FileError> {
    remove_entries(&dir.snapshots(), quorate_member::Snapshots::is_own_file)
}
