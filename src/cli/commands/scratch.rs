//! The directories in which commands keep decrypted data, and the removal of those that a killed command left.

use std::{
    fs::{self, DirBuilder},
    os::unix::fs::{DirBuilderExt, MetadataExt},
    path::Path,
};

use quorate_standalone::{
    local::restore::clear_abandoned,
    supervisor::work_dir::{WorkDir, clear_scratch},
};
use uuid::Uuid;

use crate::cli::{Target, args::target::Location, ui::exit::CommandError};

const PREFIX: &str = "quorate-";

/// Creates a directory in `TMPDIR` that only its owner can read.
pub(crate) fn temporary() -> Result<WorkDir, CommandError> {
    let dir = std::path::absolute(std::env::temp_dir())?.join(format!("{PREFIX}{}", Uuid::new_v4().simple()));
    DirBuilder::new().mode(0o700).create(&dir).map_err(|error| {
        CommandError::failed(format!(
            "cannot create {}: {error}; set TMPDIR to another directory",
            dir.display()
        ))
    })?;
    Ok(WorkDir::begin(dir)?)
}

/// Deletes what this user's killed commands have left in `TMPDIR` and in the cluster directory.
pub(crate) fn clear(target: &Target) {
    if let Ok(entries) = std::path::absolute(std::env::temp_dir()).and_then(fs::read_dir) {
        for entry in entries.flatten() {
            if is_used_temporary(&entry.path()) {
                WorkDir::clear_if_abandoned(entry.path());
            }
        }
    }

    match target.location() {
        Location::Local(dir) => clear_abandoned(&dir),
        Location::Hosts(dir) => clear_scratch(dir.scratch()),
        Location::Kubernetes => {}
    }
}

/// Returns whether `path` is a directory that [`temporary`] created and a command has used. An empty one may be about
/// to be locked. Symbolic links are not followed.
fn is_used_temporary(path: &Path) -> bool {
    has_temporary_name(path)
        && is_own_private_dir(path)
        && fs::read_dir(path).is_ok_and(|mut entries| entries.next().is_some())
}

fn has_temporary_name(path: &Path) -> bool {
    let Some(id) = path.file_name().and_then(|name| name.to_str()?.strip_prefix(PREFIX)) else {
        return false;
    };
    Uuid::try_parse(id).is_ok_and(|uuid| uuid.simple().to_string() == id)
}

fn is_own_private_dir(path: &Path) -> bool {
    let Ok(metadata) = fs::symlink_metadata(path) else {
        return false;
    };
    metadata.is_dir() && metadata.uid() == rustix::process::geteuid().as_raw() && metadata.mode() & 0o077 == 0
}
