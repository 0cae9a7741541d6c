//! The cluster's admin password. `quorate down --wipe` keeps it in local mode, because the users in the
//! cluster's backups depend on it.

use std::path::PathBuf;

use quorate_pki::Password;
use quorate_plan::auth::ADMIN;
use quorate_util::files::{self, FileError};

use super::set;
use crate::supervisor::cluster_dir::ClusterDir;

/// Reads the admin password, if there is one.
pub(crate) fn read_password(dir: &ClusterDir) -> Result<Option<Password>, FileError> {
    Ok(files::read(&dir.login().join("password"))?
        .as_deref()
        .map(Password::new)
        .filter(|password| !password.reveal().is_empty()))
}

/// Returns the admin password, and generates it first if there is none.
pub fn ensure_password(dir: &ClusterDir) -> Result<Password, FileError> {
    let password = read_password(dir)?.unwrap_or_else(Password::generate);
    store_password(dir, &password)?;
    Ok(password)
}

/// Writes the admin credentials, unless this password is already stored.
pub(crate) fn store_password(dir: &ClusterDir, password: &Password) -> Result<(), FileError> {
    if read_password(dir)?.as_ref() == Some(password) {
        return Ok(());
    }
    set::write(&dir.login(), &[("username", ADMIN), ("password", password.reveal())])
}

/// Stores the admin password from the agents. A different password is kept, because other backups
/// may depend on it.
pub(crate) fn import_password(dir: &ClusterDir, password: &Password) -> Result<(), FileError> {
    if let Some(former) = read_password(dir)?.filter(|former| former != password) {
        keep_copy(dir, &former)?;
    }
    store_password(dir, password)
}

/// Moves the admin password to another file, and returns the path of that file.
pub(crate) fn set_password_aside(dir: &ClusterDir) -> Result<Option<PathBuf>, FileError> {
    let Some(password) = read_password(dir)? else {
        return Ok(None);
    };

    let copy = keep_copy(dir, &password)?;
    files::remove(&dir.login().join("password"))?;
    set::remove(&dir.login())?;
    Ok(Some(copy))
}

fn keep_copy(dir: &ClusterDir, password: &Password) -> Result<PathBuf, FileError> {
    let file = dir.root().join(format!("replaced-password-{}", password.fingerprint()));
    files::write_private(&file, password.reveal())?;
    Ok(file)
}
