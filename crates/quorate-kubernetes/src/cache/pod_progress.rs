//! Reads the progress of a Pod that works with backups.

use kube::ResourceExt;
use quorate_backup::pod::TASK;

use crate::{
    cache::partial_types::{ContainerStatus, Pod, Terminated},
    labels,
};

/// The exit code after SIGKILL.
pub(crate) const KILLED: i32 = 137;

/// The progress of the container [`labels::BACKUP_CONTAINER`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum PodProgress {
    /// The container is not running yet, for the given reason.
    Starts(String),
    /// The container is running.
    Runs,
    /// The container has exited.
    Exited {
        /// The exit code.
        code: i32,
        /// The termination message, or a description of the exit if there is none.
        message: String,
    },
    /// The Pod ended before the container reported a result, for the given reason.
    Lost(String),
}

/// Returns the progress of a Pod that takes, records, checks or lists backups.
pub fn progress(pod: &Pod) -> PodProgress {
    let container = container(pod);
    if let Some(end) = container.and_then(|status| status.state.terminated.as_ref()) {
        return PodProgress::Exited { code: end.exit_code, message: exit_message(pod, end) };
    }

    if has_terminated(pod) {
        let reason =
            status_message(pod).unwrap_or_else(|| "the Pod terminated without reporting a reason".to_owned());
        return PodProgress::Lost(reason);
    }

    if container.is_some_and(|status| status.state.running.is_some()) {
        // On a lost node the Pod would appear to run forever and block the schedule.
        return match pod.metadata.deletion_timestamp {
            Some(_) => PodProgress::Lost("the Pod was deleted or evicted".into()),
            None => PodProgress::Runs,
        };
    }

    PodProgress::Starts(waiting_reason(pod))
}

fn waiting_reason(pod: &Pod) -> String {
    let containers = pod.status.init_container_statuses.iter().chain(&pod.status.container_statuses);
    let waiting = containers
        .filter_map(|container| container.state.waiting.as_ref())
        .find(|waiting| !waiting.message.is_empty());
    if let Some(waiting) = waiting {
        return format!("{}: {}", waiting.reason, waiting.message);
    }

    let unscheduled = pod
        .status
        .conditions
        .iter()
        .find(|condition| condition.kind == "PodScheduled" && condition.status == "False");
    if let Some(condition) = unscheduled {
        return format!("the Pod cannot be scheduled: {}", condition.message);
    }

    status_message(pod).unwrap_or_else(|| {
        "the Pod is starting; if this persists, check that its Secrets and PVC exist".to_owned()
    })
}

fn status_message(pod: &Pod) -> Option<String> {
    pod.status.message.clone().or_else(|| pod.status.reason.clone())
}

/// Returns whether a Pod is in a terminal phase.
pub(crate) fn has_terminated(pod: &Pod) -> bool {
    ["Failed", "Succeeded"].contains(&pod.status.phase.as_str())
}

/// Returns whether Kubernetes has overruled the last report of an unreachable kubelet, which changes only `Ready`.
pub(crate) fn is_marked_unready(pod: &Pod) -> bool {
    let condition = |kind: &str| pod.status.conditions.iter().find(|condition| condition.kind == kind);

    let has_ready_containers = condition("ContainersReady").is_some_and(|ready| ready.status == "True");
    let is_unready = condition("Ready")
        .is_some_and(|ready| ready.status != "True" && ready.reason != "ReadinessGatesNotReady");
    has_ready_containers && is_unready
}

pub(crate) fn container(pod: &Pod) -> Option<&ContainerStatus> {
    pod.status
        .container_statuses
        .iter()
        .find(|status| status.name == labels::BACKUP_CONTAINER)
}

pub(crate) fn exit_message(pod: &Pod, end: &Terminated) -> String {
    // A killed process writes no result, so its termination message is only the end of its log.
    if end.exit_code == KILLED && ["OOMKilled", "Error"].contains(&end.reason.as_str()) {
        return kill_message(pod, end);
    }

    match end.message.trim() {
        "" => format!("the container exited with code {} ({}) and no message", end.exit_code, end.reason),
        text => text.to_owned(),
    }
}

fn kill_message(pod: &Pod, end: &Terminated) -> String {
    if end.reason == "OOMKilled" {
        return format!("the container ran out of memory; {}", memory_remedy(pod));
    }
    if let Some(cause) = &pod.status.message {
        return format!("the container was killed: {cause}");
    }
    if pod.metadata.deletion_timestamp.is_some() {
        return "the Pod was deleted or evicted".into();
    }

    // With cgroup v2, containerd may report a kill for lack of memory as a plain error.
    format!(
        "the container was killed (exit code {KILLED}), probably because it ran out of memory; {}",
        memory_remedy(pod)
    )
}

fn memory_remedy(pod: &Pod) -> String {
    let location = if pod.annotations().get(TASK).is_some_and(|task| task == labels::CREDENTIALS_TASK) {
        "the etcd container in spec.podTemplate"
    } else if pod.owner_references().iter().any(|owner| owner.kind == "EtcdBackup") {
        "the backup container in the EtcdCluster's spec.backup.podTemplate, or in spec.podTemplate of your own EtcdBackup"
    } else {
        "the backup container in spec.backup.podTemplate"
    };

    let container = pod
        .spec
        .containers
        .iter()
        .find(|container| container.name == labels::BACKUP_CONTAINER);
    match container.and_then(|container| container.resources.limits.memory.as_ref()) {
        Some(limit) => format!("raise resources.limits.memory (now {}) of {location}", limit.0),
        None => format!("raise resources.requests.memory of {location}"),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_kill_is_explained_instead_of_quoting_the_log() {
        for (code, reason, limit, cause, expected) in [
            (
                137,
                "OOMKilled",
                Some("64Mi"),
                None,
                "ran out of memory; raise resources.limits.memory (now 64Mi)",
            ),
            (137, "OOMKilled", None, None, "raise resources.requests.memory"),
            (137, "Error", Some("64Mi"), None, "probably"),
            (137, "Error", Some("64Mi"), Some("node shutdown"), "killed: node shutdown"),
            // With cgroup v1, the kernel may kill only the temporary etcd, and the result is written.
            (1, "OOMKilled", Some("64Mi"), None, "output"),
        ] {
            let container = json!({"name": "backup", "resources": {"limits": {"memory": limit}}});
            let pod = json!({"spec": {"containers": [container]}, "status": {"message": cause}});
            let end = Terminated {
                exit_code: code,
                reason: reason.into(),
                message: "output".into(),
                finished_at: None,
            };

            let message = exit_message(&serde_json::from_value(pod).unwrap(), &end);
            assert!(message.contains(expected), "{message}");
        }
    }
}
