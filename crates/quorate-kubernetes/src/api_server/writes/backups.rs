//! Requests for EtcdBackups, and for the Pods that work with backups.

use std::fmt::Debug;

use k8s_openapi::NamespaceResourceScope;
use kube::{
    Api, Resource, ResourceExt,
    api::{DeleteParams, ListParams, Patch, PatchParams},
};
use quorate_api::{
    EtcdBackup,
    added::{self, Extended},
};
use serde::{Serialize, de::DeserializeOwned};
use serde_json::json;

use super::{ApiWriter, Result};
use crate::{
    cache::{partial_types::Pod, store::Identity},
    error::failed,
    labels::{RECORDS, RESULT},
};

type Backup = Extended<EtcdBackup, added::Backup>;

impl ApiWriter {
    /// Creates an EtcdBackup unless it already exists.
    pub(crate) async fn create_backup(&self, backup: &Backup) -> Result<()> {
        match self.create::<EtcdBackup, _>(backup).await {
            Err(error) if error.already_exists() => Ok(()),
            created => created.map(drop),
        }
    }

    /// Deletes an EtcdBackup, a backup Pod or a recorder Pod. Data in the backup store is kept.
    pub async fn delete_of_backups<K>(&self, object: &K) -> Result<()>
    where
        K: Resource<Scope = NamespaceResourceScope, DynamicType = ()> + Clone + DeserializeOwned + Debug,
    {
        let name = object.name_any();
        let api = self.api::<K>(&object.namespace().unwrap_or_default());

        let result = api.delete(&name, &DeleteParams::background()).await;
        match result.map_err(|source| failed::<K>("delete", &name, source)) {
            Err(error) if !error.not_found() => Err(error),
            _ => Ok(()),
        }
    }

    /// Updates the status of an EtcdBackup, and returns the updated object. `status` may be [`Extended`].
    pub(crate) async fn write_backup_status(
        &self,
        backup: &EtcdBackup,
        status: &(impl Serialize + Sync),
    ) -> Result<Backup> {
        let name = backup.name_any();
        let change = json!({ "metadata": { "uid": backup.uid() }, "status": status });

        let api = self.api::<Backup>(&backup.namespace().unwrap_or_default());
        let patched = api.patch_status(&name, &PatchParams::default(), &Patch::Merge(change)).await;
        patched.map_err(|source| failed::<EtcdBackup>("patch the status of", &name, source))
    }

    /// Sets the annotation [`RESULT`] of an EtcdBackup, and returns the updated object.
    pub(crate) async fn write_backup_result(&self, backup: &EtcdBackup, result: &str) -> Result<Backup> {
        let change = json!({ "metadata": { "annotations": { RESULT: result } } });
        self.patch(&Identity::of(&backup.metadata), change).await
    }

    /// Lists the recorder Pods in one namespace, or in all namespaces.
    pub async fn recorders(&self, namespace: Option<&str>) -> Result<Vec<Pod>> {
        let api: Api<Pod> = match namespace {
            Some(namespace) => self.api(namespace),
            None => Api::all(self.client.clone()),
        };

        // Use the API server's watch cache. Otherwise the API server would read all Pods from its etcd.
        let found = api.list(&ListParams::default().labels(RECORDS).match_any()).await;
        found
            .map(|found| found.items)
            .map_err(|source| failed::<Pod>("list", &format!("objects with label {RECORDS}"), source))
    }
}
