//! Finds out why a Pod does not start. Kubernetes reports a problem with a volume or with the network only in Events.

use std::time::Duration;

use jiff::Timestamp;
use kube::{ResourceExt, api::ListParams};
use quorate_api::BackupStore;
use quorate_plan::elapsed;
use serde_json::Value;

use super::ApiWriter;
use crate::{
    cache::{
        partial_types::{Event, Pod},
        pod_progress::{PodProgress, progress},
        store::Identity,
    },
    labels,
};

/// How long a Pod may take to start before the cause is looked up.
pub(crate) const USUAL_START: Duration = Duration::from_secs(10);
/// The reason of the kubelet's Event for a volume that it cannot mount.
pub(crate) const FAILED_MOUNT: &str = "FailedMount";
const REASONS: [&str; 3] = ["FailedAttachVolume", FAILED_MOUNT, "FailedCreatePodSandBox"];
/// This CSI driver creates Secrets only once a Pod mounts its volume.
pub(crate) const SECRETS_STORE: &str = "secrets-store.csi.k8s.io";

impl ApiWriter {
    /// Names a store's Secret if it is known to be missing, so that a Pod with this template cannot start.
    pub(crate) async fn missing_secret(
        &self,
        namespace: &str,
        store: &BackupStore,
        template: Option<&Value>,
    ) -> Option<String> {
        let name = store.secret_name.as_ref()?;
        if template.is_some_and(mounts_secrets_store) {
            return None;
        }

        match self.secret(namespace, name).await {
            Ok(None) => Some(format!(
                "Secret {name} of the backup store not found in namespace {namespace}; create it, or correct its name"
            )),
            Ok(Some(_)) | Err(_) => None,
        }
    }

    /// Returns the latest Event that tells why a scheduled Pod has not started. An error only leaves the wait unexplained.
    pub(crate) async fn start_warning(&self, pod: &Identity) -> Option<Event> {
        let selector = ListParams::default().fields(&format!("involvedObject.uid={},type=Warning", pod.uid));
        let events = self.api::<Event>(&pod.namespace).list(&selector).await.ok()?.items;
        events
            .into_iter()
            .filter(|event| REASONS.contains(&&*event.reason))
            .max_by_key(|event| event.last_timestamp)
    }

    /// Returns the progress of a Pod that works with backups, with what keeps the Pod from starting.
    pub(crate) async fn explained_progress(&self, pod: &Pod) -> PodProgress {
        let is_late = pod
            .creation_timestamp()
            .is_some_and(|at| elapsed(at.0, Timestamp::now()) >= USUAL_START);
        let reason = match progress(pod) {
            PodProgress::Starts(reason) if is_late => reason,
            other => return other,
        };

        let identity = Identity::from_metadata(&pod.metadata);
        let explanation = if pod.spec.node_name.is_some() {
            let warning = self.start_warning(&identity).await;
            warning.map(|event| format!("{}: {}", event.reason, event.message))
        } else if let Some(label) = pod.labels().get(labels::STORE) {
            let holder = self.store_holder(&identity.namespace, label).await;
            holder.map(|holder| format!("{reason}; {holder}"))
        } else {
            None
        };

        PodProgress::Starts(explanation.unwrap_or(reason))
    }
}

fn mounts_secrets_store(template: &Value) -> bool {
    let Some(volumes) = template.pointer("/spec/volumes").and_then(Value::as_array) else {
        return false;
    };
    volumes
        .iter()
        .any(|volume| volume.pointer("/csi/driver").and_then(Value::as_str) == Some(SECRETS_STORE))
}
