//! Determines the state of a member's etcd process from its guard, or from the Pod status if the guard does
//! not respond.

use std::time::Duration;

use jiff::Timestamp;
use quorate_member::guard::protocol::{ExitReport, GuardReport, Phase};
use quorate_plan::{Admission, Blocker, Process, elapsed};

use super::{
    Facts, PodWait,
    clients::to_operator_clock,
    container::{BACK_OFF, is_creating, is_lost},
    data::{is_ephemeral, is_given_up, started},
};
use crate::{
    cache::{
        cached::{ContainerView, PodView, PvcView},
        pod_progress::KILLED,
    },
    platform::velero,
    render,
};

/// How long the stages of a start may take before they are reported as a problem.
const START_PERIOD: Duration = Duration::from_secs(30);

/// Returns the state of the etcd process. If etcd cannot start, the state says why and since when.
pub(crate) fn process(facts: &Facts<'_>) -> (Process, Option<Blocker>) {
    match state(facts) {
        (process @ Process::Blocked { .. }, _) if is_starting(facts) => (process, Some(Blocker::Starting)),
        state => state,
    }
}

/// Returns whether a member that was created a moment ago is in a stage that every start goes through.
fn is_starting(facts: &Facts<'_>) -> bool {
    is_in_normal_stage(facts)
        && facts.creation_error.is_none()
        && facts.volume_gone.is_none()
        && facts.guard.and_then(GuardReport::blocker).is_none()
        && elapsed(blocked_since(facts), facts.now) < START_PERIOD
}

fn is_in_normal_stage(facts: &Facts<'_>) -> bool {
    if let Some(pod) = facts.pod
        && (pod.identity.deleting || pod.owner.as_ref() != Some(&facts.member.identity.uid))
    {
        return false;
    }

    match (facts.pod, facts.guard) {
        // While a guard has to restore a backup, its message is either the progress or an error.
        (_, Some(guard)) => {
            let is_restoring = facts.member.object.spec.restores.is_some() && guard.admission.is_some();
            let is_waiting = guard.phase == Phase::Waiting && !(is_restoring && guard.reason.is_some());
            guard.start_error.is_none() && (is_waiting || guard.phase == Phase::Resolving)
        }
        (Some(pod), None) => is_being_created(pod) && facts.pvc.is_none_or(|pvc| !pvc.identity.deleting),
        (None, None) if started(facts.member, facts.formed, None) => volume_problem(facts).is_none(),
        (None, None) => facts.pvc.is_none_or(PvcView::pending) || volume_problem(facts).is_none(),
    }
}

fn state(facts: &Facts<'_>) -> (Process, Option<Blocker>) {
    let blocked_by =
        |reason: String, blocker| (Process::Blocked { reason, at: blocked_since(facts) }, blocker);
    let blocked = |reason: String| blocked_by(reason, None);

    if let Some(reason) = facts.volume_gone {
        return blocked_by(reason.to_owned(), Some(Blocker::Volume));
    }
    if is_given_up(facts)
        && let Some(reason) = volume_problem(facts)
    {
        return blocked_by(reason, Some(Blocker::Volume));
    }

    let Some(pod) = facts.pod else {
        return match (facts.creation_error, volume_problem(facts)) {
            (Some(reason), _) => {
                blocked_by(format!("its Pod cannot be created: {reason}"), invalid_restore(facts))
            }
            (None, Some(reason)) => blocked_by(reason, Some(Blocker::Volume)),
            (None, None) => blocked("its Pod is being created".into()),
        };
    };

    // The process is about to exit, so it must not count as running.
    if pod.identity.deleting {
        return blocked_by(format!("its Pod is being deleted{}", on_node(pod)), Some(Blocker::Stopping));
    }

    if let Some(reason) = ownership_problem(facts, pod) {
        return blocked(reason);
    }

    if let Some(guard) = facts.guard
        && pod.container.running.is_some()
    {
        return from_guard(facts, guard);
    }

    // A missing Secret or ConfigMap looks like a volume that cannot be mounted.
    if let Some(reason) = facts.creation_error
        && (is_being_created(pod) || is_lost(&pod.container))
    {
        return blocked(format!("its Pod has not started: {reason}"));
    }
    if let Some(state) = waiting(facts, pod) {
        return state;
    }

    let blocker = pod.unschedulable.is_some().then_some(Blocker::Unschedulable);
    (from_pod_status(facts, pod), blocker)
}

/// Describes a Pod that has the member's name, but does not belong to the member.
fn ownership_problem(facts: &Facts<'_>, pod: &PodView) -> Option<String> {
    if pod.owner.as_ref() == Some(&facts.member.identity.uid) || velero::is_orphaned_voter(pod, facts.formed)
    {
        return None;
    }

    let is_adopted = facts.member.object.spec.admission.as_ref().is_some_and(Admission::is_over_data);
    if is_adopted && velero::is_ownerless(pod) {
        return Some("its restored Pod is replaced as soon as that Pod has started".into());
    }

    Some(format!(
        "a Pod named {} already exists and is not managed by the operator; delete that Pod",
        pod.identity.name
    ))
}

/// Describes a Pod that waits for a node, a volume or its network.
fn waiting(facts: &Facts<'_>, pod: &PodView) -> Option<(Process, Option<Blocker>)> {
    let namespace = &facts.member.identity.namespace;
    let name = &facts.member.identity.name;
    let not_started = if is_lost(&pod.container) {
        "its Pod has not started again since its node restarted".to_owned()
    } else {
        format!("its Pod has not started{}", on_node(pod))
    };
    let retries = "Kubernetes keeps trying, and waiting is usually enough";

    let (cause, blocker) = match (&facts.pod_wait, &pod.unschedulable) {
        (Some(PodWait::Zone(zone)), Some(_)) => (
            format!("its disk is in zone {zone}, which has no node in service; add a node there"),
            Some(Blocker::Infrastructure),
        ),
        (Some(PodWait::Store(holder)), Some(reason)) => {
            (format!("its Pod cannot be scheduled: {reason}; {holder}"), None)
        }
        _ if !is_being_created(pod) && !is_lost(&pod.container) => return None,
        (Some(PodWait::Infrastructure(event)), _) => {
            (format!("{not_started}: {event}; {retries}"), Some(Blocker::Infrastructure))
        }
        // The disk may merely be unmounted, so an administrator has to decide.
        (Some(PodWait::LocalVolume(event)), _) if started(facts.member, facts.formed, None) => (
            format!(
                "{not_started}: {event}; check whether its volume {} can be mounted. If the data is permanently lost, run \
                 `kubectl delete pvc -n {namespace} {name} --wait=false` if there is no quorum, and otherwise \
                 `quorate replace {name}`",
                facts.pvc?.volume.as_ref()?
            ),
            Some(Blocker::Manual),
        ),
        (Some(PodWait::LocalVolume(event) | PodWait::OtherVolume(event)), _) => {
            (format!("{not_started}: {event}"), None)
        }
        _ if is_lost(&pod.container) || is_stuck_on_node(facts, pod) => (
            format!(
                "{not_started}, probably because its volume is being attached or its image pulled; {retries}"
            ),
            Some(Blocker::Infrastructure),
        ),
        _ => return None,
    };

    Some((
        Process::Blocked { reason: cause, at: stage_began(facts, pod).unwrap_or(Timestamp::UNIX_EPOCH) },
        blocker,
    ))
}

/// Returns whether the kubelet has had the new Pod of a member with data for some time, without starting it.
fn is_stuck_on_node(facts: &Facts<'_>, pod: &PodView) -> bool {
    is_being_created(pod)
        && facts.pvc.is_some()
        && started(facts.member, facts.formed, None)
        // The kubelet sets this condition when it first sees the Pod.
        && pod.ready.since.is_some_and(|since| elapsed(since, facts.now) >= START_PERIOD)
}

/// Returns whether a Pod has never run, and its status shows no problem.
fn is_being_created(pod: &PodView) -> bool {
    let ContainerView { running, waiting, ended: termination, .. } = &pod.container;
    running.is_none()
        && termination.is_none()
        && pod.unschedulable.is_none()
        && pod.message.is_none()
        && waiting
            .as_ref()
            .is_none_or(|(reason, message)| is_creating(reason) && message.is_empty())
}

/// Returns the process state that the guard reports.
fn from_guard(facts: &Facts<'_>, guard: &GuardReport) -> (Process, Option<Blocker>) {
    let blocked_by =
        |reason: String, blocker| (Process::Blocked { reason, at: blocked_since(facts) }, blocker);
    let blocked = |reason: String| blocked_by(reason, guard.blocker());
    let waits_for_peers =
        |reason: &str| blocked_by(reason.to_owned(), guard.blocker().or(Some(Blocker::Peers)));
    let reason = || {
        guard
            .reason
            .clone()
            .unwrap_or_else(|| "its guard is preparing the start".into())
    };

    match guard.phase {
        Phase::Running => {
            let since = guard.since.map_or(facts.now, |since| to_operator_clock(facts, since));
            (Process::Running { since }, None)
        }
        // The guard has already been told to start etcd, and reports what it is waiting for.
        Phase::Waiting
            if guard.admission.is_some() && guard.admission == facts.member.object.spec.admission =>
        {
            blocked(reason())
        }
        Phase::Waiting if guard.start_error.is_some() => {
            blocked(guard.start_error.clone().unwrap_or_default())
        }
        Phase::Waiting if facts.peers_placed => (Process::NotStarted, None),
        Phase::Waiting => waits_for_peers("the Pods of its peers have no IP addresses yet"),
        Phase::Resolving => waits_for_peers("it is waiting for the DNS names of its peers to resolve"),
        Phase::Refused => blocked(reason()),
        Phase::Stopping => blocked("it is being stopped".into()),
    }
}

/// Returns the process state according to the Pod status, for a guard that does not respond.
fn from_pod_status(facts: &Facts<'_>, pod: &PodView) -> Process {
    let at = stage_began(facts, pod).unwrap_or(Timestamp::UNIX_EPOCH);
    let blocked = |reason: String| Process::Blocked { reason, at };
    let ContainerView { running, waiting, ended: termination, restarts } = &pod.container;

    if let Some(since) = running {
        return Process::Running { since: *since };
    }

    // What the container is waiting for now matters more than an earlier exit.
    if let Some(termination) = termination
        && waiting.as_ref().is_none_or(|(reason, _)| reason == BACK_OFF)
    {
        let (_, log) = ExitReport::split(&termination.message);
        let log_tail = if termination.reason == "OOMKilled" {
            format!("out of memory: killed\n{log}")
        } else if termination.code == KILLED {
            // With cgroup v2, containerd may report a kill for lack of memory as a plain error.
            format!("{log}\nkilled by SIGKILL (exit code 137), which usually means a lack of memory")
        } else {
            log.to_owned()
        };

        return Process::Exited { at: termination.at.unwrap_or(at), failures: (*restarts).max(1), log_tail };
    }

    if let Some(reason) = &pod.unschedulable {
        return blocked(format!("its Pod cannot be scheduled: {reason}"));
    }
    match waiting {
        Some((reason, message)) if !message.is_empty() => blocked(format!("{reason}: {message}")),
        Some((reason, _)) if !is_creating(reason) => blocked(reason.clone()),
        _ => match &pod.message {
            Some(message) => blocked(format!("its Pod is {}: {message}", pod.phase)),
            None => blocked("its Pod is being created".into()),
        },
    }
}

/// Returns the refusal of a restore request from which no Pod can be rendered.
fn invalid_restore(facts: &Facts<'_>) -> Option<Blocker> {
    if started(facts.member, facts.formed, None) {
        return None;
    }
    render::selection(&facts.member.object).err().map(Blocker::RestoreRefused)
}

/// Describes the state of the PVC, if it keeps a member from getting a Pod.
fn volume_problem(facts: &Facts<'_>) -> Option<String> {
    if is_ephemeral(facts) {
        return None;
    }

    let name = &facts.member.identity.name;
    let spec = &facts.member.object.spec;
    Some(match facts.pvc {
        Some(pvc) if pvc.identity.deleting => format!("its PVC {name} is being deleted"),
        Some(pvc) if pvc.is_of_another(&spec.cluster_uid) => {
            format!("its PVC {name} belongs to another cluster")
        }
        Some(pvc) if pvc.phase == "Lost" => format!("the volume of its PVC {name} no longer exists"),
        Some(pvc) if pvc.pending() => format!("its PVC {name} is waiting for a volume"),
        Some(_) => return None,
        None if started(facts.member, facts.formed, facts.guard) => {
            format!("its PVC {name} no longer exists")
        }
        None => "its PVC is being created".into(),
    })
}

fn on_node(pod: &PodView) -> String {
    pod.node.as_ref().map(|node| format!(" (on node {node})")).unwrap_or_default()
}

/// Returns since when a member has been blocked: the stage of its Pod, or the time since which it has had no Pod. The
/// result is never before the start of a drain, because a new Pod follows the drain.
fn blocked_since(facts: &Facts<'_>) -> Timestamp {
    let created = facts.member.object.metadata.creation_timestamp.as_ref().map(|time| time.0);
    let drained = facts.member.object.spec.draining.as_deref().and_then(|text| text.parse().ok());
    let of_pod = facts.pod.and_then(|pod| stage_began(facts, pod));

    of_pod.or(facts.without_pod_since).or(created).max(drained).unwrap_or(facts.now)
}

/// Returns when a Pod was created, was bound to a node or started its container, whichever came last. The wait for a
/// node does not count against the start that follows.
fn stage_began(facts: &Facts<'_>, pod: &PodView) -> Option<Timestamp> {
    let started = pod.container.running.map(|since| to_operator_clock(facts, since));
    pod.created.max(facts.scheduled).max(started)
}
