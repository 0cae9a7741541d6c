//! Keeps the Secrets that make up a cluster's TLS identity for as long as its data is kept.
//!
//! While the PVCs would outlive the EtcdCluster, these Secrets have no owner either. A later cluster of the same name
//! [inherits](super::inheritance) them, or sets them aside.

use std::sync::Arc;

use quorate_api::EtcdCluster;
use quorate_plan::{Desired, Side};

use super::{cluster::KubernetesPlatform, formed::formed};
use crate::{
    cache::cached::PvcView,
    certificates::SecretView,
    error::{CallError, KubernetesError},
    labels, render,
};

/// Returns the names of the Secrets that hold the CAs of these sides, and the certificate of the clients.
pub(super) fn secret_names(cluster: &str, sides: impl IntoIterator<Item = Side>) -> Vec<String> {
    let mut names = Vec::new();
    for side in sides {
        names.push(labels::authority_secret(cluster, side));
        if side == Side::Client {
            names.push(labels::client_secret(cluster));
        }
    }

    if !names.is_empty() {
        names.push(labels::source_secret(cluster));
    }
    names
}

/// Returns whether any data would be left after the cluster is deleted.
fn keeps_data(cluster: &EtcdCluster, pvcs: &[Arc<PvcView>]) -> bool {
    let uses_pvcs = cluster.spec.storage.as_ref().is_none_or(|storage| storage.empty_dir.is_none());
    // An adopting cluster has such PVCs before it has formed.
    let has_ownerless_pvc = pvcs.iter().any(|pvc| !pvc.goes_with_cluster && !pvc.identity.deleting);

    !render::deletes_pvcs_with(cluster) && (has_ownerless_pvc || (uses_pvcs && formed(cluster).is_some()))
}

impl KubernetesPlatform {
    /// Makes the Secrets follow `spec.deletionPolicy`, as the PVCs do.
    pub(super) async fn ensure_secret_owners(
        &self,
        cluster: &EtcdCluster,
        desired: &Desired,
    ) -> Result<(), KubernetesError> {
        let is_kept = keeps_data(cluster, &self.objects.pvcs());
        // A cluster that never forms must not take inherited keys with it, nor those that it has just released.
        if !is_kept && formed(cluster).is_none() {
            return Ok(());
        }
        Ok(self.set_secrets_kept(cluster, desired, is_kept).await?)
    }

    /// Sets whether the cluster's Secrets outlive it.
    pub(super) async fn set_secrets_kept(
        &self,
        cluster: &EtcdCluster,
        desired: &Desired,
        is_kept: bool,
    ) -> Result<(), CallError> {
        let uid = &self.objects.uid;
        let owner = (!is_kept).then(|| render::owner(cluster));

        let sides = Side::ALL.into_iter().filter(|side| desired.tls.get(*side).under_tls());
        for secret in self.read_secrets(sides.collect::<Vec<_>>()).await? {
            let needs_change = match &secret.owner {
                Some(current) => is_kept && current == uid,
                None => !is_kept && secret.cluster_uid.as_ref() == Some(uid),
            };
            if needs_change {
                self.shared.secrets.set_owner(&secret.identity, uid, owner.as_ref()).await?;
            }
        }
        Ok(())
    }

    async fn read_secrets(
        &self,
        sides: impl IntoIterator<Item = Side>,
    ) -> Result<Vec<SecretView>, CallError> {
        let mut secrets = Vec::new();
        for name in secret_names(&self.objects.name, sides) {
            secrets.extend(self.shared.secrets.get_recent(&self.objects.namespace, &name).await?);
        }
        Ok(secrets)
    }
}
