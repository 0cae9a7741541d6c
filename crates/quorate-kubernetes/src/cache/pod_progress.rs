//! Reads the progress of a Pod that works with backups.

use quorate_backup::compat::without_log_prefix;

use crate::{
    cache::partial_types::{ContainerStatus, Pod, Terminated},
    labels,
};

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
        return PodProgress::Exited { code: end.exit_code, message: exit_message(end) };
    }
    let reported = || pod.status.message.clone().or_else(|| pod.status.reason.clone());
    if has_terminated(pod) {
        return PodProgress::Lost(
            reported().unwrap_or_else(|| "the Pod terminated without reporting a reason".to_owned()),
        );
    }
    if container.is_some_and(|status| status.state.running.is_some()) {
        // On a lost node the Pod would appear to run forever and block the schedule.
        return match pod.metadata.deletion_timestamp {
            Some(_) => PodProgress::Lost("the Pod was deleted or evicted".into()),
            None => PodProgress::Runs,
        };
    }
    let waiting =
        |one: &ContainerStatus| one.state.waiting.clone().filter(|condition| !condition.message.is_empty());
    let stuck =
        pod.status.init_container_statuses.iter().chain(&pod.status.container_statuses).find_map(waiting);
    let stuck = stuck.map(|condition| format!("{}: {}", condition.reason, condition.message));
    let unscheduled = pod
        .status
        .conditions
        .iter()
        .find(|condition| condition.kind == "PodScheduled" && condition.status == "False");
    let unscheduled =
        unscheduled.map(|condition| format!("the Pod cannot be scheduled: {}", condition.message));
    PodProgress::Starts(stuck.or(unscheduled).or_else(reported).unwrap_or_else(|| {
        "the Pod is starting; if this persists, check that its Secrets and PVC exist".to_owned()
    }))
}

/// Returns whether a Pod is in a terminal phase.
pub(crate) fn has_terminated(pod: &Pod) -> bool {
    ["Failed", "Succeeded"].contains(&pod.status.phase.as_str())
}

/// Returns whether Kubernetes has overruled the last report of a silent kubelet, which changes only `Ready`.
pub(crate) fn is_marked_unready(pod: &Pod) -> bool {
    let condition = |kind: &str| pod.status.conditions.iter().find(|condition| condition.kind == kind);
    condition("ContainersReady").is_some_and(|ready| ready.status == "True")
        && condition("Ready")
            .is_some_and(|ready| ready.status != "True" && ready.reason != "ReadinessGatesNotReady")
}

pub(crate) fn container(pod: &Pod) -> Option<&ContainerStatus> {
    pod.status.container_statuses.iter().find(|status| status.name == labels::BACKUP_CONTAINER)
}

pub(crate) fn exit_message(end: &Terminated) -> String {
    match end.message.trim() {
        "" => format!("the container exited with code {} ({}) and no message", end.exit_code, end.reason),
        text => without_log_prefix(text).to_owned(),
    }
}
