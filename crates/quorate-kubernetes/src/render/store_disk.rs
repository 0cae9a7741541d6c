//! Keeps the Pods that mount one backup store on one node. The scheduler ignores that a ReadWriteOnce disk can be attached
//! to a single node, so a Pod on any other node would never start.

use k8s_openapi::{
    api::core::v1::{Pod, PodAffinityTerm},
    apimachinery::pkg::apis::meta::v1::LabelSelector,
};
use kube::ResourceExt;

use super::{hash, names::BACKUPS, placement::NODE};
use crate::labels;

/// Returns the PVC of the backup store that a Pod mounts.
pub(crate) fn store_claim(pod: &Pod) -> Option<&str> {
    let volumes = pod.spec.as_ref()?.volumes.as_ref()?;
    let volume = volumes.iter().find(|volume| volume.name == BACKUPS)?;
    Some(&volume.persistent_volume_claim.as_ref()?.claim_name)
}

/// Returns the value of [`labels::STORE`] for a PVC.
pub(crate) fn store_label(claim: &str) -> String {
    hash::fingerprint(&claim)
}

/// Labels a Pod as a user of the store in `claim`. With `on_one_node`, the Pod also requires the node of the other users.
/// The scheduler waives that requirement for the first Pod that has the label.
pub(crate) fn sharing_store(pod: &Pod, claim: &str, on_one_node: bool) -> Pod {
    let mut pod = pod.clone();
    let label = (labels::STORE.to_owned(), store_label(claim));
    pod.labels_mut().extend([label.clone()]);
    if !on_one_node {
        return pod;
    }

    let selector = LabelSelector { match_labels: Some([label].into()), ..LabelSelector::default() };
    let term = PodAffinityTerm {
        label_selector: Some(selector),
        topology_key: NODE.into(),
        ..PodAffinityTerm::default()
    };

    let affinity = pod.spec.get_or_insert_default().affinity.get_or_insert_default();
    // One other Pod must match all terms at once, so a template's own terms cannot be combined with this term.
    let required = &mut affinity
        .pod_affinity
        .get_or_insert_default()
        .required_during_scheduling_ignored_during_execution;
    if required.is_none() {
        *required = Some(vec![term]);
        pod.annotations_mut()
            .insert(labels::FOLLOWS_STORE.to_owned(), "true".to_owned());
    }

    pod
}
