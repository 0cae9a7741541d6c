//! Decides whether a recorder is alive and recording. Does no I/O.
//!
//! The recorder's own response counts most, and its silence shows a dead node well before Kubernetes does. A
//! NetworkPolicy may keep the operator from a recorder, so one that has never responded is judged by its readiness probe
//! and its node.

use std::time::Duration;

use jiff::Timestamp;
use kube::ResourceExt;
use quorate_backup::{pod::RECORDER_TIMEOUT, recorder::state::RecorderReport};
use quorate_plan::{backlog::Backlog, backups::Recording, elapsed};

use super::progress::{PodProgress, container, exit_message, is_marked_unready, progress};
use crate::cache::partial_types::Pod;

/// How long a confirmation lasts, and how long a recorder may be silent. This covers the switch to another member.
const TOLERANCE: Duration = Duration::from_secs(10);
/// How often a recorder is asked that the operator seems unable to reach.
const UNREACHABLE_INTERVAL: Duration = Duration::from_secs(120);
/// How long a recorder counts as starting, unless it says so itself.
const START_TIMEOUT: Duration = RECORDER_TIMEOUT.saturating_add(Duration::from_secs(30));

/// The responses of one recorder process.
#[derive(Debug, Clone, Default)]
pub(crate) struct Liveness {
    /// The UID of the Pod and the start time of its container.
    process: (Option<String>, Option<Timestamp>),
    /// The last response.
    report: Option<RecorderReport>,
    /// When the recorder last reported that it records.
    confirmed: Option<Timestamp>,
    /// The times of the first and the last of the requests that have failed in a row.
    silence: Option<(Timestamp, Timestamp)>,
}

impl Liveness {
    /// Forgets the responses of any other process than the one in `pod`.
    pub(crate) fn for_pod(self, pod: &Pod) -> Self {
        let started_at = container(pod).and_then(|status| status.state.running.as_ref()?.started_at);
        let process = (pod.uid(), started_at);

        if process == self.process {
            self
        } else {
            Self { process, ..Self::default() }
        }
    }

    /// Returns whether to send a request now.
    pub(crate) fn is_due(&self, now: Timestamp) -> bool {
        let is_unreachable = self.report.is_none() && self.is_unresponsive();
        let is_recent = self.silence.is_some_and(|(_, last)| elapsed(last, now) < UNREACHABLE_INTERVAL);
        let (_, started_at) = &self.process;
        started_at.is_some() && !(is_unreachable && is_recent)
    }

    /// Records the result of a request.
    pub(crate) fn record_response(&mut self, response: Option<RecorderReport>, now: Timestamp) {
        let Some(report) = response else {
            let first_failure = self.silence.map_or(now, |(first, _)| first);
            self.silence = Some((first_failure, now));
            return;
        };

        self.silence = None;
        if report.records {
            self.confirmed = Some(now);
        }
        self.report = Some(report);
    }

    /// Returns whether the recorder has to be replaced, because it or its kubelet has gone silent.
    pub(crate) fn is_lost(&self, pod: &Pod) -> bool {
        if self.report.is_some() {
            self.is_unresponsive()
        } else {
            is_marked_unready(pod)
        }
    }

    /// Returns whether only the Node can show that the recorder is lost.
    pub(crate) fn needs_node(&self, pod: &Pod) -> bool {
        self.report.is_none() && !is_ready(pod)
    }

    /// Returns whether the last request got a response.
    pub(crate) fn responds(&self) -> bool {
        self.report.is_some() && self.silence.is_none()
    }

    /// Returns the backlog in the last response.
    pub(crate) fn backlog(&self) -> Option<Backlog> {
        self.report.as_ref()?.backlog
    }

    /// Returns the state of a recorder that is not lost.
    pub(crate) fn recording(&self, pod: &Pod, now: Timestamp) -> Recording {
        if self.confirmed.is_some_and(|time| elapsed(time, now) <= TOLERANCE) {
            return Recording::Works;
        }

        match &self.report {
            Some(RecorderReport { error: Some(error), .. }) => Recording::Fails(error.clone()),
            Some(_) if self.silence.is_some() => Recording::Fails(no_response_message(pod)),
            None if is_ready(pod) => Recording::Works,
            None if self.is_overdue(now) => Recording::Fails(unready_message(pod)),
            _ => unconfirmed(pod, now),
        }
    }

    /// Returns whether the process has run for longer than a recorder that cannot start would.
    fn is_overdue(&self, now: Timestamp) -> bool {
        let (_, started_at) = self.process;
        started_at.is_some_and(|started_at| elapsed(started_at, now) > START_TIMEOUT)
    }

    fn is_unresponsive(&self) -> bool {
        self.silence.is_some_and(|(first, last)| elapsed(first, last) >= TOLERANCE)
    }
}

/// Describes a recorder that has gone silent.
pub(crate) fn no_response_message(pod: &Pod) -> String {
    let node = pod.spec.node_name.as_deref().unwrap_or_default();
    format!("the recorder {} on node {node} does not respond", pod.name_any())
}

/// Describes a recorder of which only the failed readiness probe is known.
fn unready_message(pod: &Pod) -> String {
    format!(
        "the recorder {} is not ready, and the operator cannot reach it to ask why; see the log of that Pod",
        pod.name_any()
    )
}

fn is_ready(pod: &Pod) -> bool {
    container(pod).is_some_and(|status| status.ready)
}

/// Returns what the Pod status shows of a recorder that is not known to record.
fn unconfirmed(pod: &Pod, now: Timestamp) -> Recording {
    let is_overdue = pod
        .creation_timestamp()
        .is_some_and(|created| elapsed(created.0, now) > START_TIMEOUT);
    let last_exit = container(pod).and_then(|status| status.last_state.terminated.as_ref());

    match (progress(pod), last_exit) {
        (PodProgress::Exited { message, .. } | PodProgress::Lost(message), _) => Recording::Fails(message),
        (_, Some(exit)) => Recording::Fails(exit_message(pod, exit)),
        (PodProgress::Starts(reason), _) if is_overdue => Recording::Fails(reason),
        _ => Recording::Starts,
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn at(second: i64) -> Timestamp {
        Timestamp::from_second(second).unwrap()
    }

    fn pod(started: i64, container_ready: bool, pod_ready: bool) -> Pod {
        let condition = |kind, holds| json!({"type": kind, "status": if holds { "True" } else { "False" }});
        let state = json!({"running": {"startedAt": at(started)}});
        let status = json!({
            "containerStatuses": [{"name": "backup", "ready": container_ready, "state": state}],
            "conditions": [condition("ContainersReady", container_ready), condition("Ready", pod_ready)],
        });
        serde_json::from_value(json!({"metadata": {}, "status": status})).unwrap()
    }

    /// Returns the state after one request every five seconds, or `None` if the recorder is lost.
    fn after(pod: &Pod, responses: &[Option<bool>]) -> Option<Recording> {
        let (mut liveness, mut now) = (Liveness::default().for_pod(pod), at(1000));
        for response in responses {
            now += Duration::from_secs(5);
            let report = |records: bool| RecorderReport {
                records,
                error: (!records).then(|| "full".into()),
                backlog: None,
            };
            liveness.record_response(response.map(report), now);
        }
        (!liveness.is_lost(pod)).then(|| liveness.recording(pod, now))
    }

    #[test]
    fn a_response_overrules_the_pod_status() {
        let (ready, yes, no) = (pod(0, true, true), Some(true), Some(false));
        assert_eq!(after(&ready, &[yes, no, None]), Some(Recording::Works));
        assert_eq!(after(&ready, &[yes, no, no, no]), Some(Recording::Fails("full".into())));
        assert_eq!(after(&ready, &[yes, None, None, None]), None);
        assert_eq!(after(&pod(0, true, false), &[yes]), Some(Recording::Works), "only the kubelet is silent");
    }

    #[test]
    fn an_unreachable_recorder_is_judged_by_its_kubelet() {
        assert_eq!(after(&pod(0, true, true), &[None; 9]), Some(Recording::Works));
        assert_eq!(after(&pod(1000, false, false), &[None; 9]), Some(Recording::Starts));
        let unready = pod(0, false, false);
        assert_eq!(after(&unready, &[None; 9]), Some(Recording::Fails(unready_message(&unready))));
        assert_eq!(after(&pod(0, true, false), &[None; 9]), None);
    }

    #[test]
    fn a_confirmation_ends_with_its_process() {
        let (mut liveness, restarted) =
            (Liveness::default().for_pod(&pod(0, true, true)), pod(2, false, false));
        liveness.record_response(Some(RecorderReport { records: true, ..RecorderReport::default() }), at(1));
        assert_eq!(liveness.for_pod(&restarted).recording(&restarted, at(3)), Recording::Starts);
    }
}
