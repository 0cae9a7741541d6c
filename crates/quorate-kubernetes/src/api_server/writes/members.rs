//! Writes to a member's EtcdMember, PVC and Pod.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::{ObjectMeta, OwnerReference};
use kube::{
    ResourceExt,
    api::{DeleteParams, Patch, PatchParams, Preconditions},
};
use quorate_api::EtcdMember;
use serde_json::{Value, json};

use super::{ApiWriter, CachedKind, MemberObject, Result};
use crate::{
    cache::{
        partial_types::{PersistentVolumeClaim, Pod},
        store::Identity,
    },
    error::failed,
    labels,
};

/// The verb that errors use for a status update, and the name of the subresource.
const STATUS: (&str, &str) = ("patch the status of", "status");

/// Returns whether the object in a delete response still exists, because it has a grace period (Pods) or a
/// finalizer. Otherwise the response is the last state of an object that is already gone.
fn still_exists(meta: &ObjectMeta) -> bool {
    let has_grace_period = meta.deletion_grace_period_seconds != Some(0);
    let has_finalizers = meta.finalizers.as_ref().is_some_and(|finalizers| !finalizers.is_empty());
    meta.deletion_timestamp.is_some() && (has_grace_period || has_finalizers)
}

impl ApiWriter {
    /// Creates one of a member's objects and caches it.
    pub(crate) async fn create_for_member<K: MemberObject>(&self, object: &K::Whole) -> Result<()> {
        let created = match self.create::<K, _>(object).await {
            Ok(created) => created,
            Err(refusal) => match K::otherwise(object, &refusal) {
                Some(fallback) => self.create::<K, _>(&fallback).await?,
                None => return Err(refusal),
            },
        };

        self.cache_response(created);
        Ok(())
    }

    /// Creates an EtcdMember. If it already exists, an earlier attempt succeeded and its response was lost.
    pub(crate) async fn create_member(&self, member: &EtcdMember) -> Result<()> {
        match self.create::<EtcdMember, _>(member).await {
            // Read the member into the cache so that the next observation includes it.
            Err(error) if error.already_exists() => {
                let namespace = member.namespace().unwrap_or_default();
                self.refresh(&namespace, &member.spec.cluster, &member.name_any())
                    .await
                    .map(drop)
            }
            Err(error) => Err(error),
            Ok(created) => {
                self.cache_response(created);
                Ok(())
            }
        }
    }

    /// Returns the EtcdMember as the API server would store it.
    pub(crate) async fn try_member(&self, member: &EtcdMember) -> Result<EtcdMember> {
        self.post(member, true).await
    }

    /// Applies a merge patch to an object and caches the result. Fails if the object's UID has changed.
    pub(crate) async fn change<K: CachedKind>(&self, object: &Identity, change: Value) -> Result<()> {
        let changed = self.patch::<K>(object, change).await?;
        self.cache_response(changed);
        Ok(())
    }

    /// Deletes one of a member's objects if its UID still matches, and also its resourceVersion if
    /// [`MemberObject::EXACTLY`] is set. A Pod gets its normal grace period.
    pub(crate) async fn delete<K: MemberObject>(&self, object: &Identity) -> Result<()> {
        self.delete_with::<K>(object, DeleteParams::background(), K::EXACTLY).await
    }

    /// Deletes an unused object without a grace period, whatever its resourceVersion. This is for a PVC that
    /// no Pod ever used, and for a Pod whose containers have exited, where it avoids waiting for the
    /// kubelet's cleanup.
    pub(crate) async fn delete_unused<K: MemberObject>(&self, object: &Identity) -> Result<()> {
        self.delete_with::<K>(object, DeleteParams::background().grace_period(0), false)
            .await
    }

    async fn delete_with<K: MemberObject>(
        &self,
        object: &Identity,
        params: DeleteParams,
        requires_version: bool,
    ) -> Result<()> {
        let params = params.preconditions(Preconditions {
            uid: Some(object.uid.clone()),
            resource_version: requires_version.then(|| object.version.to_string()),
        });

        let result = self.api::<K>(&object.namespace).delete(&object.name, &params).await;
        let last_state = match result.map_err(|source| failed::<K>("delete", &object.name, source)) {
            Ok(response) => response.left(),
            Err(error) if error.not_found() => None,
            Err(error) => return Err(error),
        };

        match last_state {
            Some(state) if still_exists(state.meta()) => self.cache_response(state),
            _ => K::store(&self.stores).forget(object),
        }
        Ok(())
    }

    /// Records that etcd was started on a member's volume.
    pub(crate) async fn mark_started(&self, member: &Identity) -> Result<()> {
        let change = json!({ "metadata": { "uid": member.uid }, "status": { "started": true } });
        self.patch_subresource::<EtcdMember>(STATUS, member, Patch::Merge(change)).await
    }

    /// Detaches a PVC from its cluster so that it is neither deleted nor mounted again. A label records which
    /// cluster's data it holds.
    pub(crate) async fn detach_pvc(&self, pvc: &Identity, cluster: &str) -> Result<()> {
        let labels = json!({
            labels::CLUSTER: null,
            labels::CLUSTER_UID: null,
            labels::MEMBER: null,
            labels::FORMER_DATA_OF: cluster,
        });
        let change = json!({ "metadata": { "labels": labels, "ownerReferences": null } });
        self.change::<PersistentVolumeClaim>(pvc, change).await
    }

    /// Adds (`owned`) or removes an owner reference on a PVC, which decides whether the PVC is garbage
    /// collected with that owner. Other owners are kept. Fails if the PVC's UID has changed.
    pub(crate) async fn set_pvc_owner(
        &self,
        pvc: &Identity,
        owner: &OwnerReference,
        owned: bool,
    ) -> Result<()> {
        let reference = if owned {
            json!(owner)
        } else {
            json!({ "$patch": "delete", "uid": owner.uid })
        };
        let metadata = json!({ "uid": pvc.uid, "ownerReferences": [reference] });

        let changed: PersistentVolumeClaim = self
            .api(&pvc.namespace)
            .patch(&pvc.name, &PatchParams::default(), &Patch::Strategic(json!({ "metadata": metadata })))
            .await
            .map_err(|source| failed::<PersistentVolumeClaim>("patch", &pvc.name, source))?;

        self.cache_response(changed);
        Ok(())
    }

    /// Resizes the CPU and memory of a running Pod's containers in place. Fails if the Pod's UID has changed.
    pub(crate) async fn resize_pod(&self, pod: &Identity, containers: Vec<Value>) -> Result<()> {
        let change = json!({ "metadata": { "uid": pod.uid }, "spec": { "containers": containers } });
        self.patch_subresource::<Pod>(("resize", "resize"), pod, Patch::Strategic(change))
            .await
    }

    /// Opens or closes a Pod's readiness gate.
    pub(crate) async fn set_in_service(&self, pod: &Identity, open: bool, reason: &str) -> Result<()> {
        self.set_condition(pod, labels::IN_SERVICE, open, reason).await
    }

    /// Takes a Pod out of all Services without its kubelet, as the node controller does. A kubelet that returns undoes this.
    pub(crate) async fn mark_unready(&self, pod: &Identity) -> Result<()> {
        self.set_condition(pod, "Ready", false, "NodeNotReady").await
    }

    async fn set_condition(&self, pod: &Identity, kind: &str, holds: bool, reason: &str) -> Result<()> {
        let condition = json!({
            "type": kind,
            "status": if holds { "True" } else { "False" },
            "reason": reason,
            "lastTransitionTime": format!("{:.0}", jiff::Timestamp::now()),
        });

        let change = json!({ "metadata": { "uid": pod.uid }, "status": { "conditions": [condition] } });
        self.patch_subresource::<Pod>(STATUS, pod, Patch::Strategic(change)).await
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use axum::{Router, http::StatusCode};
    use k8s_openapi::api::core::v1;
    use kube::{Client, Config};
    use tokio::net::TcpListener;

    use super::*;

    #[tokio::test]
    async fn a_pod_omits_its_user_where_openshift_assigns_one() {
        // Rejects a Pod as OpenShift's restricted-v2 constraint does.
        let admit = async |body: String| match serde_json::from_str::<Value>(&body).unwrap() {
            pod if pod["spec"]["securityContext"]["runAsUser"].is_null() => (StatusCode::CREATED, body),
            _ => {
                let reason = "pods \"demo-a\" is forbidden: unable to validate against any security context constraint: []";
                let refusal =
                    json!({ "status": "Failure", "reason": "Forbidden", "code": 403, "message": reason });
                (StatusCode::FORBIDDEN, refusal.to_string())
            }
        };
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = format!("http://{}", listener.local_addr().unwrap());
        tokio::spawn(async move { axum::serve(listener, Router::new().fallback(admit)).await });
        let client = Client::try_from(Config::new(address.parse().unwrap())).unwrap();
        let writer = ApiWriter::new(client, Arc::default());
        let context =
            json!({ "runAsUser": 65532, "runAsGroup": 65532, "fsGroup": 65532, "runAsNonRoot": true });
        let pod = |context: &Value| {
            let spec = json!({ "containers": [], "securityContext": context });
            let metadata = json!({ "name": "demo-a", "namespace": "a" });
            serde_json::from_value::<v1::Pod>(json!({ "metadata": metadata, "spec": spec })).unwrap()
        };
        writer.create_member_pod(&pod(&context), None).await.unwrap();
        assert!(writer.stores.pods.get("a", "demo-a").is_some());
        let security_context = json!({ "runAsUser": 5 });
        assert!(
            writer.create_member_pod(&pod(&security_context), None).await.is_err(),
            "an explicitly chosen user is kept"
        );
    }

    #[test]
    fn a_delete_response_shows_whether_the_object_still_exists() {
        let held = json!({"deletionTimestamp": "2026-01-01T00:00:00Z", "deletionGracePeriodSeconds": 0, "finalizers": ["a/b"]});
        for (meta, present) in [
            (json!({"deletionTimestamp": "2026-01-01T00:00:00Z", "deletionGracePeriodSeconds": 30}), true),
            (held, true),
            (json!({"deletionTimestamp": "2026-01-01T00:00:00Z", "deletionGracePeriodSeconds": 0}), false),
            (json!({}), false),
        ] {
            let left: ObjectMeta = serde_json::from_value(meta.clone()).unwrap();
            assert_eq!(still_exists(&left), present, "{meta}");
        }
    }
}
