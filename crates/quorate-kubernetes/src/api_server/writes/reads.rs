//! Reads past every cache: what a destructive call follows, and what no watch shows.

use std::fmt::Debug;

use k8s_openapi::{NamespaceResourceScope, api::core::v1::Secret};
use kube::{Api, Resource, ResourceExt, api::ListParams};
use quorate_api::{EtcdCluster, EtcdMember};
use serde::de::DeserializeOwned;

use super::{ApiWriter, Remembered, Result};
use crate::{
    cache::{
        partial_types::{Node, PersistentVolume, PersistentVolumeClaim, Pod, StorageClass},
        store::View,
    },
    error::failed,
    labels,
    render::Certificate,
};

/// The object of that name, if there is one.
async fn find<K>(api: Api<K>, name: &str) -> Result<Option<K>>
where
    K: Resource<DynamicType = ()> + Clone + DeserializeOwned + Debug,
{
    api.get_opt(name).await.map_err(|source| failed::<K>("read", name, source))
}

impl ApiWriter {
    /// Reads a member's objects anew, past every cache. Answers whether they are as the stores had them.
    pub async fn refresh(&self, namespace: &str, cluster: &str, member: &str) -> Result<bool> {
        let (cluster, object, pod, claim) = futures::join!(
            self.read::<EtcdCluster>(namespace, cluster),
            self.read::<EtcdMember>(namespace, member),
            self.read::<Pod>(namespace, member),
            self.read::<PersistentVolumeClaim>(namespace, member),
        );
        Ok([cluster?, object?, pod?, claim?].into_iter().all(|same| same))
    }

    /// The addresses and names that the load balancer of a Service has by now.
    pub async fn load_balancer(&self, namespace: &str, name: &str) -> Result<Vec<String>> {
        let service = find(self.api::<k8s_openapi::api::core::v1::Service>(namespace), name).await?;
        let all = service.and_then(|service| service.status?.load_balancer?.ingress).unwrap_or_default();
        Ok(all.into_iter().flat_map(|one| [one.ip, one.hostname]).flatten().collect())
    }

    async fn read<K: Remembered>(&self, namespace: &str, name: &str) -> Result<bool> {
        let store = K::store(&self.stores);
        let before = store.get(namespace, name);
        let found = find(self.api::<K>(namespace), name).await?;
        // The stores may have learnt more while the answer was on its way.
        let known = store.get(namespace, name);
        let Some(found) = found.map(K::view) else {
            // Only what was there before the read is gone: an object that was made since is not.
            if let Some(gone) = &before {
                store.forget(gone.identity());
            }
            return Ok(before.is_none() && known.is_none());
        };
        let same = known.is_some_and(|known| {
            found.identity().uid == known.identity().uid
                && found.identity().version <= known.identity().version
        });
        store.learn(found);
        Ok(same)
    }

    /// The Secret of that name.
    pub async fn secret(&self, namespace: &str, name: &str) -> Result<Option<Secret>> {
        find(self.api(namespace), name).await
    }

    /// The Pod of that name, whoever's it is.
    pub async fn pod(&self, namespace: &str, name: &str) -> Result<Option<Pod>> {
        find(self.api(namespace), name).await
    }

    /// The Certificate of that name; none either where nobody knows of cert-manager.
    pub async fn certificate(&self, namespace: &str, name: &str) -> Result<Option<Certificate>> {
        find(self.api(namespace), name).await
    }

    /// The volume of that name.
    pub async fn volume(&self, name: &str) -> Result<Option<PersistentVolume>> {
        find(Api::all(self.client.clone()), name).await
    }

    /// The nodes that bear a label.
    pub async fn nodes(&self, label: &str, value: &str) -> Result<Vec<Node>> {
        let bearing = format!("{label}={value}");
        let found = Api::<Node>::all(self.client.clone()).list(&ListParams::default().labels(&bearing)).await;
        found.map(|list| list.items).map_err(|source| failed::<Node>("list", &bearing, source))
    }

    /// The storage class of that name.
    pub async fn class(&self, name: &str) -> Result<Option<StorageClass>> {
        find(Api::all(self.client.clone()), name).await
    }

    /// Whether a Service or a PodDisruptionBudget that the watches don't show exists all the same: then it is not the
    /// operator's.
    pub async fn foreign<K>(&self, namespace: &str, name: &str) -> Result<bool>
    where
        K: Resource<Scope = NamespaceResourceScope> + Clone + DeserializeOwned + Debug,
        K::DynamicType: Default,
    {
        let found = self.api::<K>(namespace).get_metadata_opt(name).await;
        let found = found.map_err(|source| failed::<K>("read", name, source))?;
        Ok(found.is_some_and(|one| !one.labels().contains_key(labels::CLUSTER_UID)))
    }
}
