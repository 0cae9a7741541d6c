//! Where Pods that work with backups find what they need.

use std::{path::Path, time::Duration};

use quorate_util::files::{self, FileError};

use super::store::environment;

/// The settings of a store, each in a file of its name.
pub const SETTINGS: &str = "/etc/quorate-store";
/// The volume on which backups are kept.
pub const VOLUME: &str = "/backups";
/// The certificate for clients of the cluster.
pub const CERTIFICATES: &str = "/etc/quorate";
/// The password of its administrator, if it has one.
pub const LOGIN: &str = "/etc/quorate-login";
/// Where a backup is tried out.
pub const WORK: &str = "/work";
/// After so long without success a recorder ends, with the reason as its termination message.
pub const RECORDER_TIMEOUT: Duration = Duration::from_secs(60);

/// The settings of the store: the environment, and after it the entries of its Secret.
///
/// # Errors
/// When one can't be read.
pub fn settings() -> Result<Vec<(String, String)>, FileError> {
    let (folder, mut settings) = (Path::new(SETTINGS), environment());
    for name in files::names(folder)? {
        let path = folder.join(&name);
        // The files themselves are in a folder that Kubernetes exchanges as a whole.
        if path.is_file() {
            let text = files::read(&path)?.unwrap_or_default();
            settings.push((name, text.trim_end().to_owned()));
        }
    }
    Ok(settings)
}
