//! Runs a short-lived Pod that reads a backup store, for the operator or for a command.

use k8s_openapi::api::core::v1;
use kube::ResourceExt;
use serde_json::Value;

use super::writes::ApiWriter;
use crate::{
    cache::{partial_types::Pod, pod_progress::PodProgress},
    error::CallError,
};

/// A Pod that has been created.
pub(crate) struct StoreReader(Pod);

impl StoreReader {
    /// Creates the Pod. `template` is the user's template, which `pod` already includes.
    pub(crate) async fn start(
        writer: &ApiWriter,
        pod: &v1::Pod,
        template: Option<&Value>,
    ) -> Result<Self, CallError> {
        writer.create_backup_pod(pod, template).await.map(Self)
    }

    pub(crate) fn name(&self) -> String {
        self.0.name_any()
    }

    /// Reads the Pod again. If it does not start, the result says why.
    pub(crate) async fn progress(&self, writer: &ApiWriter) -> Result<PodProgress, CallError> {
        let current = writer.pod(&self.0.namespace().unwrap_or_default(), &self.name()).await?;
        Ok(match current {
            Some(pod) if pod.uid() == self.0.uid() => writer.explained_progress(&pod).await,
            _ => PodProgress::Lost(format!("Pod {} was deleted", self.name())),
        })
    }

    /// Deletes the Pod. After a failure, the backup controller does that later.
    pub(crate) async fn delete(self, writer: &ApiWriter) -> Result<(), CallError> {
        writer.delete_of_backups(&self.0).await
    }
}
