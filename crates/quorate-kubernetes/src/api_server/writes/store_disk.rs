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
        if !is_blocked_by_store_affinity(pod) {
            return Ok(());
        }
        let Some((namespace, label)) = pod.namespace().zip(pod.labels().get(labels::STORE)) else {
            return Ok(());
        };

        let users = self.store_users(&namespace, label).await?;
        if has_holder(&users) {
            return Ok(());
        }

        self.delete_unused::<Pod>(&Identity::from_metadata(&pod.metadata)).await
    }

    /// Returns the Pod as it has to be created if it mounts a store. A failed read only leaves the choice to the scheduler.
    pub(super) async fn with_store_placement(&self, pod: &v1::Pod) -> Option<Box<v1::Pod>> {
        let claim = render::store_claim(pod)?;
        let namespace = pod.namespace()?;

        let on_one_node = match self.is_single_node(&namespace, claim).await {
            Ok(true) => {
                let users = self.store_users(&namespace, &render::store_label(claim)).await;
                users.is_ok_and(|users| can_join(&users))
            }
            Ok(false) | Err(_) => false,
        };

        Some(Box::new(render::sharing_store(pod, claim, on_one_node)))
    }
}

fn is_blocked_by_store_affinity(pod: &Pod) -> bool {
    let follows_store = pod.annotations().contains_key(labels::FOLLOWS_STORE);
    let has_unmet_affinity = pod
        .status
        .conditions
        .iter()
        .any(|condition| condition.message.contains("match pod affinity rules"));
    follows_store && pod.spec.node_name.is_none() && has_unmet_affinity
}

/// Returns whether a Pod may depend on the node of `users`. A Pod stays on a failed node until that node is removed, and
/// many ReadWriteOnce volumes, such as those on NFS, can be mounted elsewhere in the meantime.
fn can_join(users: &[Pod]) -> bool {
    users.iter().all(|pod| pod.spec.node_name.is_none()) || has_holder(users)
}

/// Returns whether a Pod can be expected to keep the store on its node.
fn has_holder(users: &[Pod]) -> bool {
    users
        .iter()
        .any(|pod| pod.spec.node_name.is_some() && !is_leaving(pod) && !may_be_on_failed_node(pod, users))
}

fn is_leaving(pod: &Pod) -> bool {
    pod.metadata.deletion_timestamp.is_some() || is_marked_unready(pod)
}

/// A Pod that has not started may have followed another to a failed node.
fn may_be_on_failed_node(pod: &Pod, users: &[Pod]) -> bool {
    let mut on_same_node = users.iter().filter(|other| other.spec.node_name == pod.spec.node_name);
    pod.status.phase == "Pending" && on_same_node.any(is_leaving)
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
