//! Per-cluster writes: Services, the PodDisruptionBudget, and the EtcdCluster's annotations and status.

use std::fmt::Debug;

use k8s_openapi::NamespaceResourceScope;
use kube::{
    Resource, ResourceExt,
    api::{Patch, PatchParams},
};
use quorate_api::EtcdCluster;
use quorate_plan::status::ClusterStatus;
use serde::{Serialize, de::DeserializeOwned};
use serde_json::json;

use super::{ApiWriter, Result};
use crate::{
    api_server::patch,
    cache::{
        cached::ObjectView,
        store::{Identity, Store},
    },
    error::failed,
    labels::MANAGER,
};

impl ApiWriter {
    /// Creates or updates a per-cluster object with server-side apply, and caches the result in `store`.
    pub(crate) async fn apply_to<K>(&self, store: &Store<ObjectView>, object: &K) -> Result<()>
    where
        K: Resource<Scope = NamespaceResourceScope> + Clone + DeserializeOwned + Debug + Serialize,
        K::DynamicType: Default,
    {
        let result = self
            .api::<K>(&object.namespace().unwrap_or_default())
            .patch_metadata(&object.name_any(), &PatchParams::apply(MANAGER).force(), &Patch::Apply(object))
            .await
            .map_err(|source| failed::<K>("apply", &object.name_any(), source));
        let metadata = self.track_terminating(object.namespace(), result)?;

        store.wrote(ObjectView::new(metadata));
        Ok(())
    }

    /// Sets an annotation on an EtcdCluster.
    pub(crate) async fn annotate_cluster(&self, cluster: &Identity, name: &str, value: &str) -> Result<()> {
        let change = json!({ "metadata": { "annotations": { name: value } } });
        self.change::<EtcdCluster>(cluster, change).await
    }

    /// Replaces the status of an EtcdCluster. Fields that only `old` has are removed.
    pub(crate) async fn write_status(
        &self,
        cluster: &Identity,
        status: &ClusterStatus,
        old: Option<&ClusterStatus>,
    ) -> Result<()> {
        let to_json = |status: &ClusterStatus| serde_json::to_value(status).unwrap_or_default();
        let status = patch::replacing(&old.map(to_json).unwrap_or_default(), to_json(status));
        let change = Patch::Merge(json!({ "metadata": { "uid": cluster.uid }, "status": status }));

        // A response that cannot be parsed still means success: the cluster's own spec may be malformed.
        let api = self.api::<EtcdCluster>(&cluster.namespace);
        let patched = api.patch_status(&cluster.name, &PatchParams::default(), &change).await;
        match patched {
            Ok(changed) => {
                self.cache_response(changed);
                Ok(())
            }
            Err(kube::Error::SerdeError(_)) => Ok(()),
            Err(source) => Err(failed::<EtcdCluster>("patch the status of", &cluster.name, source)),
        }
    }
}
