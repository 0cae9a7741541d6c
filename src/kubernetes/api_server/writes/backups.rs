//! The Pods that make backups and record changes, and what is shown of those.

use k8s_openapi::api::{apps::v1::Deployment, core::v1};
use kube::{
    Api, ResourceExt,
    api::{DeleteParams, ListParams, Patch, PatchParams},
};
use serde_json::json;

use super::{ApiWriter, OfMember, Result};
use crate::{
    api::{EtcdBackup, EtcdBackupStatus},
    kubernetes::{
        cache::partial_types::Pod,
        error::failed,
        labels::{MANAGER, RECORDS},
    },
};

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

    /// Deletes an EtcdBackup; what it put into the store stays.
    pub async fn delete_backup(&self, backup: &EtcdBackup) -> Result<()> {
        let name = backup.name_any();
        let api = self.api::<EtcdBackup>(&backup.namespace().unwrap_or_default());
        match api.delete(&name, &DeleteParams::background()).await {
            Ok(_) => Ok(()),
            Err(source) => match failed::<EtcdBackup>("delete", &name, source) {
                error if error.not_found() => Ok(()),
                error => Err(error),
            },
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

    /// The Deployments that record changes, of a namespace or of all.
    pub async fn recorders(&self, namespace: Option<&str>) -> Result<Vec<Deployment>> {
        let api: Api<Deployment> = match namespace {
            Some(namespace) => self.api(namespace),
            None => Api::all(self.client.clone()),
        };
        let found = api.list(&ListParams::default().labels(RECORDS)).await;
        found.map(|found| found.items).map_err(|source| failed::<Deployment>("list", "", source))
    }

    /// Makes a recorder, or changes it to what it should be.
    pub async fn apply_recorder(&self, recorder: &Deployment) -> Result<()> {
        let name = recorder.name_any();
        let api: Api<Deployment> = self.api(&recorder.namespace().unwrap_or_default());
        let applied = api.patch(&name, &PatchParams::apply(MANAGER).force(), &Patch::Apply(recorder)).await;
        applied.map(drop).map_err(|source| failed::<Deployment>("apply", &name, source))
    }

    /// Deletes a recorder; what it put into the store stays.
    pub async fn delete_recorder(&self, recorder: &Deployment) -> Result<()> {
        let name = recorder.name_any();
        let api: Api<Deployment> = self.api(&recorder.namespace().unwrap_or_default());
        match api.delete(&name, &DeleteParams::background()).await {
            Ok(_) => Ok(()),
            Err(source) => match failed::<Deployment>("delete", &name, source) {
                error if error.not_found() => Ok(()),
                error => Err(error),
            },
        }
    }
}
