//! Copies the Quorate binary into a member's Pod from an init container, because the etcd image lacks it.

use std::{
    fs::{self, File, Permissions},
    io::{self, Read},
    os::unix::fs::{PermissionsExt, symlink},
    path::{Path, PathBuf},
};

/// The running binary. This path works even if the file has been replaced.
const SELF: &str = "/proc/self/exe";
/// The number of bytes that are written between two syncs.
const CHUNK: u64 = 1 << 20;

/// The binary could not be copied.
#[derive(Debug, thiserror::Error)]
#[error(
    "cannot copy the binary to {path}: {source}; check that the directory exists and is writable",
    path = path.display()
)]
pub struct InstallError {
    path: PathBuf,
    #[source]
    source: io::Error,
}

/// Atomically copies the running binary to `quorate` in `dir` and returns its path. Also creates the symlink
/// `etcdctl`, for use inside the Pod.
///
/// # Errors
/// Fails if a file cannot be written.
pub fn install(dir: &Path) -> Result<PathBuf, InstallError> {
    let path = dir.join("quorate");
    let temporary = dir.join(".quorate.new");

    match copy_and_link(dir, &temporary, &path) {
        Ok(()) => Ok(path),
        Err(source) => {
            // Best-effort cleanup of the partial file. The original error is the one to report.
            let _ = fs::remove_file(&temporary);
            Err(InstallError { path, source })
        }
    }
}

fn copy_and_link(dir: &Path, temporary: &Path, path: &Path) -> io::Result<()> {
    copy_in_chunks(&File::open(SELF)?, &File::create(temporary)?)?;
    fs::set_permissions(temporary, Permissions::from_mode(0o755))?;
    fs::rename(temporary, path)?;

    match symlink("quorate", dir.join("etcdctl")) {
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists => Ok(()),
        result => result,
    }
}

/// Copies a file without stalling the members that write to the same disk. Omitting the syncs would not help: when
/// the container exits, unmounting its overlay file system flushes the whole copy at once.
fn copy_in_chunks(source: &File, mut target: &File) -> io::Result<()> {
    while io::copy(&mut source.take(CHUNK), &mut target)? > 0 {
        target.sync_data()?;
    }
    Ok(())
}
