//! Finds the Pods that use a backup store on a PVC, and whether they must [share a node](render::sharing_store).

use k8s_openapi::api::core::v1;
use kube::{ResourceExt, api::ListParams};

use super::{ApiWriter, Result};
use crate::{
    cache::{
        partial_types::Pod,
        pod_progress::{has_terminated, is_marked_unready},
        store::Identity,
    },
    error::failed,
    labels, render,
};

impl ApiWriter {
    /// Returns whether a PVC can be attached to only one node.
    pub(crate) async fn is_single_node(&self, namespace: &str, claim: &str) -> Result<bool> {
        let pvc = self.pvc(namespace, claim).await?;
        Ok(pvc.is_some_and(|pvc| pvc.spec.access_modes.iter().all(|mode| mode.starts_with("ReadWriteOnce"))))
    }

    /// Lists the Pods that have this value of [`labels::STORE`], and have not terminated.
    pub(crate) async fn store_users(&self, namespace: &str, label: &str) -> Result<Vec<Pod>> {
        let selector = ListParams::default().labels(&format!("{}={label}", labels::STORE));
        let found = self.api::<Pod>(namespace).list(&selector).await;
        let found = found.map_err(|source| failed::<Pod>("list", "that use the backup store", source))?;
        Ok(found.items.into_iter().filter(|pod| !has_terminated(pod)).collect())
    }

    /// Names a Pod that keeps a store with this label on its node.
    pub(crate) async fn store_holder(&self, namespace: &str, label: &str) -> Option<String> {
        let users = self.store_users(namespace, label).await.ok()?;
        let (pod, node) = users
            .iter()
            .find_map(|pod| Some((pod.name_any(), pod.spec.node_name.as_ref()?)))?;
        Some(format!("Pod {pod} holds the disk of the backup store on node {node}"))
    }

    /// Deletes a Pod that was not scheduled because of a user of the store that has since gone or failed, so that the Pod is created
    /// again. The scheduler would retry only after five minutes.
    pub(crate) async fn reschedule(&self, pod: &Pod) -> Result<()> {
        let was_refused = pod.annotations().contains_key(labels::FOLLOWS_STORE)
            && pod.spec.node_name.is_none()
            && pod
                .status
                .conditions
                .iter()
                .any(|condition| condition.message.contains("match pod affinity rules"));
        if was_refused
            && let Some((namespace, label)) = pod.namespace().zip(pod.labels().get(labels::STORE))
            && !has_holder(&self.store_users(&namespace, label).await?)
        {
            return self.delete_unused::<Pod>(&Identity::of(&pod.metadata)).await;
        }
        Ok(())
    }

    /// Returns the Pod as it has to be created if it mounts a store. A failed read only leaves the choice to the scheduler.
    pub(super) async fn with_store_placement(&self, pod: &v1::Pod) -> Option<Box<v1::Pod>> {
        let (claim, namespace) = (render::store_claim(pod)?, pod.namespace()?);
        let on_one_node = matches!(self.is_single_node(&namespace, claim).await, Ok(true))
            && self
                .store_users(&namespace, &render::store_label(claim))
                .await
                .is_ok_and(|users| can_join(&users));
        Some(Box::new(render::sharing_store(pod, claim, on_one_node)))
    }
}

/// Returns whether a Pod may depend on the node of `users`. A Pod stays on a failed node until that node is removed, and
/// many ReadWriteOnce volumes, such as those on NFS, can be mounted elsewhere in the meantime.
fn can_join(users: &[Pod]) -> bool {
    users.iter().all(|pod| pod.spec.node_name.is_none()) || has_holder(users)
}

/// Returns whether a Pod can be expected to keep the store on its node. A Pod that has not started may have followed
/// another to a failed node.
fn has_holder(users: &[Pod]) -> bool {
    let leaves = |pod: &Pod| pod.metadata.deletion_timestamp.is_some() || is_marked_unready(pod);
    let is_in_doubt = |pod: &Pod| {
        pod.status.phase == "Pending"
            && users
                .iter()
                .any(|other| leaves(other) && other.spec.node_name == pod.spec.node_name)
    };
    users
        .iter()
        .any(|pod| pod.spec.node_name.is_some() && !leaves(pod) && !is_in_doubt(pod))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_pod_does_not_follow_pods_that_are_leaving_or_lost() {
        let pod = |deleted: Option<&str>, ready: &str| -> Pod {
            let conditions =
                json!([{"type": "ContainersReady", "status": "True"}, {"type": "Ready", "status": ready}]);
            let metadata = json!({"deletionTimestamp": deleted});
            let pod = json!({"metadata": metadata, "spec": {"nodeName": "a"}, "status": {"conditions": conditions}});
            serde_json::from_value(pod).unwrap()
        };
        let (running, lost, leaving) =
            (pod(None, "True"), pod(None, "False"), pod(Some("2026-01-01T00:00:00Z"), "True"));
        assert!(can_join(&[]) && can_join(&[leaving.clone(), running]));
        let mut starting = pod(None, "True");
        starting.status.phase = "Pending".into();
        assert!(can_join(&[starting.clone()]) && !can_join(&[leaving.clone(), starting]));
        assert!(!can_join(&[lost]) && !can_join(&[leaving, Pod::default()]));
    }
}
