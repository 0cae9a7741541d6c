//! Which store a command means: the one that its flags name, else that of `spec.backup`.

use clap::Args;

use crate::{
    api::{BackupPolicy, BackupStore},
    cli::{
        exit::{CommandError, ExitCode},
        target,
    },
};

/// What names a store beside its URL.
#[derive(Debug, Args)]
pub struct StoreArgs {
    /// The Secret with the settings of the store, such as AWS_ACCESS_KEY_ID.
    #[arg(long, help_heading = target::HEADING, value_name = "NAME", requires = "url")]
    secret: Option<String>,
    /// A claim whose volume is the store, in place of a URL, and a folder or file on it.
    #[arg(long, help_heading = target::HEADING, value_name = "NAME[/PATH]", conflicts_with_all = ["url", "secret"])]
    claim: Option<String>,
}

impl StoreArgs {
    /// The store that is meant.
    pub(super) fn store(
        &self,
        url: Option<&str>,
        policy: Option<&BackupPolicy>,
    ) -> Result<BackupStore, CommandError> {
        if url.is_none() && self.claim.is_none() {
            let none = || {
                CommandError::new(
                    ExitCode::NotFound,
                    "the cluster has no spec.backup: name a store (see --help)",
                )
            };
            return policy.map(|policy| policy.store.clone()).ok_or_else(none);
        }
        let mut claim = self.claim.iter().flat_map(|claim| claim.splitn(2, '/')).map(str::to_owned);
        let (url, secret_name) = (url.map(str::to_owned), self.secret.clone());
        Ok(BackupStore { url, claim_name: claim.next(), path: claim.next(), secret_name })
    }
}

/// The URL of a store on one machine.
pub(super) fn url(store: &BackupStore) -> Result<String, CommandError> {
    if store.claim_name.is_some() || store.secret_name.is_some() {
        let message = "claims and Secrets are for Kubernetes (-n NAMESPACE); on one machine a store is a URL or a folder, and its \
                       settings are in the environment";
        return Err(CommandError::new(ExitCode::Refused, message));
    }
    Ok(store.address(""))
}
