//! The authorities of a side, in a Secret of the cluster's own: read, added and changed.

use std::time::Duration;

use jiff::Timestamp;
use kube::ResourceExt;
use quorate_pki::{Authorities, Entries};
use quorate_plan::{Policy, Side};

use super::{ClusterCertificates, SecretView, foreign, is_own, secrets::FRESH};
use crate::{
    error::{KubernetesError, LeafError},
    labels, render,
};

impl ClusterCertificates<'_> {
    /// Reads the authorities of a side. What can't be read is told as their problem: members that run need none of it.
    pub(super) async fn authorities(&self, side: Side, age: Duration) -> Authorities {
        let name = labels::authority_secret(&self.cluster.name_any(), side);
        match self.secret(&name, age).await {
            Ok(None) => Authorities::default(),
            Ok(Some(secret)) if !is_own(&secret, &self.uid()) => Authorities::unusable(foreign(&name)),
            Ok(Some(secret)) => Authorities::of(&secret.held).kept_in(&format!("Secret {name}")),
            Err(error) => Authorities::unusable(format!("the Secret can't be read: {error}")),
        }
    }

    /// Makes a new authority.
    pub(crate) async fn add_authority(&self, side: Side) -> Result<(), KubernetesError> {
        let (name, found) = self.authority_secret(side).await?;
        let known = found.as_ref().map(|secret| Authorities::of(&secret.held)).unwrap_or_default();
        let common_name = format!("{} {side} authority", self.cluster.name_any());
        let life = Policy::kubernetes().authority_life;
        let entries = known.with_another(&common_name, Timestamp::now(), life).map_err(LeafError::from)?;
        let make = |held| render::authority_secret(self.cluster, name.clone(), held);
        match self.write(found.as_ref(), entries, make).await {
            // Made by this very step, whose answer got lost: the next look shows it.
            Err(KubernetesError::Call(error)) if error.already_exists() => Ok(()),
            result => result,
        }
    }

    /// Keeps those of a cluster that is about to be joined.
    pub(crate) async fn take_over_authorities(
        &self,
        side: Side,
        entries: Entries,
    ) -> Result<(), KubernetesError> {
        let (name, found) = self.authority_secret(side).await?;
        self.write(found.as_ref(), entries, |held| render::authority_secret(self.cluster, name, held)).await
    }

    /// Changes the authorities.
    pub(crate) async fn change_authorities(
        &self,
        side: Side,
        entries: Entries,
    ) -> Result<(), KubernetesError> {
        let (name, found) = self.authority_secret(side).await?;
        let secret = found.ok_or(KubernetesError::NoSecret(name))?;
        Ok(self.secrets.change(&secret.identity, &entries).await?)
    }

    async fn authority_secret(&self, side: Side) -> Result<(String, Option<SecretView>), KubernetesError> {
        let name = labels::authority_secret(&self.cluster.name_any(), side);
        match self.secret(&name, FRESH).await? {
            Some(secret) if !is_own(&secret, &self.uid()) => {
                Err(KubernetesError::Foreign { kind: "Secret", name })
            }
            found => Ok((name, found)),
        }
    }
}
