//! Selects the backup store of a command: the store in its flags, or else the store in `spec.backup`.

use clap::Args;

use crate::{
    api::{BackupPolicy, BackupStore},
    cli::{
        exit::{CommandError, ExitCode},
        target,
    },
};

/// The Kubernetes flags that select a backup store, in addition to its URL.
#[derive(Debug, Args)]
pub struct StoreArgs {
    /// The Secret with the backup store's settings, such as AWS_ACCESS_KEY_ID.
    #[arg(long, help_heading = target::HEADING, value_name = "NAME", requires = "url")]
    secret: Option<String>,
    /// Use a PVC as the backup store instead of a URL, optionally with a path on the volume.
    #[arg(long, help_heading = target::HEADING, value_name = "NAME[/PATH]", conflicts_with_all = ["url", "secret"])]
    claim: Option<String>,
}

impl StoreArgs {
    /// Returns the store that the flags select, or else the store of `policy`.
    pub(super) fn store(
        &self,
        url: Option<&str>,
        policy: Option<&BackupPolicy>,
    ) -> Result<BackupStore, CommandError> {
        if url.is_none() && self.claim.is_none() {
            let none = || {
                CommandError::new(
                    ExitCode::NotFound,
                    "no backup store: the cluster has no spec.backup, so specify a store (see --help)",
                )
            };
            return policy.map(|policy| policy.store.clone()).ok_or_else(none);
        }
        let mut claim = self.claim.iter().flat_map(|claim| claim.splitn(2, '/')).map(str::to_owned);
        let (url, secret_name) = (url.map(str::to_owned), self.secret.clone());
        Ok(BackupStore { url, claim_name: claim.next(), path: claim.next(), secret_name })
    }
}
