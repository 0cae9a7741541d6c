//! Pure functions that derive the status of backups from their Pods.

use std::{sync::Arc, time::Duration};

use jiff::Timestamp;
use kube::ResourceExt;
use quorate_api::{EtcdBackup, EtcdBackupStatus};
use quorate_backup::Outcome;
use quorate_plan::{
    backups::{Backups, VerifiedBackup, newest},
    elapsed,
    status::{Condition, amount},
};

use super::progress::PodProgress;
use crate::labels;

/// A scheduled backup that has not started within this time is reported in the cluster's status.
const START_WARNING: Duration = Duration::from_secs(60);
/// A backup that has not started within this time fails, so that it does not block the next scheduled backup.
const START_TIMEOUT: Duration = Duration::from_secs(600);

/// The progress of a backup.
#[derive(Debug, Clone, PartialEq)]
pub(crate) enum Stage {
    /// The Pod cannot be created yet, for the given reason.
    Waiting(String),
    /// The Pod is not running yet, for the given reason.
    Starting(String),
    /// The Pod is running.
    Running,
    /// The backup finished with an outcome, or failed for the given reason.
    Finished(Result<Box<Outcome>, String>),
}

/// The reason in the conditions of an EtcdBackup.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Reason {
    Waiting,
    Starting,
    Running,
    Failed,
    VerificationFailed,
    Verified,
    NotVerified,
}

impl Reason {
    /// Returns the reason of a condition, unless this release does not know it.
    pub(crate) fn from_condition(condition: &Condition) -> Option<Self> {
        use Reason::{Failed, NotVerified, Running, Starting, VerificationFailed, Verified, Waiting};
        [Waiting, Starting, Running, Failed, VerificationFailed, Verified, NotVerified]
            .into_iter()
            .find(|reason| reason.name() == condition.reason)
    }

    fn name(self) -> &'static str {
        match self {
            Self::Waiting => "Waiting",
            Self::Starting => "Starting",
            Self::Running => "Running",
            Self::Failed => "Failed",
            Self::VerificationFailed => "VerificationFailed",
            Self::Verified => "Verified",
            Self::NotVerified => "NotVerified",
        }
    }

    fn is_complete(self) -> bool {
        matches!(self, Self::Verified | Self::NotVerified)
    }

    fn is_failure(self) -> bool {
        matches!(self, Self::Failed | Self::VerificationFailed)
    }
}

/// Returns the stage that a backup Pod has reached.
pub(crate) fn pod_stage(progress: PodProgress) -> Stage {
    match progress {
        PodProgress::Starts(reason) => Stage::Starting(reason),
        PodProgress::Runs => Stage::Running,
        PodProgress::Exited { message, .. } => {
            Stage::Finished(serde_json::from_str(&message).map(Box::new).map_err(|_| message))
        }
        PodProgress::Lost(reason) => Stage::Finished(Err(reason)),
    }
}

/// Returns whether an EtcdBackup was created by a cluster's schedule.
pub(crate) fn is_scheduled(backup: &EtcdBackup) -> bool {
    backup.labels().contains_key(labels::SCHEDULED)
}

/// Returns the condition that ended a backup, which is `Complete` or `Failed`.
pub(crate) fn terminal_condition(status: &EtcdBackupStatus) -> Option<&Condition> {
    status
        .conditions
        .iter()
        .find(|condition| condition.is_true() && ["Complete", "Failed"].contains(&condition.kind.as_str()))
}

/// Returns the first condition of a backup whose Pod is not running yet.
pub(crate) fn unstarted(status: &EtcdBackupStatus) -> Option<&Condition> {
    status
        .conditions
        .first()
        .filter(|first| matches!(Reason::from_condition(first), Some(Reason::Waiting | Reason::Starting)))
}

/// Returns the backup that finished last, and the condition that ended it.
pub(crate) fn last_finished(backups: &[Arc<EtcdBackup>]) -> Option<(&EtcdBackup, &Condition)> {
    let finished = backups
        .iter()
        .filter_map(|backup| Some((&**backup, terminal_condition(backup.status.as_ref()?)?)));
    finished.max_by_key(|(_, end)| (&end.last_transition_time, &end.kind))
}

/// Returns the value of the annotation [`labels::RESULT`] for a finished backup.
pub(crate) fn result_annotation(backup: &EtcdBackup, status: &EtcdBackupStatus) -> String {
    // The conditions after `Complete` and `Failed` are derived from those two.
    let conditions = status.conditions.iter().take(2).cloned().collect();
    let result = EtcdBackupStatus { conditions, observed_generation: None, ..status.clone() };
    format!("{}/{}", backup.name_any(), serde_json::to_string(&result).unwrap_or_default())
}

/// Returns the result in the annotation [`labels::RESULT`]. A copy under another name is a new backup, and has none.
pub(crate) fn annotated_result(backup: &EtcdBackup) -> Option<EtcdBackupStatus> {
    let (name, result) = backup.annotations().get(labels::RESULT)?.split_once('/')?;
    if name != backup.name_any() {
        return None;
    }

    serde_json::from_str(result).ok().filter(EtcdBackupStatus::is_over)
}

/// Returns the failure message if a backup has not started within [`START_TIMEOUT`].
pub(crate) fn start_timed_out(stage: &Stage, before: &EtcdBackupStatus, now: Timestamp) -> Option<String> {
    let (Stage::Waiting(reason) | Stage::Starting(reason)) = stage else {
        return None;
    };

    let since = before.conditions.first()?.last_transition_time.parse().ok()?;
    if elapsed(since, now) <= START_TIMEOUT {
        return None;
    }

    Some(format!("the backup did not start within {} minutes: {reason}", START_TIMEOUT.as_secs() / 60))
}

/// Returns the verified backup that an EtcdBackup has produced.
pub(crate) fn verified(backup: &EtcdBackup) -> Option<VerifiedBackup> {
    let status = backup.status.as_ref().filter(|status| status.verified)?;
    Some(VerifiedBackup {
        place: status.place.clone()?,
        revision: status.revision?,
        bytes: status.bytes?,
        time: status.time.clone()?,
        restorable: None,
    })
}

/// Summarizes a cluster's EtcdBackups: the newest verified backup, and the failure if a scheduled backup cannot
/// start or the last backup to finish failed.
pub(crate) fn summarize(backups: &[Arc<EtcdBackup>], now: Timestamp) -> Backups {
    let start_failure = backups
        .iter()
        .filter(|backup| is_scheduled(backup))
        .find_map(|backup| start_warning(backup, now));
    let last_failure = last_finished(backups)
        .filter(|(_, end)| end.kind == "Failed")
        .map(|(backup, end)| format!("EtcdBackup {}: {}", backup.name_any(), end.message));

    Backups {
        access: None,
        newest: newest(backups.iter().filter_map(|backup| verified(backup))),
        failure: start_failure.or(last_failure),
        recording: None,
    }
}

fn start_warning(backup: &EtcdBackup, now: Timestamp) -> Option<String> {
    let condition = unstarted(backup.status.as_ref()?)?;
    let since = condition.last_transition_time.parse().ok()?;
    if elapsed(since, now) <= START_WARNING {
        return None;
    }

    Some(format!("EtcdBackup {} cannot start: {}", backup.name_any(), condition.message))
}

/// Adds what kstatus reads, and with it Helm and Flux: the observed generation, and the conditions `Ready`, `Stalled`
/// and `Reconciling`. They follow from `Complete` and `Failed`.
pub(crate) fn with_health(mut status: EtcdBackupStatus, generation: Option<i64>) -> EtcdBackupStatus {
    status.conditions.truncate(2);
    if let [complete, failed] = status.conditions.as_slice() {
        let named = |kind: &str, like: &Condition| Condition { kind: kind.to_owned(), ..like.clone() };
        let mut reconciling = named("Reconciling", terminal_condition(&status).unwrap_or(complete));
        reconciling.status = if status.is_over() { "False" } else { "True" }.to_owned();
        let derived = [named("Ready", complete), named("Stalled", failed), reconciling];
        status.conditions.extend(derived);
    }

    EtcdBackupStatus { observed_generation: generation, ..status }
}

/// Returns the reason and the message for the conditions.
fn describe(stage: &Stage) -> (Reason, String) {
    match stage {
        Stage::Waiting(reason) => (Reason::Waiting, reason.clone()),
        Stage::Starting(reason) => (Reason::Starting, reason.clone()),
        Stage::Running => {
            (Reason::Running, "the backup is running; see the Pod's log for progress".to_owned())
        }
        Stage::Finished(Err(error)) => (Reason::Failed, error.clone()),
        Stage::Finished(Ok(outcome)) => describe_outcome(outcome),
    }
}

fn describe_outcome(outcome: &Outcome) -> (Reason, String) {
    if let Some(reason) = &outcome.verification_error {
        return (Reason::VerificationFailed, reason.clone());
    }
    if outcome.manifest.verified.is_none() {
        return (Reason::NotVerified, "the backup is complete; verification was not requested".to_owned());
    }

    let mut message = "a test restore of the backup matched the cluster's data".to_owned();
    if let Some(older) = &outcome.retention_summary {
        message += &format!("; other backups: {older}");
    }
    (Reason::Verified, message)
}

/// Returns the EtcdBackup status for a stage. A condition's transition time changes only with its status.
pub(crate) fn status(stage: &Stage, before: &EtcdBackupStatus, now: Timestamp) -> EtcdBackupStatus {
    let (reason, message) = describe(stage);
    let condition = |kind: &str, holds: bool| {
        let status = if holds { "True" } else { "False" };
        let same = before.conditions.iter().find(|old| old.kind == kind && old.status == status);
        Condition {
            kind: kind.to_owned(),
            status: status.to_owned(),
            reason: reason.name().to_owned(),
            message: message.clone(),
            last_transition_time: same
                .map_or_else(|| format!("{now:.0}"), |old| old.last_transition_time.clone()),
            observed_generation: None,
        }
    };

    let outcome = match stage {
        Stage::Finished(Ok(outcome)) => Some(outcome),
        _ => None,
    };
    let manifest = outcome.map(|outcome| &outcome.manifest);
    let bytes = manifest.and_then(|manifest| i64::try_from(manifest.size).ok());

    EtcdBackupStatus {
        observed_generation: None,
        conditions: vec![
            condition("Complete", reason.is_complete()),
            condition("Failed", reason.is_failure()),
        ],
        place: outcome.map(|outcome| outcome.location.clone()),
        revision: manifest.map(|manifest| manifest.revision),
        bytes,
        size: bytes.map(amount),
        time: manifest.map(|manifest| format!("{:.3}", manifest.time)),
        verified: manifest.is_some_and(|manifest| manifest.verified.is_some()),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;
    use crate::cache::{partial_types::Pod, pod_progress::progress};

    fn reported(pod: Value) -> (String, bool, bool, String) {
        let pod: Pod = serde_json::from_value(json!({ "metadata": {}, "status": pod })).unwrap();
        let status = status(&pod_stage(progress(&pod)), &EtcdBackupStatus::default(), Timestamp::UNIX_EPOCH);
        let reported = &status.conditions[0];
        (reported.reason.clone(), status.is("Complete"), status.is("Failed"), reported.message.clone())
    }

    fn terminated_pod(message: &str, code: i32) -> Value {
        let state = json!({ "terminated": { "exitCode": code, "reason": "Error", "message": message } });
        json!({ "phase": "Failed", "containerStatuses": [{ "name": "backup", "state": state }] })
    }

    fn at(second: i64) -> Timestamp {
        Timestamp::from_second(second).unwrap()
    }

    #[test]
    fn a_backup_that_never_starts_fails() {
        let starts = Stage::Starting("no such Secret".into());
        let before = status(&starts, &EtcdBackupStatus::default(), at(0));
        assert_eq!(start_timed_out(&starts, &before, at(500)), None);
        assert!(
            start_timed_out(&starts, &before, at(700))
                .unwrap()
                .ends_with("10 minutes: no such Secret")
        );
        assert_eq!(start_timed_out(&Stage::Running, &before, at(70_000)), None);
    }

    fn backup(name: &str, stage: &Stage) -> EtcdBackup {
        let backup = json!({
            "metadata": { "name": name, "labels": { labels::SCHEDULED: "true" } },
            "spec": { "cluster": "demo", "store": { "url": "s3://a" } },
            "status": with_health(status(stage, &EtcdBackupStatus::default(), at(0)), Some(3)),
        });
        serde_json::from_value(backup).unwrap()
    }

    #[test]
    fn a_scheduled_backup_that_cannot_start_is_reported() {
        let failure = |stage: Stage, now| summarize(&[Arc::new(backup("a", &stage))], at(now)).failure;
        assert_eq!(failure(Stage::Waiting("no quota".into()), 30), None);
        assert_eq!(
            failure(Stage::Waiting("no quota".into()), 70).unwrap(),
            "EtcdBackup a cannot start: no quota"
        );
        assert_eq!(failure(Stage::Running, 70), None);
    }

    #[test]
    fn kstatus_conditions_follow_the_stage() {
        let holding = |stage: Stage| {
            let status = backup("a", &stage).status.unwrap();
            assert_eq!(
                (status.conditions[0].kind.as_str(), status.observed_generation),
                ("Complete", Some(3))
            );
            assert_eq!(with_health(status.clone(), Some(3)), status);
            status
                .conditions
                .into_iter()
                .filter(Condition::is_true)
                .map(|condition| condition.kind)
                .collect::<Vec<_>>()
        };
        assert_eq!(holding(Stage::Waiting("no cluster".into())), ["Reconciling"]);
        assert_eq!(holding(Stage::Finished(Err("no bucket".into()))), ["Failed", "Stalled"]);
        let mut complete = status(&Stage::Running, &EtcdBackupStatus::default(), at(0));
        complete.conditions[0].status = "True".into();
        let complete = with_health(complete, None);
        assert!(complete.is("Ready") && !complete.is("Stalled") && !complete.is("Reconciling"));
    }

    #[test]
    fn a_result_survives_the_loss_of_the_status_but_not_a_copy_under_another_name() {
        let mut restored = backup("a", &Stage::Finished(Err("no s3://a/b".into())));
        let finished = restored.status.take().unwrap();
        let annotation = result_annotation(&restored, &finished);
        restored.annotations_mut().insert(labels::RESULT.into(), annotation);
        assert_eq!(with_health(annotated_result(&restored).unwrap(), Some(3)), finished);
        restored.metadata.name = Some("b".into());
        assert_eq!(annotated_result(&restored), None);
    }

    #[test]
    fn a_backup_on_a_lost_node_fails() {
        let status = json!({ "containerStatuses": [{ "name": "backup", "state": { "running": {} } }] });
        let pod = json!({ "metadata": { "deletionTimestamp": at(0) }, "status": status });
        assert!(matches!(
            pod_stage(progress(&serde_json::from_value(pod).unwrap())),
            Stage::Finished(Err(_))
        ));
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
            (terminated_pod(&outcome(json!({})), 0), "Verified", true, false, "matched the cluster's data"),
            (
                terminated_pod(&outcome(json!({ "unproven": "it differs" })), 1),
                "VerificationFailed",
                false,
                true,
                "it differs",
            ),
            (terminated_pod("no such bucket", 1), "Failed", false, true, "no such bucket"),
            (terminated_pod("", 137), "Failed", false, true, "137"),
            (json!({ "phase": "Failed", "message": "evicted" }), "Failed", false, true, "evicted"),
        ] {
            let actual = reported(pod.clone());
            assert_eq!((actual.0.as_str(), actual.1, actual.2), (reason, complete, failed), "{pod}");
            assert!(actual.3.contains(expected), "{actual:?}");
        }
    }
}
