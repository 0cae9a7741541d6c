//! The mount paths and settings of the Pods that take, record and restore backups.

use std::{path::Path, time::Duration};

use quorate_util::files::{self, FileError};

use super::store::environment;

/// The directory with the backup store settings, one file for each setting.
pub const SETTINGS: &str = "/etc/quorate-store";
/// The mount path of a volume that serves as the backup store.
pub const VOLUME: &str = "/backups";
/// The directory with the cluster's client certificate.
pub const CERTIFICATES: &str = "/etc/quorate";
/// The directory with the cluster's admin credentials, if it has any.
pub const LOGIN: &str = "/etc/quorate-login";
/// The scratch directory for verification.
pub const WORK: &str = "/work";
/// The environment variable that passes a [`Selection`](crate::timeline::Selection) to a member's guard, as JSON.
pub const SELECTION: &str = "QUORATE_RESTORE_SELECTION";
/// The start of a guard's message when a restore cannot succeed until the request or the store is changed.
pub const REFUSED: &str = "the restore is refused: ";
/// The time without success after which the recorder exits, with the error as its termination message.
pub const RECORDER_TIMEOUT: Duration = Duration::from_secs(60);

/// Returns the backup store settings: the environment, followed by the entries of the store's Secret.
///
/// # Errors
/// Returns an error if a file of the Secret cannot be read.
pub fn settings() -> Result<Vec<(String, String)>, FileError> {
    let (dir, mut settings) = (Path::new(SETTINGS), environment());
    for name in files::names(dir)? {
        let path = dir.join(&name);
        // Skip the subdirectories that Kubernetes uses to update the Secret atomically.
        if path.is_file() {
            let text = files::read(&path)?.unwrap_or_default();
            settings.push((name, text.trim_end().to_owned()));
        }
    }
    Ok(settings)
}
