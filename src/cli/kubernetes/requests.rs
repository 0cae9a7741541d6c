//! `replace`, `restart` and `scale` on Kubernetes: what is asked for is written into the objects, and the operator does it.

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

/// Rarer than for a folder: each look is a call or three.
const OPERATOR: Actor = Actor { name: "the operator", look: Duration::from_millis(500) };

/// `quorate replace`.
pub(in crate::cli) async fn replace(args: &AskArgs) -> Result<(), CommandError> {
    let server = Server::of(&args.target).await?;
    let (member, cluster) = find(&server, &args.name).await?;
    server.ask_of_member(&member, labels::REPLACE).await?;
    let name = &args.name;
    exit::print(&format!("{name} will be replaced by a new member\n"))?;
    follow_if_asked(&args.wait, async || {
        let status = status(&server, &cluster).await?;
        let listed = status.members.iter().any(|one| one.name == *name);
        let done = !listed && status.is("Ready") && server.member_opt(name).await?.is_none();
        Ok((status, done))
    })
    .await
}

/// `quorate restart`: of one member, or of all of a cluster, one by one.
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
        let life = server.pod(&name).await?.as_ref().map(Life::of);
        before.insert(name, life);
    }
    if let Some(member) = &one {
        server.ask_of_member(member, labels::RESTART).await?;
        exit::print(&format!("{} will be restarted on its data\n", member.name_any()))?;
    } else {
        server.ask_of_cluster(&cluster, labels::RESTART_ALL).await?;
        let (count, name) = (members.len(), cluster.name_any());
        exit::print(&format!(
            "the {count} members of cluster {name} will be restarted one by one on their data\n"
        ))?;
    }
    follow_if_asked(&args.wait, async || {
        let mut back = true;
        for (name, before) in &before {
            let pod = server.pod(name).await?;
            back &= pod.is_some_and(|pod| before.as_ref() != Some(&Life::of(&pod)) && serves(&pod));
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

/// Follows the status until it is done, if `--wait` was given.
async fn follow_if_asked(
    wait: &WaitArgs,
    look: impl AsyncFn() -> Result<(ClusterStatus, bool), CommandError>,
) -> Result<(), CommandError> {
    if wait.wait { follow(&OPERATOR, wait, look).await } else { Ok(()) }
}

/// `quorate rotate-certificates`.
pub(in crate::cli) async fn rotate_certificates(
    target: &Target,
    name: Option<&str>,
) -> Result<(), CommandError> {
    let server = Server::of(target).await?;
    let cluster = server.cluster(name).await?;
    server.ask_of_cluster(&cluster, labels::ROTATE).await?;
    exit::print(ROTATION)
}

/// `quorate join finish` and `abandon`.
pub(in crate::cli) async fn end_join(
    target: &Target,
    name: Option<&str>,
    request: JoinRequest,
) -> Result<(), CommandError> {
    let server = Server::of(target).await?;
    server.ask_to_end_join(&server.cluster(name).await?, request).await
}

/// The status that the operator shows.
pub(in crate::cli) async fn status_of(
    target: &Target,
    name: Option<&str>,
) -> Result<ClusterStatus, CommandError> {
    Ok(Server::of(target).await?.cluster(name).await?.status.unwrap_or_default())
}

/// `quorate scale`.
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
    follow_if_asked(args, async || {
        let status = status(&server, &changed).await?;
        // Only a status of this spec or a later one speaks of it.
        let noticed = status.observed_generation >= changed.metadata.generation;
        let done = noticed && status.size == size && status.is("Ready");
        Ok((status, done))
    })
    .await
}

/// The member that was named, and its cluster.
async fn find(server: &Server, name: &str) -> Result<(EtcdMember, Cluster), CommandError> {
    let member = server.member(name).await?;
    let cluster = server.cluster(Some(&member.spec.cluster)).await?;
    if cluster.uid().as_ref() != Some(&member.spec.cluster_uid) {
        return Err(CommandError::new(
            ExitCode::NotFound,
            format!(
                "member {name} belongs to a former EtcdCluster {} that is gone; it goes with it",
                member.spec.cluster
            ),
        ));
    }
    if cluster.spec.get("paused").and_then(Value::as_bool) == Some(true) {
        exit::note(&format!(
            "EtcdCluster {} is paused (spec.paused): nothing happens before that ends",
            cluster.name_any()
        ));
    }
    Ok((member, cluster))
}

/// The status of a cluster as it is now; one that took its place is another.
async fn status(server: &Server, cluster: &Cluster) -> Result<ClusterStatus, CommandError> {
    let name = cluster.name_any();
    let now = server.cluster(Some(&name)).await?;
    if now.uid() != cluster.uid() {
        let message =
            format!("EtcdCluster {name} was deleted and made anew meanwhile, so nothing is waited for");
        return Err(CommandError::new(ExitCode::NotFound, message));
    }
    Ok(now.status.unwrap_or_default())
}

/// What tells one life of a Pod's etcd from the next.
#[derive(Debug, PartialEq, Eq)]
struct Life {
    pod: Option<String>,
    restarts: i32,
}

impl Life {
    fn of(pod: &Pod) -> Self {
        Self { pod: pod.uid(), restarts: etcd(pod).map(|one| one.restart_count).unwrap_or_default() }
    }
}

fn etcd(pod: &Pod) -> Option<&ContainerStatus> {
    let statuses = pod.status.as_ref()?.container_statuses.as_ref()?;
    statuses.iter().find(|one| one.name == labels::CONTAINER)
}

/// Whether clients are sent to it: the new life of a member says so itself, the status may still speak of the old one.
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
        let before = Life::of(&pod("a", 1, "True"));
        assert_eq!(before, Life::of(&pod("a", 1, "False")));
        assert_ne!(before, Life::of(&pod("a", 2, "True")));
        assert_ne!(before, Life::of(&pod("b", 1, "True")));
        assert!(serves(&pod("b", 0, "True")) && !serves(&pod("b", 0, "False")));
        let mut ending = pod("b", 0, "True");
        ending.metadata.deletion_timestamp = serde_json::from_value(json!("2026-11-22T15:00:00Z")).unwrap();
        assert!(!serves(&ending));
    }
}
