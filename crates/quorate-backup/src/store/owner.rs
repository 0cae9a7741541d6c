//! Keeps a store in a local directory usable for its owner after root has written to it.

use std::{fs::File, io, os::unix::fs::MetadataExt, path::Path};

use rustix::fs::{Mode, OFlags, openat};

/// Gives a file or directory that root has just created to the owner of its parent directory.
///
/// Failures are ignored, because the backup is intact and some file systems do not support owners.
pub(super) fn inherit(path: &Path) {
    if rustix::process::geteuid().is_root() {
        let _ = try_inherit(path);
    }
}

fn try_inherit(path: &Path) -> io::Result<()> {
    let (Some(parent), Some(name)) = (path.parent(), path.file_name()) else {
        return Ok(());
    };
    let parent = File::open(parent)?;
    let owner = parent.metadata()?;
    if owner.uid() == 0 {
        return Ok(());
    }
    // The owner could replace the entry with a symlink or a hard link to one of root's other files.
    let flags = OFlags::RDONLY | OFlags::NOFOLLOW | OFlags::NONBLOCK | OFlags::CLOEXEC;
    let entry = File::from(openat(&parent, name, flags, Mode::empty())?);
    let found = entry.metadata()?;
    if found.uid() == 0 && (found.is_dir() || found.is_file() && found.nlink() == 1) {
        std::os::unix::fs::fchown(&entry, Some(owner.uid()), Some(owner.gid()))?;
    }
    Ok(())
}
