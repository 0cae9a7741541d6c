//! The Pods that make backups and record changes, and what is shown of those.

use std::fmt::Debug;

use k8s_openapi::{NamespaceResourceScope, api::core::v1};
use kube::{
    Api, Resource, ResourceExt,
    api::{DeleteParams, ListParams, Patch, PatchParams},
};
use quorate_api::{EtcdBackup, EtcdBackupStatus};
use serde::de::DeserializeOwned;
use serde_json::json;

use super::{ApiWriter, OfMember, Result};
use crate::{cache::partial_types::Pod, error::failed, labels::RECORDS};

impl ApiWriter {
    /// Makes the Pod. No watch shows it, so nothing is kept of it.
    pub async fn make_backup_pod(&self, pod: &v1::Pod) -> Result<Pod> {
        match self.create::<Pod, _>(pod).await {
            Err(refusal) => match Pod::otherwise(pod, &refusal) {
                Some(other) => self.create::<Pod, _>(&other).await,
                None => Err(refusal),
            },
            made => made,
        }
    }

    /// Makes an EtcdBackup, unless it is there.
    pub async fn make_backup(&self, backup: &EtcdBackup) -> Result<()> {
        match self.create::<EtcdBackup, _>(backup).await {
            Err(error) if error.already_exists() => Ok(()),
            made => made.map(drop),
        }
    }

    /// Deletes an EtcdBackup, or one of these Pods; what it put into the store stays.
    pub async fn delete_of_backups<K>(&self, object: &K) -> Result<()>
    where
        K: Resource<Scope = NamespaceResourceScope, DynamicType = ()> + Clone + DeserializeOwned + Debug,
    {
        let name = object.name_any();
        let api = self.api::<K>(&object.namespace().unwrap_or_default());
        match api
            .delete(&name, &DeleteParams::background())
            .await
            .map_err(|source| failed::<K>("delete", &name, source))
        {
            Err(error) if !error.not_found() => Err(error),
            _ => Ok(()),
        }
    }

    /// Shows what became of a backup.
    pub async fn show_backup(&self, backup: &EtcdBackup, status: &EtcdBackupStatus) -> Result<()> {
        let name = backup.name_any();
        let change = json!({ "metadata": { "uid": backup.uid() }, "status": status });
        let api = self.api::<EtcdBackup>(&backup.namespace().unwrap_or_default());
        let shown = api.patch_status(&name, &PatchParams::default(), &Patch::Merge(change)).await;
        shown.map(drop).map_err(|source| failed::<EtcdBackup>("patch the status of", &name, source))
    }

    /// The Pods that record changes, of a namespace or of all.
    pub async fn recorders(&self, namespace: Option<&str>) -> Result<Vec<Pod>> {
        let api: Api<Pod> = match namespace {
            Some(namespace) => self.api(namespace),
            None => Api::all(self.client.clone()),
        };
        // From the API server's cache: it would read all Pods from its etcd otherwise.
        let found = api.list(&ListParams::default().labels(RECORDS).match_any()).await;
        found.map(|found| found.items).map_err(|source| failed::<Pod>("list", "", source))
    }
}
