//! Keeps the Secrets that make up a cluster's TLS identity for as long as its data is kept.
//!
//! While the PVCs would outlive the EtcdCluster, these Secrets have no owner either. A later cluster of the same name
//! adopts them together with the data, or deletes them if no data is left.

use std::sync::Arc;

use quorate_api::EtcdCluster;
use quorate_backup::pod::FROM_BACKUP;
use quorate_plan::{Desired, Side};
use tracing::info;

use super::{cluster::KubernetesPlatform, formed::formed, velero};
use crate::{
    cache::cached::PvcView,
    certificates::SecretView,
    error::{CallError, KubernetesError},
    labels, render,
};

/// Returns the names of the Secrets that hold the CAs of these sides, and the certificate of the clients.
fn secret_names(cluster: &str, sides: impl IntoIterator<Item = Side>) -> Vec<String> {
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
    /// Adopts or deletes the Secrets that a former cluster of the same name left behind.
    pub(super) async fn settle_former_secrets(&self, cluster: &EtcdCluster) -> Result<(), KubernetesError> {
        if formed(cluster).is_some() {
            return Ok(());
        }

        let restored = velero::evidence::former_cluster(cluster);
        if restored.is_none() {
            self.delete_unused_secrets().await?;
        }

        if cluster.spec.bootstrap.as_ref().is_some_and(|bootstrap| bootstrap.adopt) {
            self.adopt_secrets(cluster, None).await?;
        } else if let Some(former) = restored
            && velero::adopts(&self.objects, cluster)
        {
            self.adopt_secrets(cluster, Some(former.uid)).await?;
        }
        Ok(())
    }

    /// With `from`, adopts only the Secrets of the cluster with that UID.
    async fn adopt_secrets(&self, cluster: &EtcdCluster, from: Option<&str>) -> Result<(), CallError> {
        let owner = (!keeps_data(cluster, &self.objects.pvcs())).then(|| render::owner(cluster));
        for name in secret_names(&self.objects.name, Side::ALL) {
            self.shared.secrets.adopt_from(from, cluster, &name, owner.as_ref()).await?;
        }
        Ok(())
    }

    /// Deletes the Secrets of a former cluster of which no data is left, so that its clients have no access to the new one.
    async fn delete_unused_secrets(&self) -> Result<(), CallError> {
        let objects = &self.objects;
        let namespace = &objects.namespace;
        let cluster = &objects.name;

        // Members with an emptyDir have data without a PVC.
        let pods = objects.writer.stores.pods.for_cluster(namespace, cluster);
        let has_members = !objects.members().is_empty()
            || !objects.orphaned_members().is_empty()
            || pods.iter().any(|pod| velero::is_ownerless(pod));
        if has_members || objects.pvcs().iter().any(|pvc| !objects.is_vanishing(pvc)) {
            return Ok(());
        }

        let mut secrets = self.read_secrets(Side::ALL).await?;
        secrets.retain(|secret| {
            let is_of_former = secret
                .cluster_uid
                .as_ref()
                .is_some_and(|uid| *uid != objects.uid && uid != FROM_BACKUP);
            is_of_former && secret.owner.is_none() && secret.identity.cluster.as_ref() == Some(cluster)
        });
        // The keys cannot be recreated, so the cache is not proof enough.
        if secrets.is_empty()
            || !objects.writer.pvc_names(namespace, labels::CLUSTER, cluster).await?.is_empty()
        {
            return Ok(());
        }

        for secret in secrets {
            self.shared.secrets.delete(&secret.identity).await?;
            info!(secret = secret.identity.name, "deleted a Secret of a former cluster whose PVCs are gone");
        }
        Ok(())
    }

    /// Makes the Secrets follow `spec.deletionPolicy`, as the PVCs do.
    pub(super) async fn ensure_secret_owners(
        &self,
        cluster: &EtcdCluster,
        desired: &Desired,
    ) -> Result<(), KubernetesError> {
        let is_kept = keeps_data(cluster, &self.objects.pvcs());
        // The Secrets are released just before the cluster is recorded as formed. An interruption must not undo that.
        if !is_kept && formed(cluster).is_none() && !render::deletes_pvcs_with(cluster) {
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
