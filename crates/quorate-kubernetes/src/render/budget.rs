//! The PodDisruptionBudget: how many members a drain of nodes has to leave.

use k8s_openapi::{
    api::policy::v1::{PodDisruptionBudget, PodDisruptionBudgetSpec},
    apimachinery::pkg::{apis::meta::v1::LabelSelector, util::intstr::IntOrString},
};
use kube::ResourceExt;
use quorate_api::EtcdCluster;
use quorate_plan as plan;

use super::meta;
use crate::labels;

/// The budget of a cluster that has so many voters now.
///
/// A whole number of members that stay, and never of those that may go: without a controller with replicas above the
/// Pods, Kubernetes takes nothing else. The larger of what is and what is wanted counts, so that a cluster which grows is
/// guarded by its later quorum early.
///
/// Until the cluster forms, its members are not ready and hold up no drain: they have no data yet.
pub fn budget(cluster: &EtcdCluster, voters: usize) -> PodDisruptionBudget {
    let wanted = usize::try_from(cluster.spec.size).unwrap_or_default();
    let least = i32::try_from(plan::quorum(voters.max(wanted))).unwrap_or(i32::MAX);
    let name = cluster.name_any();
    let mut metadata = meta::of_cluster(name.clone(), cluster);
    let spec = PodDisruptionBudgetSpec {
        min_available: Some(IntOrString::Int(least)),
        selector: Some(LabelSelector {
            match_labels: Some(meta::selector(&name)),
            ..LabelSelector::default()
        }),
        unhealthy_pod_eviction_policy: (!may_have_data(cluster)).then(|| "AlwaysAllow".to_owned()),
        ..PodDisruptionBudgetSpec::default()
    };
    let made_from = meta::fingerprint(&(&metadata.labels, &spec));
    meta::mark(&mut metadata, made_from);
    PodDisruptionBudget { metadata, spec: Some(spec), status: None }
}

/// Whether its object says that the cluster formed, or comes back over the data of a former one. An annotation that was copied
/// from another cluster counts too: it only keeps the budget as strict as any other.
fn may_have_data(cluster: &EtcdCluster) -> bool {
    let formed = cluster.status.as_ref().is_some_and(|status| status.cluster_id.is_some());
    let adopts = cluster.spec.bootstrap.as_ref().is_some_and(|bootstrap| bootstrap.adopt);
    formed || adopts || cluster.annotations().contains_key(labels::FORMED)
}
