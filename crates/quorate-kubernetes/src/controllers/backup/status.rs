//! Pure functions that derive the status of backups and recorders from their Pods.

use std::{sync::Arc, time::Duration};

use jiff::Timestamp;
use kube::ResourceExt;
use quorate_api::{EtcdBackup, EtcdBackupStatus};
use quorate_backup::{Outcome, pod::RECORDER_TIMEOUT};
use quorate_plan::{
    backups::{Backups, Recording, VerifiedBackup},
    elapsed,
    status::{Condition, amount},
};

use crate::{
    cache::partial_types::{ContainerStatus, Pod, Terminated},
    labels,
};

/// A backup that has not started within this time fails, so that it does not block the next scheduled backup.
const START_TIMEOUT: Duration = Duration::from_secs(600);

/// The progress of a backup.
#[derive(Debug, Clone, PartialEq)]
pub enum Stage {
    /// The Pod cannot be created yet, for the given reason.
    Waits(String),
    /// The Pod is not running yet, for the given reason.
    Starts(String),
    /// The Pod is running.
    Runs,
    /// The backup finished with an outcome, or failed for the given reason.
    Ended(Result<Box<Outcome>, String>),
}

/// Returns the stage that a backup or recorder Pod has reached.
pub fn of_pod(pod: &Pod) -> Stage {
    let all = &pod.status.container_statuses;
    let container = container(pod);
    if let Some(end) = container.and_then(|one| one.state.terminated.as_ref()) {
        return Stage::Ended(serde_json::from_str(&end.message).map(Box::new).map_err(|_| exit_message(end)));
    }
    let reported = || pod.status.message.clone().or_else(|| pod.status.reason.clone());
    if has_ended(pod) {
        return Stage::Ended(Err(
            reported().unwrap_or_else(|| "the Pod terminated without reporting a reason".to_owned())
        ));
    }
    if container.is_some_and(|one| one.state.running.is_some()) {
        // On a lost node the Pod would appear to run forever and block the schedule.
        let deleted = pod.metadata.deletion_timestamp.is_some();
        return if deleted {
            Stage::Ended(Err("the Pod was deleted or evicted".into()))
        } else {
            Stage::Runs
        };
    }
    let waiting = |one: &ContainerStatus| one.state.waiting.clone().filter(|one| !one.message.is_empty());
    let stuck = pod.status.init_container_statuses.iter().chain(all).find_map(waiting);
    let stuck = stuck.map(|one| format!("{}: {}", one.reason, one.message));
    let unscheduled =
        pod.status.conditions.iter().find(|one| one.kind == "PodScheduled" && one.status == "False");
    let unscheduled = unscheduled.map(|one| format!("the Pod cannot be scheduled: {}", one.message));
    Stage::Starts(stuck.or(unscheduled).or_else(reported).unwrap_or_else(|| {
        "the Pod is starting; if this persists, check that its Secrets and PVC exist".to_owned()
    }))
}

/// Returns whether a Pod is in a terminal phase.
pub fn has_ended(pod: &Pod) -> bool {
    ["Failed", "Succeeded"].contains(&pod.status.phase.as_str())
}

fn container(pod: &Pod) -> Option<&ContainerStatus> {
    pod.status.container_statuses.iter().find(|one| one.name == labels::BACKUP_CONTAINER)
}

/// Returns the failure message if a backup has not started within [`START_TIMEOUT`].
pub fn start_timed_out(stage: &Stage, before: &EtcdBackupStatus, now: Timestamp) -> Option<String> {
    let (Stage::Waits(why) | Stage::Starts(why)) = stage else { return None };
    let since = before.conditions.first()?.last_transition_time.parse().ok()?;
    (elapsed(since, now) > START_TIMEOUT)
        .then(|| format!("the backup did not start within {} minutes: {why}", START_TIMEOUT.as_secs() / 60))
}

/// Returns the state of a recorder. A recorder exits with an error if it cannot write to the backup store
/// within [`RECORDER_TIMEOUT`], so a recorder that has run well beyond that time is working.
pub fn of_recorder(pod: &Pod, now: Timestamp) -> Recording {
    let long =
        |since: Option<Timestamp>| since.is_some_and(|since| elapsed(since, now) > RECORDER_TIMEOUT * 3 / 2);
    let container = container(pod);
    if long(container.and_then(|one| one.state.running.as_ref()?.started_at)) {
        return Recording::Works;
    }
    match (of_pod(pod), container.and_then(|one| one.last_state.terminated.as_ref())) {
        (Stage::Ended(Err(why)), _) => Recording::Fails(why),
        (_, Some(end)) => Recording::Fails(exit_message(end)),
        (Stage::Starts(why), _) if long(pod.creation_timestamp().map(|time| time.0)) => Recording::Fails(why),
        _ => Recording::Starts,
    }
}

/// Summarizes a cluster's EtcdBackups: the newest verified backup, and the failure if the last backup to
/// finish failed.
pub fn of_backups(all: &[Arc<EtcdBackup>]) -> Backups {
    let shown = || all.iter().filter_map(|one| Some((one, one.status.as_ref()?)));
    let verified = shown().filter(|(_, status)| status.verified).filter_map(|(_, status)| {
        let (place, time) = (status.place.clone()?, status.time.clone()?);
        Some(VerifiedBackup {
            place,
            revision: status.revision?,
            bytes: status.bytes?,
            time,
            restorable: None,
        })
    });
    let ends =
        shown().filter_map(|(one, status)| Some((one, status.conditions.iter().find(|end| end.is_true())?)));
    let failed = ends
        .max_by_key(|(_, end)| (&end.last_transition_time, &end.kind))
        .filter(|(_, end)| end.kind == "Failed");
    Backups {
        newest: verified.max_by(|one, other| one.time.cmp(&other.time)),
        failure: failed.map(|(one, end)| format!("EtcdBackup {}: {}", one.name_any(), end.message)),
        recording: None,
    }
}

fn exit_message(end: &Terminated) -> String {
    match end.message.trim() {
        "" => format!("the container exited with code {} ({}) and no message", end.exit_code, end.reason),
        text => text.trim_start_matches("error: ").to_owned(),
    }
}

/// Returns the EtcdBackup status for a stage. A condition's transition time changes only with its status.
pub fn status(stage: &Stage, before: &EtcdBackupStatus, now: Timestamp) -> EtcdBackupStatus {
    let outcome = match stage {
        Stage::Ended(Ok(outcome)) => Some(outcome),
        _ => None,
    };
    let manifest = outcome.map(|outcome| &outcome.manifest);
    let (complete, failed, reason, message) = match stage {
        Stage::Waits(why) => (false, false, "Waiting", why.clone()),
        Stage::Starts(why) => (false, false, "Starting", why.clone()),
        Stage::Runs => {
            (false, false, "Running", "the backup is running; see the Pod's log for progress".to_owned())
        }
        Stage::Ended(Err(why)) => (false, true, "Failed", why.clone()),
        Stage::Ended(Ok(outcome)) => match (&outcome.unproven, outcome.manifest.verified) {
            (Some(why), _) => (false, true, "VerificationFailed", why.clone()),
            (None, Some(_)) => {
                let proof = "a test restore of the backup matched the cluster's data".to_owned();
                let older = outcome.older.iter().map(|older| format!("; other backups: {older}"));
                (true, false, "Verified", [proof].into_iter().chain(older).collect())
            }
            (None, None) => (
                true,
                false,
                "NotVerified",
                "the backup is complete; verification was not requested".to_owned(),
            ),
        },
    };
    let condition = |kind: &str, holds: bool| {
        let status = if holds { "True" } else { "False" };
        let same = before.conditions.iter().find(|old| old.kind == kind && old.status == status);
        Condition {
            kind: kind.to_owned(),
            status: status.to_owned(),
            reason: reason.to_owned(),
            message: message.clone(),
            last_transition_time: same
                .map_or_else(|| format!("{now:.0}"), |old| old.last_transition_time.clone()),
            observed_generation: None,
        }
    };
    let bytes = manifest.and_then(|one| i64::try_from(one.size).ok());
    EtcdBackupStatus {
        conditions: vec![condition("Complete", complete), condition("Failed", failed)],
        place: outcome.map(|outcome| outcome.place.clone()),
        revision: manifest.map(|one| one.revision),
        bytes,
        size: bytes.map(amount),
        time: manifest.map(|one| format!("{:.3}", one.time)),
        verified: manifest.is_some_and(|one| one.verified.is_some()),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn shown(pod: Value) -> (String, bool, bool, String) {
        let pod: Pod = serde_json::from_value(json!({ "metadata": {}, "status": pod })).unwrap();
        let status = status(&of_pod(&pod), &EtcdBackupStatus::default(), Timestamp::UNIX_EPOCH);
        let reported = &status.conditions[0];
        (reported.reason.clone(), status.is("Complete"), status.is("Failed"), reported.message.clone())
    }

    fn ended(message: &str, code: i32) -> Value {
        let state = json!({ "terminated": { "exitCode": code, "reason": "Error", "message": message } });
        json!({ "phase": "Failed", "containerStatuses": [{ "name": "backup", "state": state }] })
    }

    fn at(second: i64) -> Timestamp {
        Timestamp::from_second(second).unwrap()
    }

    #[test]
    fn a_backup_that_never_starts_fails() {
        let starts = Stage::Starts("no such Secret".into());
        let before = status(&starts, &EtcdBackupStatus::default(), at(0));
        assert_eq!(start_timed_out(&starts, &before, at(500)), None);
        assert!(start_timed_out(&starts, &before, at(700)).unwrap().ends_with("10 minutes: no such Secret"));
        assert_eq!(start_timed_out(&Stage::Runs, &before, at(70_000)), None);
    }

    #[test]
    fn a_backup_on_a_lost_node_fails() {
        let status = json!({ "containerStatuses": [{ "name": "backup", "state": { "running": {} } }] });
        let pod = json!({ "metadata": { "deletionTimestamp": at(0) }, "status": status });
        assert!(matches!(of_pod(&serde_json::from_value(pod).unwrap()), Stage::Ended(Err(_))));
    }

    #[test]
    fn a_recorder_works_once_it_has_outlived_its_timeout() {
        let recorder = |last: Value, second| {
            let container = json!({ "name": "backup", "state": { "running": { "startedAt": at(0) } }, "lastState": last });
            let pod = json!({ "metadata": {}, "status": { "containerStatuses": [container] } });
            of_recorder(&serde_json::from_value(pod).unwrap(), at(second))
        };
        let failed = || json!({ "terminated": { "message": "no such bucket" } });
        assert_eq!(recorder(json!({}), 10), Recording::Starts);
        assert_eq!(recorder(failed(), 10), Recording::Fails("no such bucket".into()));
        assert_eq!(recorder(failed(), 100), Recording::Works);
    }

    #[test]
    fn the_backup_status_follows_the_pod() {
        let manifest = json!({
            "format": 1, "time": "2026-12-24T15:00:00Z", "sha256": "", "size": 20512, "revision": 7, "highestRevision": 7,
            "etcdVersion": "3.6.16", "clusterId": "cdf8", "verified": "2026-12-24T15:00:09Z",
        });
        let outcome = |more: Value| {
            let mut all = json!({ "place": "s3://a/b", "manifest": manifest });
            all.as_object_mut().unwrap().extend(more.as_object().unwrap().clone());
            all.to_string()
        };
        let waiting = json!({ "waiting": { "reason": "ErrImagePull", "message": "no such image" } });
        for (pod, reason, complete, failed, expected) in [
            (json!({ "phase": "Pending" }), "Starting", false, false, "the Pod is starting"),
            (
                json!({ "phase": "Pending", "initContainerStatuses": [{ "name": "guard", "state": waiting }] }),
                "Starting",
                false,
                false,
                "no such image",
            ),
            (
                json!({ "phase": "Running", "containerStatuses": [{ "name": "backup", "state": { "running": {} } }] }),
                "Running",
                false,
                false,
                "the Pod's log",
            ),
            (ended(&outcome(json!({})), 0), "Verified", true, false, "matched the cluster's data"),
            (
                ended(&outcome(json!({ "unproven": "it differs" })), 1),
                "VerificationFailed",
                false,
                true,
                "it differs",
            ),
            (ended("error: no such bucket", 1), "Failed", false, true, "no such bucket"),
            (ended("", 137), "Failed", false, true, "137"),
            (json!({ "phase": "Failed", "message": "evicted" }), "Failed", false, true, "evicted"),
        ] {
            let actual = shown(pod.clone());
            assert_eq!((actual.0.as_str(), actual.1, actual.2), (reason, complete, failed), "{pod}");
            assert!(actual.3.contains(expected), "{actual:?}");
        }
    }
}
