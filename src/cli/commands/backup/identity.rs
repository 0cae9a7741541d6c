//! The flags that supply the private keys for encrypted backups.

use std::{collections::BTreeMap, path::Path};

use clap::Args;
use parking_lot::Mutex;
use quorate_api::BackupIdentity;
use quorate_backup::{Identities, KeyError, pod, store::StoreError};

use crate::cli::{
    args::target,
    ui::exit::{CommandError, ExitCode},
};

/// The private keys for encrypted backups.
#[derive(Debug, Args)]
pub(crate) struct IdentityArgs {
    /// A file from age-keygen with a private key for encrypted backups. Can be repeated. For a cluster on Kubernetes,
    /// use --identity-secret.
    #[arg(long, value_name = "FILE")]
    identity: Vec<String>,
    /// The Secret with the private keys for encrypted backups. Each entry is a file from age-keygen.
    #[arg(long, help_heading = target::HEADING, value_name = "NAME", conflicts_with = "identity")]
    identity_secret: Option<String>,
}

impl IdentityArgs {
    /// Returns the flags as the value of `spec.bootstrap.from.identity`.
    pub(crate) fn spec(&self) -> Option<BackupIdentity> {
        let spec = BackupIdentity { secret_name: self.identity_secret.clone(), files: self.identity.clone() };
        (spec != BackupIdentity::default()).then_some(spec)
    }

    /// Reads the keys, as [`load`] does.
    pub(crate) fn load(&self) -> Result<Identities, CommandError> {
        load(self.spec().as_ref())
    }
}

/// Reads the keys in this process: those in the named files, or else those that are mounted in this Pod.
pub(crate) fn load(identity: Option<&BackupIdentity>) -> Result<Identities, CommandError> {
    let loaded = match identity {
        Some(BackupIdentity { secret_name: Some(_), .. }) => {
            return Err(CommandError::refused(&[
                "a Secret with private keys is only available to a cluster on Kubernetes (-n NAMESPACE); use --identity \
                 FILE or spec.bootstrap.from.identity.files",
            ]));
        }
        Some(identity) => load_files(&identity.files),
        None => pod::identities(),
    };
    loaded.map_err(|error| CommandError::refused(&[error]))
}

/// Reads identity files. A pipe can be read only once, and a command may open several backups, so the keys from a pipe
/// are kept until the process exits.
fn load_files(files: &[String]) -> Result<Identities, KeyError> {
    static PIPED: Mutex<BTreeMap<Vec<String>, Identities>> = Mutex::new(BTreeMap::new());

    let mut piped = PIPED.lock();
    if let Some(keys) = piped.get(files) {
        return Ok(keys.clone());
    }

    let keys = Identities::load(files)?;
    if !files.iter().all(|file| Path::new(file).is_file()) {
        piped.insert(files.to_vec(), keys.clone());
    }
    Ok(keys)
}

/// Refuses keys that a Pod cannot read. A private key is never copied into the Kubernetes cluster unasked.
pub(crate) fn check_for_pod(identity: Option<&BackupIdentity>) -> Result<(), CommandError> {
    let reason = match identity {
        Some(identity) if !identity.files.is_empty() => {
            "a Pod cannot read the file of --identity; store it with `kubectl create secret generic NAME \
             --from-file=FILE`, and pass --identity-secret NAME"
        }
        Some(BackupIdentity { secret_name: Some(name), .. }) if name.contains("AGE-SECRET-KEY-") => {
            "--identity-secret takes the name of a Secret, not the key itself"
        }
        _ => return Ok(()),
    };
    Err(CommandError::refused(&[reason]))
}

/// Converts an error of the store. A missing or wrong key is a refusal.
pub(crate) fn store_error(error: StoreError) -> CommandError {
    let code = if error.needs_key() {
        ExitCode::Refused
    } else {
        ExitCode::Failed
    };
    CommandError::new(code, error.to_string())
}
