//! The client for Kubernetes. It writes each request into a custom resource, and the operator carries it out.

use std::{collections::BTreeMap, time::Duration};

use async_trait::async_trait;
use k8s_openapi::api::core::v1::{ContainerStatus, Pod};
use kube::ResourceExt;
use quorate_api::EtcdMember;
use quorate_kubernetes::labels;
use quorate_plan::{MemberName, status::ClusterStatus};
use serde_json::Value;

use super::{
    server::{Cluster, Server},
    status::{shown, unmanaged},
};
use crate::cli::{
    Target, WaitArgs,
    client::{Actor, Client, Poll, Receipt, Request, situation::Situation, spec_size},
    exit::{CommandError, ExitCode},
};

/// The client for one EtcdCluster.
pub(in crate::cli) struct KubernetesClient {
    server: Server,
    /// The name of the cluster. If the command does not give it, the first read determines it.
    name: Option<String>,
    /// The UID from the first read.
    uid: Option<String>,
    /// The run of each member's container before a restart was requested.
    runs: BTreeMap<MemberName, Option<ContainerRun>>,
}

#[async_trait(?Send)]
impl Client for KubernetesClient {
    fn actor(&self) -> Actor {
        // Polls less often than the other clients, because each poll makes several API calls.
        Actor { name: "the operator", poll_interval: Duration::from_millis(500) }
    }

    async fn status(&mut self) -> Result<ClusterStatus, CommandError> {
        let status = shown(&self.cluster().await?)?.clone();
        let stopped = self.server.stopped_operator().await;
        Ok(stopped.map(|namespace| unmanaged(&status, &namespace)).unwrap_or(status))
    }

    async fn situation(&mut self, request: &Request) -> Result<Situation, CommandError> {
        if let Request::Replace(name) | Request::Restart(Some(name)) = request {
            self.member(name).await?;
        }
        let Cluster { spec, status, .. } = self.cluster().await?;
        let situation = Situation::new(serde_json::from_value(spec)?, status.unwrap_or_default());
        Ok(Situation { has_secrets: true, ..situation })
    }

    async fn submit(&mut self, request: &Request, wait: &WaitArgs) -> Result<Receipt, CommandError> {
        let mut receipt = Receipt::default();
        match request {
            Request::Scale(size) => {
                let cluster = self.cluster().await?;
                let before = cluster.spec.get("size").and_then(Value::as_i64).unwrap_or_default();
                receipt.resized = (cluster.name_any(), before);
                self.server.resize(&cluster, spec_size(*size)).await?;
            }
            Request::Replace(name) => {
                let member = self.member(name).await?;
                self.server.request_on_member(&member, labels::REPLACE).await?;
            }
            Request::Restart(Some(name)) => {
                let member = self.member(name).await?;
                receipt.members = vec![name.clone()];
                self.remember_runs(&receipt.members, wait).await?;
                self.server.request_on_member(&member, labels::RESTART).await?;
            }
            Request::Restart(None) => {
                let cluster = self.cluster().await?;
                let members = self.server.members(&cluster).await?;
                receipt.members = members.iter().map(|member| MemberName(member.name_any())).collect();
                self.remember_runs(&receipt.members, wait).await?;
                self.server.request_on_cluster(&cluster, labels::RESTART_ALL).await?;
            }
            Request::RotateCertificates => {
                let cluster = self.cluster().await?;
                self.server.request_on_cluster(&cluster, labels::ROTATE).await?;
            }
            Request::Join(request) => {
                let cluster = self.cluster().await?;
                self.server.request_join_end(&cluster, *request).await?;
            }
        }
        Ok(receipt)
    }

    async fn poll(&mut self, request: &Request, _: &Receipt) -> Result<Poll, CommandError> {
        let mut pending = match request {
            Request::Replace(name) => self.server.member_opt(&name.0).await?.is_some(),
            _ => false,
        };
        for (name, before) in &self.runs {
            pending |= match self.server.pod(&name.0).await? {
                Some(pod) => before.as_ref() == Some(&ContainerRun::of(&pod)) || !serves(&pod),
                None => self.server.member_opt(&name.0).await?.is_some(),
            };
        }
        let cluster = self.cluster().await?;
        let status = cluster.status.unwrap_or_default();
        Ok(Poll { current: status.observed_generation >= cluster.metadata.generation, status, pending })
    }
}

impl KubernetesClient {
    /// Returns a client for the cluster called `name`. Makes no API call.
    pub(in crate::cli) async fn of(target: &Target, name: Option<&str>) -> Result<Self, CommandError> {
        let server = Server::of(target).await?;
        Ok(Self { server, name: name.map(str::to_owned), uid: None, runs: BTreeMap::new() })
    }

    /// Reads the cluster. Fails if it was recreated under the same name since the first read.
    async fn cluster(&mut self) -> Result<Cluster, CommandError> {
        let cluster = self.server.cluster(self.name.as_deref()).await?;
        let name = cluster.name_any();
        if self.uid.is_some() && self.uid != cluster.uid() {
            let message = format!("stopped waiting: EtcdCluster {name} was deleted and recreated");
            return Err(CommandError::new(ExitCode::NotFound, message));
        }
        (self.name, self.uid) = (Some(name), cluster.uid());
        Ok(cluster)
    }

    /// Returns the member called `name`, and selects its cluster.
    async fn member(&mut self, name: &MemberName) -> Result<EtcdMember, CommandError> {
        let member = self.server.member(&name.0).await?;
        let owner = &member.spec.cluster;
        self.name = Some(owner.clone());
        let cluster = self.cluster().await?;
        if cluster.uid().as_ref() != Some(&member.spec.cluster_uid) {
            let message =
                format!("member {name} belongs to a deleted EtcdCluster {owner} and will be deleted with it");
            return Err(CommandError::new(ExitCode::NotFound, message));
        }
        Ok(member)
    }

    /// Reads Pods only with `--wait`, because a user may request a restart without that permission.
    async fn remember_runs(&mut self, members: &[MemberName], args: &WaitArgs) -> Result<(), CommandError> {
        for name in members.iter().filter(|_| args.wait) {
            let run = self.server.pod(&name.0).await?.as_ref().map(ContainerRun::of);
            self.runs.insert(name.clone(), run);
        }
        Ok(())
    }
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
