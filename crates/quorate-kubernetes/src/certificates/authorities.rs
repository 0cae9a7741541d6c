//! Reads and updates the Secrets in which a cluster keeps its peer CAs and its client CAs.

use jiff::Timestamp;
use kube::ResourceExt;
use quorate_pki::{CaSet, Entries, create_authority};
use quorate_plan::{Policy, Side};

use super::{ClusterCertificates, SecretView, is_owned};
use crate::{
    error::{KubernetesError, LeafError},
    labels, render,
};

impl ClusterCertificates<'_> {
    /// Reads the managed peer or client CAs.
    pub(super) async fn authorities(&self, side: Side) -> Result<CaSet, KubernetesError> {
        let name = labels::authority_secret(&self.cluster.name_any(), side);
        Ok(match self.secret(&name).await? {
            None => CaSet::default(),
            Some(secret) if !is_owned(&secret, &self.uid()) => {
                CaSet::unusable(self.foreign_secret_message(&name, &secret))
            }
            Some(secret) => CaSet::from_entries(&secret.held).kept_in(&format!("Secret {name}")),
        })
    }

    /// Generates an additional CA, and creates the Secret if necessary. The CAs that are lost stay trusted.
    pub(crate) async fn add_authority(&self, side: Side) -> Result<(), KubernetesError> {
        let (name, existing) = self.authority_secret(side).await?;
        let mut stored = existing.as_ref().map(|secret| secret.held.clone()).unwrap_or_default();

        let recovered = self.lost_certificates(side, &CaSet::from_entries(&stored)).await?;
        stored.extend(recovered.clone());

        let cluster = self.cluster.name_any();
        let authorities = CaSet::from_entries(&stored);
        let mut entries =
            create_authority(&authorities, &cluster, side, &Policy::kubernetes(), Timestamp::now())
                .map_err(LeafError::from)?;
        entries.extend(recovered.into_iter().map(|(name, pem)| (name, Some(pem))));

        let create = |data| render::authority_secret(self.cluster, name.clone(), data);
        match self.write(existing.as_ref(), entries, create).await {
            // An earlier attempt created the Secret and its response was lost. The next pass observes it.
            Err(KubernetesError::Call(error)) if error.already_exists() => Ok(()),
            result => result,
        }
    }

    /// Stores the CAs of a cluster that is about to be migrated.
    pub(crate) async fn take_over_authorities(
        &self,
        side: Side,
        entries: Entries,
    ) -> Result<(), KubernetesError> {
        let (name, existing) = self.authority_secret(side).await?;
        self.write(existing.as_ref(), entries, |data| render::authority_secret(self.cluster, name, data))
            .await
    }

    /// Applies `entries` to the CA Secret, which must exist.
    pub(super) async fn change_authorities(
        &self,
        side: Side,
        entries: Entries,
    ) -> Result<(), KubernetesError> {
        let (name, existing) = self.authority_secret(side).await?;
        let secret = existing.ok_or(KubernetesError::NoSecret(name))?;
        Ok(self.secrets.change(&secret.identity, &entries).await?)
    }

    pub(super) async fn authority_secret(
        &self,
        side: Side,
    ) -> Result<(String, Option<SecretView>), KubernetesError> {
        let name = labels::authority_secret(&self.cluster.name_any(), side);
        match self.secret(&name).await? {
            Some(secret) if !is_owned(&secret, &self.uid()) => {
                Err(KubernetesError::Foreign { kind: "Secret", name })
            }
            existing => Ok((name, existing)),
        }
    }
}
