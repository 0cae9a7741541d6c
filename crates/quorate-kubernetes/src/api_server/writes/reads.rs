//! Uncached reads, used before destructive writes and for objects that are not watched.

use std::fmt::Debug;

use k8s_openapi::{NamespaceResourceScope, api::core::v1::Secret};
use kube::{Api, Resource, ResourceExt, api::ListParams};
use quorate_api::{EtcdCluster, EtcdMember};
use serde::de::DeserializeOwned;

use super::{ApiWriter, CachedKind, Result};
use crate::{
    cache::{
        partial_types::{Node, PersistentVolume, PersistentVolumeClaim, Pod, StorageClass},
        store::View,
    },
    error::failed,
    labels,
    render::Certificate,
};

/// Gets an object by name. Returns `None` if it does not exist.
async fn find<K>(api: Api<K>, name: &str) -> Result<Option<K>>
where
    K: Resource<DynamicType = ()> + Clone + DeserializeOwned + Debug,
{
    api.get_opt(name).await.map_err(|source| failed::<K>("read", name, source))
}

impl ApiWriter {
    /// Reads the EtcdCluster and a member's objects from the API server and updates the caches. Returns
    /// whether the caches were already up to date.
    pub(crate) async fn refresh(&self, namespace: &str, cluster: &str, member: &str) -> Result<bool> {
        let (cluster, object, pod, pvc) = futures::join!(
            self.read::<EtcdCluster>(namespace, cluster),
            self.read::<EtcdMember>(namespace, member),
            self.read::<Pod>(namespace, member),
            self.read::<PersistentVolumeClaim>(namespace, member),
        );
        Ok([cluster?, object?, pod?, pvc?].into_iter().all(|was_current| was_current))
    }

    /// Returns the IP addresses and hostnames currently assigned to a Service's load balancer.
    pub(crate) async fn load_balancer(&self, namespace: &str, name: &str) -> Result<Vec<String>> {
        let service = find(self.api::<k8s_openapi::api::core::v1::Service>(namespace), name).await?;
        let ingresses = service
            .and_then(|service| service.status?.load_balancer?.ingress)
            .unwrap_or_default();
        Ok(ingresses
            .into_iter()
            .flat_map(|ingress| [ingress.ip, ingress.hostname])
            .flatten()
            .collect())
    }

    async fn read<K: CachedKind>(&self, namespace: &str, name: &str) -> Result<bool> {
        let store = K::store(&self.stores);
        let before = store.get(namespace, name);
        let found = find(self.api::<K>(namespace), name).await?;
        // The cache may have been updated while the request was in flight.
        let after = store.get(namespace, name);

        let Some(found) = found.map(K::view) else {
            // Evict only the object that was cached before the read, not one that was created since.
            if let Some(gone) = &before {
                store.forget(gone.identity());
            }
            return Ok(before.is_none() && after.is_none());
        };

        let live = found.identity();
        let was_current = after.is_some_and(|cached| {
            live.uid == cached.identity().uid && live.version <= cached.identity().version
        });

        store.learn(found);
        Ok(was_current)
    }

    /// Gets an object of any namespaced kind.
    pub(crate) async fn get<K>(&self, namespace: &str, name: &str) -> Result<Option<K>>
    where
        K: Resource<Scope = NamespaceResourceScope, DynamicType = ()> + Clone + DeserializeOwned + Debug,
    {
        find(self.api(namespace), name).await
    }

    /// Gets a Secret.
    pub(crate) async fn secret(&self, namespace: &str, name: &str) -> Result<Option<Secret>> {
        find(self.api(namespace), name).await
    }

    /// Gets a Pod, whether or not the operator manages it.
    pub(crate) async fn pod(&self, namespace: &str, name: &str) -> Result<Option<Pod>> {
        find(self.api(namespace), name).await
    }

    /// Gets a PVC, whether or not the operator manages it.
    pub(crate) async fn pvc(&self, namespace: &str, name: &str) -> Result<Option<PersistentVolumeClaim>> {
        find(self.api(namespace), name).await
    }

    /// Gets a Certificate. Also returns `None` if cert-manager is not installed.
    pub(crate) async fn read_certificate(&self, namespace: &str, name: &str) -> Result<Option<Certificate>> {
        find(self.api(namespace), name).await
    }

    /// Lists the PVCs that name the cluster in `label` and are not being deleted.
    pub(crate) async fn pvc_names(&self, namespace: &str, label: &str, cluster: &str) -> Result<Vec<String>> {
        let selector = ListParams::default().labels(&format!("{label}={cluster}"));
        let pvcs = self
            .api::<PersistentVolumeClaim>(namespace)
            .list(&selector)
            .await
            .map_err(|source| failed::<PersistentVolumeClaim>("list", cluster, source))?;

        Ok(pvcs
            .iter()
            .filter(|pvc| pvc.meta().deletion_timestamp.is_none())
            .map(ResourceExt::name_any)
            .collect())
    }

    /// Gets a PersistentVolume.
    pub(crate) async fn volume(&self, name: &str) -> Result<Option<PersistentVolume>> {
        find(Api::all(self.client.clone()), name).await
    }

    /// Lists the nodes on which `label` has this value.
    pub(crate) async fn nodes(&self, label: &str, value: &str) -> Result<Vec<Node>> {
        self.list_nodes(&ListParams::default().labels(&format!("{label}={value}")))
            .await
    }

    /// Lists the nodes that match a label or field selector.
    pub(crate) async fn list_nodes(&self, params: &ListParams) -> Result<Vec<Node>> {
        let selector = params
            .label_selector
            .as_deref()
            .or(params.field_selector.as_deref())
            .unwrap_or_default();

        Api::<Node>::all(self.client.clone())
            .list(params)
            .await
            .map(|list| list.items)
            .map_err(|source| failed::<Node>("list", &format!("objects with {selector}"), source))
    }

    /// Gets a StorageClass.
    pub(crate) async fn class(&self, name: &str) -> Result<Option<StorageClass>> {
        find(Api::all(self.client.clone()), name).await
    }

    /// Returns whether an object with this name exists without the cluster UID label, which means that the
    /// operator does not manage it. Used for a Service or PodDisruptionBudget that is not in the cache.
    pub(crate) async fn foreign<K>(&self, namespace: &str, name: &str) -> Result<bool>
    where
        K: Resource<Scope = NamespaceResourceScope> + Clone + DeserializeOwned + Debug,
        K::DynamicType: Default,
    {
        let found = self.api::<K>(namespace).get_metadata_opt(name).await;
        let found = found.map_err(|source| failed::<K>("read", name, source))?;
        Ok(found.is_some_and(|object| !object.labels().contains_key(labels::CLUSTER_UID)))
    }
}
