//! Stores the credentials from a backup in the Secrets of a cluster without members. No existing Secret is changed.

use kube::ResourceExt;
use quorate_backup::{ClusterCredentials, pod::FROM_BACKUP};
use quorate_plan::{Desired, Side, certificates::Source};

use super::{ClusterCertificates, is_owned};
use crate::{error::KubernetesError, labels, render};

fn is_managed(desired: &Desired, side: Side) -> bool {
    *desired.tls.get(side) == Source::Managed
}

impl ClusterCertificates<'_> {
    /// Returns whether the Secret of a managed CA is missing.
    ///
    /// # Errors
    /// Returns a message if that is not known yet. A CA Secret of another cluster may be about to be deleted.
    pub(crate) async fn lacks_ca(&self, desired: &Desired) -> Result<bool, String> {
        let mut lacks_ca = false;
        for side in Side::ALL.into_iter().filter(|side| is_managed(desired, *side)) {
            let name = labels::authority_secret(&self.cluster.name_any(), side);
            match self.secret(&name).await.map_err(|error| error.to_string())? {
                Some(secret) if !is_owned(&secret, &self.uid()) && !is_owned(&secret, FROM_BACKUP) => {
                    return Err(self.foreign_secret_message(&name, &secret));
                }
                Some(_) => {}
                None => lacks_ca = true,
            }
        }

        Ok(lacks_ca)
    }

    /// Like [`Self::lacks_ca`], for any Secret that a backup could provide.
    pub(crate) async fn lacks_credentials(&self, desired: &Desired) -> Result<bool, String> {
        let lacks_ca = self.lacks_ca(desired).await?;

        // The password is stored before the CAs, so a cluster with its CAs does not have to look for one.
        let has_managed_ca = Side::ALL.into_iter().any(|side| is_managed(desired, side));
        if has_managed_ca && !desired.needs_password() {
            return Ok(lacks_ca);
        }

        let password = self.password().await.map_err(|error| error.to_string())?;
        Ok(lacks_ca || password.is_none())
    }

    /// Creates those Secrets that do not exist.
    pub(crate) async fn import(
        &self,
        desired: &Desired,
        credentials: ClusterCredentials,
    ) -> Result<(), KubernetesError> {
        let authorities: Vec<_> =
            credentials.sides().filter(|(side, _)| is_managed(desired, *side)).collect();

        let login = labels::login_secret(&self.cluster.name_any());
        if credentials.password.is_some() && self.secret(&login).await?.is_none() {
            self.ensure_password(credentials.password).await?;
        }

        for (side, entries) in authorities {
            let name = labels::authority_secret(&self.cluster.name_any(), side);
            if self.secret(&name).await?.is_none() {
                self.secrets
                    .create(&render::authority_secret(self.cluster, name, entries))
                    .await?;
            }
        }

        Ok(())
    }
}
