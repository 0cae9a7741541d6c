//! The commands that request a change on Kubernetes, such as `replace`, `restart` and `scale`.
//!
//! Each command writes its request into a custom resource, and the operator carries it out.

use std::{collections::BTreeMap, time::Duration};

use k8s_openapi::api::core::v1::{ContainerStatus, Pod};
use kube::ResourceExt;
use serde_json::Value;

use super::server::{Cluster, Server};
use crate::{
    api::EtcdMember,
    cli::{
        AskArgs, RestartArgs, Target, WaitArgs,
        exit::{self, CommandError, ExitCode},
        requests::ROTATION,
        wait::{Actor, follow},
    },
    kubernetes::labels,
    plan::{ClusterSize, join::JoinRequest, status::ClusterStatus},
};

/// Polls less often than local mode, because each poll makes several API calls.
const OPERATOR: Actor = Actor { name: "the operator", poll_interval: Duration::from_millis(500) };

/// Runs `quorate replace`.
pub(in crate::cli) async fn replace(args: &AskArgs) -> Result<(), CommandError> {
    let server = Server::of(&args.target).await?;
    let (member, cluster) = find(&server, &args.name).await?;
    server.request_on_member(&member, labels::REPLACE).await?;
    let name = &args.name;
    exit::print(&format!("member {name} will be replaced by a new member\n"))?;
    wait_if_requested(&args.wait, async || {
        let status = status(&server, &cluster).await?;
        let listed = status.members.iter().any(|one| one.name == *name);
        let done = !listed && status.is("Ready") && server.member_opt(name).await?.is_none();
        Ok((status, done))
    })
    .await
}

/// Runs `quorate restart`, for one member or as a rolling restart of the cluster.
pub(in crate::cli) async fn restart(args: &RestartArgs) -> Result<(), CommandError> {
    let server = Server::of(&args.target).await?;
    let (one, cluster) = match args.name.as_ref().filter(|_| !args.all) {
        Some(name) => {
            let (member, cluster) = find(&server, name).await?;
            (Some(member), cluster)
        }
        None => (None, server.cluster(args.name.as_deref()).await?),
    };
    let members = match &one {
        Some(member) => vec![member.clone()],
        None => server.members(&cluster).await?,
    };
    let mut before = BTreeMap::new();
    for name in members.iter().filter(|_| args.wait.wait).map(ResourceExt::name_any) {
        let run = server.pod(&name).await?.as_ref().map(ContainerRun::of);
        before.insert(name, run);
    }
    if let Some(member) = &one {
        server.request_on_member(member, labels::RESTART).await?;
        exit::print(&format!("member {} will be restarted\n", member.name_any()))?;
    } else {
        server.request_on_cluster(&cluster, labels::RESTART_ALL).await?;
        let (count, name) = (members.len(), cluster.name_any());
        exit::print(&format!("the {count} members of cluster {name} will be restarted one at a time\n"))?;
    }
    wait_if_requested(&args.wait, async || {
        let mut back = true;
        for (name, before) in &before {
            let pod = server.pod(name).await?;
            back &= pod.is_some_and(|pod| before.as_ref() != Some(&ContainerRun::of(&pod)) && serves(&pod));
        }
        let status = status(&server, &cluster).await?;
        let ready = match &one {
            Some(member) => status.members.iter().any(|one| one.name == member.name_any() && one.ready),
            None => status.is("Ready"),
        };
        Ok((status, back && ready))
    })
    .await
}

/// With `--wait`, polls the status until the request is complete.
async fn wait_if_requested(
    wait: &WaitArgs,
    poll: impl AsyncFn() -> Result<(ClusterStatus, bool), CommandError>,
) -> Result<(), CommandError> {
    if wait.wait { follow(&OPERATOR, wait, poll).await } else { Ok(()) }
}

/// Runs `quorate rotate-certificates`.
pub(in crate::cli) async fn rotate_certificates(
    target: &Target,
    name: Option<&str>,
) -> Result<(), CommandError> {
    let server = Server::of(target).await?;
    let cluster = server.cluster(name).await?;
    server.request_on_cluster(&cluster, labels::ROTATE).await?;
    exit::print(ROTATION)
}

/// Sends the request of `quorate join finish` or `quorate join abandon`.
pub(in crate::cli) async fn end_join(
    target: &Target,
    name: Option<&str>,
    request: JoinRequest,
) -> Result<(), CommandError> {
    let server = Server::of(target).await?;
    server.request_join_end(&server.cluster(name).await?, request).await
}

/// Returns the status that the operator published.
pub(in crate::cli) async fn status_of(
    target: &Target,
    name: Option<&str>,
) -> Result<ClusterStatus, CommandError> {
    Ok(Server::of(target).await?.cluster(name).await?.status.unwrap_or_default())
}

/// Runs `quorate scale`.
pub(in crate::cli) async fn scale(
    target: &Target,
    name: Option<&str>,
    size: i64,
    args: &WaitArgs,
) -> Result<(), CommandError> {
    let wanted = ClusterSize::new(size)
        .map_err(|error| CommandError::new(ExitCode::Refused, format!("spec.size: {error}")))?;
    let server = Server::of(target).await?;
    let cluster = server.cluster(name).await?;
    let before = cluster.spec.get("size").and_then(Value::as_i64).unwrap_or_default();
    let changed = server.resize(&cluster, size).await?;
    exit::print(&format!("cluster {}: size {before} → {wanted}\n", changed.name_any()))?;
    wait_if_requested(args, async || {
        let status = status(&server, &changed).await?;
        // A status for an earlier generation does not reflect the new size.
        let noticed = status.observed_generation >= changed.metadata.generation;
        let done = noticed && status.size == size && status.is("Ready");
        Ok((status, done))
    })
    .await
}

/// Returns the member called `name` and its cluster.
async fn find(server: &Server, name: &str) -> Result<(EtcdMember, Cluster), CommandError> {
    let member = server.member(name).await?;
    let cluster = server.cluster(Some(&member.spec.cluster)).await?;
    if cluster.uid().as_ref() != Some(&member.spec.cluster_uid) {
        return Err(CommandError::new(
            ExitCode::NotFound,
            format!(
                "member {name} belongs to a deleted EtcdCluster {} and will be deleted with it",
                member.spec.cluster
            ),
        ));
    }
    if cluster.spec.get("paused").and_then(Value::as_bool) == Some(true) {
        exit::note(&format!(
            "EtcdCluster {} is paused: the request waits until spec.paused is unset",
            cluster.name_any()
        ));
    }
    Ok((member, cluster))
}

/// Returns the current status of a cluster. Fails if the cluster was recreated under the same name.
async fn status(server: &Server, cluster: &Cluster) -> Result<ClusterStatus, CommandError> {
    let name = cluster.name_any();
    let now = server.cluster(Some(&name)).await?;
    if now.uid() != cluster.uid() {
        let message = format!("stopped waiting: EtcdCluster {name} was deleted and recreated");
        return Err(CommandError::new(ExitCode::NotFound, message));
    }
    Ok(now.status.unwrap_or_default())
}

/// Identifies one run of a Pod's etcd container, so that a restart can be detected.
#[derive(Debug, PartialEq, Eq)]
struct ContainerRun {
    pod: Option<String>,
    restarts: i32,
}

impl ContainerRun {
    fn of(pod: &Pod) -> Self {
        Self { pod: pod.uid(), restarts: etcd(pod).map(|one| one.restart_count).unwrap_or_default() }
    }
}

fn etcd(pod: &Pod) -> Option<&ContainerStatus> {
    let statuses = pod.status.as_ref()?.container_statuses.as_ref()?;
    statuses.iter().find(|one| one.name == labels::CONTAINER)
}

/// Returns whether the Pod receives client traffic. The cluster status may still describe the member before
/// its restart, so the Pod's own readiness is checked.
fn serves(pod: &Pod) -> bool {
    let conditions = pod.status.iter().flat_map(|status| status.conditions.iter().flatten());
    pod.metadata.deletion_timestamp.is_none()
        && conditions.filter(|one| one.type_ == "Ready").any(|one| one.status == "True")
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn pod(uid: &str, restarts: i32, ready: &str) -> Pod {
        serde_json::from_value(json!({
            "metadata": {"name": "demo-a", "uid": uid},
            "status": {
                "conditions": [{"type": "Ready", "status": ready}],
                "containerStatuses": [
                    {"name": "sidecar", "restartCount": 9, "ready": true, "image": "", "imageID": ""},
                    {"name": "etcd", "restartCount": restarts, "ready": true, "image": "", "imageID": ""},
                ],
            },
        }))
        .unwrap()
    }

    #[test]
    fn a_restart_is_another_pod_or_another_container() {
        let before = ContainerRun::of(&pod("a", 1, "True"));
        assert_eq!(before, ContainerRun::of(&pod("a", 1, "False")));
        assert_ne!(before, ContainerRun::of(&pod("a", 2, "True")));
        assert_ne!(before, ContainerRun::of(&pod("b", 1, "True")));
        assert!(serves(&pod("b", 0, "True")) && !serves(&pod("b", 0, "False")));
        let mut ending = pod("b", 0, "True");
        ending.metadata.deletion_timestamp = serde_json::from_value(json!("2026-11-22T15:00:00Z")).unwrap();
        assert!(!serves(&ending));
    }
}
