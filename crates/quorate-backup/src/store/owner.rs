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
    let metadata = entry.metadata()?;
    let has_one_name = metadata.is_dir() || (metadata.is_file() && metadata.nlink() == 1);
    if metadata.uid() == 0 && has_one_name {
        std::os::unix::fs::fchown(&entry, Some(owner.uid()), Some(owner.gid()))?;
    }

    Ok(())
}
