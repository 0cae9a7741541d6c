//! Follows requested restarts through the members' Pods.

use std::collections::BTreeMap;

use k8s_openapi::api::core::v1::{ContainerStatus, Pod};
use kube::ResourceExt;
use quorate_plan::MemberName;

use super::{error::AdminError, server::Server};
use crate::labels;

/// The run of each member's container before a restart was requested.
#[derive(Debug, Default)]
pub struct Restarts(BTreeMap<MemberName, Option<ContainerRun>>);

impl Restarts {
    /// Reads the Pods of `members`. Call this before the request is sent.
    pub async fn watch(server: &Server, members: &[MemberName]) -> Result<Self, AdminError> {
        let mut runs = BTreeMap::new();
        for name in members {
            let pod = server.pod(&name.0).await?;
            runs.insert(name.clone(), pod.as_ref().map(ContainerRun::from_pod));
        }
        Ok(Self(runs))
    }

    /// Returns whether a member that still exists has not restarted, or does not serve yet.
    pub async fn are_pending(&self, server: &Server) -> Result<bool, AdminError> {
        let mut pending = false;
        for (name, before) in &self.0 {
            pending |= match server.pod(&name.0).await? {
                Some(pod) => {
                    let is_same_run = before.as_ref() == Some(&ContainerRun::from_pod(&pod));
                    is_same_run || !serves(&pod)
                }
                None => server.member_opt(&name.0).await?.is_some(),
            };
        }
        Ok(pending)
    }
}

/// Identifies one run of a Pod's etcd container, so that a restart can be detected.
#[derive(Debug, PartialEq, Eq)]
struct ContainerRun {
    pod: Option<String>,
    restarts: i32,
}

impl ContainerRun {
    fn from_pod(pod: &Pod) -> Self {
        Self {
            pod: pod.uid(),
            restarts: etcd_status(pod).map(|container| container.restart_count).unwrap_or_default(),
        }
    }
}

fn etcd_status(pod: &Pod) -> Option<&ContainerStatus> {
    let statuses = pod.status.as_ref()?.container_statuses.as_ref()?;
    statuses.iter().find(|container| container.name == labels::CONTAINER)
}

/// Returns whether the Pod receives client traffic. The cluster status may still describe the member before
/// its restart, so the Pod's own readiness is checked.
fn serves(pod: &Pod) -> bool {
    let mut conditions = pod.status.iter().flat_map(|status| status.conditions.iter().flatten());
    let is_ready = conditions.any(|condition| condition.type_ == "Ready" && condition.status == "True");
    is_ready && pod.metadata.deletion_timestamp.is_none()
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
    fn a_new_pod_or_container_counts_as_a_restart() {
        let before = ContainerRun::from_pod(&pod("a", 1, "True"));
        assert_eq!(before, ContainerRun::from_pod(&pod("a", 1, "False")));
        assert_ne!(before, ContainerRun::from_pod(&pod("a", 2, "True")));
        assert_ne!(before, ContainerRun::from_pod(&pod("b", 1, "True")));
        assert!(serves(&pod("b", 0, "True")) && !serves(&pod("b", 0, "False")));
        let mut terminating = pod("b", 0, "True");
        terminating.metadata.deletion_timestamp =
            serde_json::from_value(json!("2026-11-22T15:00:00Z")).unwrap();
        assert!(!serves(&terminating));
    }
}
