//! The password of the cluster's administrator. No wipe deletes it: the users in the cluster's backups need it.

use quorate_pki::Password;
use quorate_plan::auth::ADMIN;
use quorate_util::files::{self, FileError};

use super::set;
use crate::process::folder::Folder;

/// Reads it, if there is one.
pub(crate) fn read_password(folder: &Folder) -> Result<Option<Password>, FileError> {
    Ok(files::read(&folder.login().join("password"))?
        .as_deref()
        .map(Password::new)
        .filter(|one| !one.reveal().is_empty()))
}

/// The same; it is made if there is none.
pub fn ensure_password(folder: &Folder) -> Result<Password, FileError> {
    let password = read_password(folder)?.unwrap_or_else(Password::generate);
    keep_password(folder, &password)?;
    Ok(password)
}

/// Writes it, unless it is there.
pub(crate) fn keep_password(folder: &Folder, password: &Password) -> Result<(), FileError> {
    if read_password(folder)?.as_ref() == Some(password) {
        return Ok(());
    }
    set::write(&folder.login(), &[("username", ADMIN), ("password", password.reveal())])
}
