//! Bringing the program into a Pod whose image is etcd's own: an init container copies it.

use std::{
    fs::{self, File, Permissions},
    io,
    os::unix::fs::{PermissionsExt, symlink},
    path::{Path, PathBuf},
};

/// The running program, also when its file was replaced meanwhile.
const SELF: &str = "/proc/self/exe";

/// The program could not be copied.
#[derive(Debug, thiserror::Error)]
#[error("the program could not be copied to {path}: {source}; give a folder that exists and is writable", path = path.display())]
pub struct InstallError {
    path: PathBuf,
    #[source]
    source: io::Error,
}

/// Copies the running program to `quorate` in a folder; it appears there whole or not at all. By the name `etcdctl` beside it, it
/// is what people call in the Pod.
///
/// # Errors
/// When the file system refuses.
pub fn install(folder: &Path) -> Result<PathBuf, InstallError> {
    let path = folder.join("quorate");
    let fresh = folder.join(".quorate.new");
    let copy = || -> io::Result<()> {
        fs::copy(SELF, &fresh)?;
        fs::set_permissions(&fresh, Permissions::from_mode(0o755))?;
        File::open(&fresh)?.sync_all()?;
        fs::rename(&fresh, &path)?;
        match symlink("quorate", folder.join("etcdctl")) {
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists => Ok(()),
            made => made,
        }
    };
    match copy() {
        Ok(()) => Ok(path),
        Err(source) => {
            // Half a program is worth nothing; that it can't be deleted either is no second error.
            let _ = fs::remove_file(&fresh);
            Err(InstallError { path, source })
        }
    }
}
