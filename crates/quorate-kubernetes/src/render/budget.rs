//! Renders the PodDisruptionBudget, which keeps node drains from breaking quorum.

use k8s_openapi::{
    api::policy::v1::{PodDisruptionBudget, PodDisruptionBudgetSpec},
    apimachinery::pkg::{apis::meta::v1::LabelSelector, util::intstr::IntOrString},
};
use kube::ResourceExt;
use quorate_api::EtcdCluster;
use quorate_plan as plan;

use super::{hash, meta};
use crate::labels;

/// Renders the PodDisruptionBudget of a cluster that currently has `voters` voting members.
///
/// The budget uses an integer `minAvailable`, the only form that Kubernetes supports for Pods whose
/// controller has no replica count. It is the quorum of the current or the desired size, whichever is larger,
/// so a growing cluster is protected by its future quorum from the start.
///
/// Until the cluster forms, its members are unready and have no data, so they do not block a node drain.
pub fn budget(cluster: &EtcdCluster, voters: usize) -> PodDisruptionBudget {
    budget_with_minimum(cluster, plan::quorum(largest_size(cluster, voters)))
}

/// Renders a budget that permits no eviction. For members that are replaced when their node is drained, an eviction
/// would otherwise arrive before the operator has seen the cordon.
pub(crate) fn budget_without_evictions(cluster: &EtcdCluster, voters: usize) -> PodDisruptionBudget {
    budget_with_minimum(cluster, largest_size(cluster, voters))
}

fn largest_size(cluster: &EtcdCluster, voters: usize) -> usize {
    voters.max(usize::try_from(cluster.spec.size).unwrap_or_default())
}

fn budget_with_minimum(cluster: &EtcdCluster, available: usize) -> PodDisruptionBudget {
    let min_available = i32::try_from(available).unwrap_or(i32::MAX);
    let name = cluster.name_any();
    let mut metadata = meta::for_cluster(name.clone(), cluster);

    let spec = PodDisruptionBudgetSpec {
        min_available: Some(IntOrString::Int(min_available)),
        selector: Some(LabelSelector {
            match_labels: Some(meta::selector(&name)),
            ..LabelSelector::default()
        }),
        unhealthy_pod_eviction_policy: if may_have_data(cluster) {
            None
        } else {
            Some("AlwaysAllow".to_owned())
        },
        ..PodDisruptionBudgetSpec::default()
    };

    let fingerprint = match &metadata.annotations {
        Some(annotations) => hash::fingerprint(&(&metadata.labels, annotations, &spec)),
        None => hash::fingerprint(&(&metadata.labels, &spec)),
    };
    meta::set_fingerprint(&mut metadata, fingerprint);
    PodDisruptionBudget { metadata, spec: Some(spec), status: None }
}

/// Returns whether the cluster has formed or adopts a former cluster's data. An annotation that was copied
/// from another cluster counts too, which at worst makes the budget as strict as for a formed cluster.
fn may_have_data(cluster: &EtcdCluster) -> bool {
    let has_formed = cluster.status.as_ref().is_some_and(|status| status.cluster_id.is_some());
    let adopts = cluster.spec.bootstrap.as_ref().is_some_and(|bootstrap| bootstrap.adopt);
    has_formed || adopts || cluster.annotations().contains_key(labels::FORMED)
}
