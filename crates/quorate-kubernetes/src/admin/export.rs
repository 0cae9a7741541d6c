//! Turns a member into a Deployment of plain etcd that keeps the member's host name, PVC and Secret.

use k8s_openapi::{
    api::core::v1::{Container, Pod},
    apimachinery::pkg::util::intstr::IntOrString,
};
use kube::ResourceExt;
use quorate_api::EtcdMember;
use quorate_member::guard::protocol::{ASSIGNMENT, GUARD_PORT, METRICS_PORT};
use quorate_plan::status::ClusterStatus;
use serde_json::{Value, json};

use super::flags;
use crate::{labels, render};

/// Builds a Deployment from the member's Pod, without the guard and without the fields that the API server
/// and the scheduler added.
pub fn deployment(member: &EtcdMember, status: &ClusterStatus, pod: Pod) -> Option<Value> {
    let flags = flags::for_member(member, status, Some(&pod))?;
    let name = member.name_any();

    let mut spec = pod.spec?;
    spec.node_name = None;
    spec.readiness_gates = None;
    spec.ephemeral_containers = None;
    spec.init_containers
        .as_mut()?
        .retain(|container| container.name != labels::INIT_CONTAINER);

    let etcd = spec
        .containers
        .iter_mut()
        .find(|container| container.name == labels::CONTAINER)?;
    etcd.command = Some(vec![render::etcd_path(member).unwrap_or("etcd").to_owned()]);
    etcd.args = Some(flags.iter().map(|flag| render::literal(flag)).collect());
    remove_guard_settings(etcd)?;

    let mut pod_labels = pod.metadata.labels?;
    pod_labels.remove(labels::APP_MANAGED_BY);
    pod_labels.remove(labels::CLUSTER_UID);

    Some(json!({
        "apiVersion": "apps/v1",
        "kind": "Deployment",
        "metadata": {"name": name},
        "spec": {
            "replicas": 1,
            "minReadySeconds": 3,
            "strategy": {"type": "Recreate"},
            "selector": {"matchLabels": {labels::MEMBER: name}},
            "template": {"metadata": {"labels": pod_labels}, "spec": spec},
        },
    }))
}

/// Removes the guard's variable, port and liveness probe, and points the readiness probe at etcd.
fn remove_guard_settings(etcd: &mut Container) -> Option<()> {
    etcd.env.as_mut()?.retain(|variable| variable.name != ASSIGNMENT);
    etcd.ports.as_mut()?.retain(|port| port.container_port != i32::from(GUARD_PORT));
    etcd.liveness_probe = None;

    let readiness = etcd.readiness_probe.as_mut()?.http_get.as_mut()?;
    readiness.path = Some("/readyz".into());
    readiness.port = IntOrString::Int(METRICS_PORT.into());
    Some(())
}
