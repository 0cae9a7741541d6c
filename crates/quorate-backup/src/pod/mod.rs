//! The mount paths and settings of the Pods that take, record and restore backups.

pub mod credentials;
pub mod work;

use std::{path::Path, time::Duration};

use quorate_util::files::{self, FileError};

use crate::{
    format::keys::{Identities, KeyError},
    store::environment,
};

/// The directory with the backup store settings, one file for each setting.
pub const SETTINGS: &str = "/etc/quorate-store";
/// The mount path of a volume that serves as the backup store.
pub const VOLUME: &str = "/backups";
/// The directory with the cluster's client certificate.
pub const CERTIFICATES: &str = "/etc/quorate";
/// The directory with the cluster's admin credentials, if it has any.
pub const LOGIN: &str = "/etc/quorate-login";
/// The directory with the private keys for encrypted backups, in a Pod that restores or reads them.
pub const IDENTITY: &str = "/etc/quorate-identity";
/// The parent of the directories `peer` and `client` with the cluster's CAs, if its backups include them.
pub const AUTHORITIES: &str = "/etc/quorate-ca";
/// The annotation on a Pod that may run for [`TASK_DEADLINE`], because it restores backups for a command.
pub const TASK: &str = "quorate.dev/task";
/// The time after which such a Pod is ended, even if its creator is gone.
pub const TASK_DEADLINE: Duration = Duration::from_secs(12 * 3600);
/// The annotation on a recorder that encrypts: a hash of the recipients.
pub const RECIPIENTS: &str = "quorate.dev/recipients";
/// The cluster UID label of the CA Secrets that were taken from a backup, until a new cluster adopts them.
pub const FROM_BACKUP: &str = "from-backup";
/// The scratch directory for verification.
pub const WORK: &str = "/work";
/// The environment variable that passes a [`Selection`](crate::timeline::Selection) to a member's guard, as JSON.
pub const SELECTION: &str = "QUORATE_RESTORE_SELECTION";
/// The environment variable with the cluster's [`Protection::key`](crate::Protection::key).
pub const DIGEST_KEY: &str = "QUORATE_DIGEST_KEY";
/// The environment variable that is set if the restored data must have authentication enabled.
pub const REQUIRES_AUTH: &str = "QUORATE_RESTORE_REQUIRES_AUTH";
/// The environment variable with the ID of the cluster whose backups a Pod verifies or keeps.
pub const CLUSTER_ID: &str = "QUORATE_POD_CLUSTER_ID";
/// The start of a guard's message when a restore cannot succeed until the request or the store is changed.
pub const REFUSED: &str = "the restore is refused: ";
/// The time without success after which the recorder exits, with the error as its termination message.
pub const RECORDER_TIMEOUT: Duration = Duration::from_secs(60);

/// Returns the backup store settings: the environment, followed by the entries of the store's Secret.
///
/// # Errors
/// Returns an error if a file of the Secret cannot be read.
pub fn settings() -> Result<Vec<(String, String)>, FileError> {
    let dir = Path::new(SETTINGS);
    let mut settings = environment();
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

/// Returns the private keys in the Secret at [`IDENTITY`], or none if no such Secret is mounted.
///
/// # Errors
/// Returns an error if an entry cannot be read or is not an identity file.
pub fn identities() -> Result<Identities, KeyError> {
    let dir = Path::new(IDENTITY);
    let paths = files::names(dir)?.into_iter().map(|name| dir.join(name));
    Identities::load(paths.filter(|path| path.is_file()))
}
