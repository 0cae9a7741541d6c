//! Requests for EtcdBackups, and for the Pods that work with backups.

use std::fmt::Debug;

use k8s_openapi::NamespaceResourceScope;
use kube::{
    Resource, ResourceExt,
    api::{DeleteParams, Patch, PatchParams},
};
use quorate_api::{EtcdBackup, EtcdBackupStatus};
use serde::de::DeserializeOwned;
use serde_json::json;

use super::{ApiWriter, Result};
use crate::{cache::store::Identity, error::failed, labels::RESULT};

impl ApiWriter {
    /// Creates an EtcdBackup unless it already exists.
    pub(crate) async fn create_backup(&self, backup: &EtcdBackup) -> Result<()> {
        match self.create::<EtcdBackup, _>(backup).await {
            Err(error) if error.already_exists() => Ok(()),
            created => created.map(drop),
        }
    }

    /// Deletes an EtcdBackup, a backup Pod or a recorder Pod. Data in the backup store is kept.
    pub(crate) async fn delete_of_backups<K>(&self, object: &K) -> Result<()>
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

    /// Updates the status of an EtcdBackup, and returns the updated object.
    pub(crate) async fn write_backup_status(
        &self,
        backup: &EtcdBackup,
        status: &EtcdBackupStatus,
    ) -> Result<EtcdBackup> {
        let name = backup.name_any();
        let change = json!({ "metadata": { "uid": backup.uid() }, "status": status });

        let api = self.api::<EtcdBackup>(&backup.namespace().unwrap_or_default());
        let patched = api.patch_status(&name, &PatchParams::default(), &Patch::Merge(change)).await;
        patched.map_err(|source| failed::<EtcdBackup>("patch the status of", &name, source))
    }

    /// Sets the annotation [`RESULT`] of an EtcdBackup, and returns the updated object.
    pub(crate) async fn write_backup_result(&self, backup: &EtcdBackup, result: &str) -> Result<EtcdBackup> {
        let change = json!({ "metadata": { "annotations": { RESULT: result } } });
        self.patch(&Identity::from_metadata(&backup.metadata), change).await
    }
}
