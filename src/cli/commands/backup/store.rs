//! Selects the backup store of a command: the store in its flags, or else the store in `spec.backup`.

use clap::Args;
use quorate_api::{BackupPolicy, BackupStore};

use crate::cli::{
    args::target,
    ui::exit::{CommandError, ExitCode},
};

/// The Kubernetes flags that select a backup store, in addition to its URL.
#[derive(Debug, Args)]
pub(crate) struct StoreArgs {
    /// The Secret with the backup store's settings, such as AWS_ACCESS_KEY_ID.
    #[arg(long, help_heading = target::HEADING, value_name = "NAME", requires = "url")]
    secret: Option<String>,
    /// Use a PVC as the backup store instead of a URL, optionally with a path on the volume.
    #[arg(long, help_heading = target::HEADING, value_name = "NAME[/PATH]", conflicts_with_all = ["url", "secret"])]
    claim: Option<String>,
}

impl StoreArgs {
    /// Returns the store that the flags select, or else the store of `policy`.
    pub(crate) fn store(
        &self,
        url: Option<&str>,
        policy: Option<&BackupPolicy>,
    ) -> Result<BackupStore, CommandError> {
        if !self.is_named(url) {
            return match policy {
                Some(policy) => Ok(policy.store.clone()),
                None => Err(CommandError::new(
                    ExitCode::NotFound,
                    "no backup store: the cluster has no spec.backup\n\
                     use --store s3://BUCKET/PREFIX, or --store DIR outside Kubernetes",
                )),
            };
        }

        let mut pvc = self.claim.iter().flat_map(|pvc| pvc.splitn(2, '/')).map(str::to_owned);
        let mut store = BackupStore {
            url: url.map(str::to_owned),
            claim_name: pvc.next(),
            path: pvc.next(),
            secret_name: self.secret.clone(),
        };

        if store.secret_name.is_none()
            && let Some(policy) = policy
            && is_same_location(&policy.store, &store)
        {
            store.secret_name = policy.store.secret_name.clone();
        }
        Ok(store)
    }

    /// Returns whether the flags select a store.
    pub(crate) fn is_named(&self, url: Option<&str>) -> bool {
        url.is_some() || self.claim.is_some()
    }

    pub(super) fn has_secret(&self) -> bool {
        self.secret.is_some()
    }
}

/// Returns whether two stores are in the same bucket or on the same PVC, so that the same credentials apply.
fn is_same_location(left: &BackupStore, right: &BackupStore) -> bool {
    let bucket =
        |store: &BackupStore| store.url.as_ref().map(|url| url.split('/').take(3).collect::<String>());
    bucket(left) == bucket(right) && left.claim_name == right.claim_name
}

#[cfg(test)]
#[test]
fn a_location_in_the_same_bucket_keeps_the_secret() {
    let policy = r#"{"store": {"url": "s3://a/etcd", "secretName": "keys"}, "schedule": ""}"#;
    let policy: BackupPolicy = serde_json::from_str(policy).unwrap();
    let secret = |url| {
        StoreArgs { secret: None, claim: None }
            .store(Some(url), Some(&policy))
            .unwrap()
            .secret_name
    };
    assert_eq!((secret("s3://a/other").as_deref(), secret("s3://b/etcd")), (Some("keys"), None));
}
