//! Keeps root from leaving data that the user of a cluster cannot open.

use std::{os::unix::fs::MetadataExt, path::PathBuf};

use quorate_util::files::{self, FileError};

use crate::supervisor::{cluster_dir::ClusterDir, observe::readable_members};

/// Returns the user who runs the cluster, if that is an ordinary user and this process creates files as root.
///
/// # Errors
/// Returns an error if the directory cannot be inspected.
pub fn other_than_root(dir: &ClusterDir) -> Result<Option<u32>, FileError> {
    if !rustix::process::geteuid().is_root() {
        return Ok(None);
    }

    // Every start rewrites `member.yaml`. The directory itself may belong to anyone.
    let mut paths: Vec<PathBuf> = readable_members(dir)?.iter().map(|(member, _)| member.file()).collect();
    paths.push(dir.record());

    let mut owners = Vec::new();
    for path in paths {
        if let Some(metadata) = files::metadata(&path)? {
            owners.push(metadata.uid());
        }
    }
    let Some(owner @ 1..) = owners.into_iter().min() else {
        return Ok(None);
    };

    // NFS may give root's files to another user.
    let created = tempfile::tempfile_in(dir.root()).and_then(|file| file.metadata());
    let creator = created.map_err(|error| FileError::io("writing to", dir.root(), error))?.uid();
    Ok((creator != owner).then_some(owner))
}
