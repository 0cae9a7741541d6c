//! Pure functions that decide when a scheduled backup is due and which old EtcdBackups to delete.

use std::{cmp::Reverse, sync::Arc};

use jiff::Timestamp;
use kube::ResourceExt;
use quorate_api::{BackupPolicy, EtcdBackup};
use quorate_backup::schedule::{self, Due};

use crate::labels;

/// How many completed scheduled EtcdBackups are kept, and how many failed ones.
const HISTORY: usize = 3;

/// Returns whether an EtcdBackup was created by a cluster's schedule.
pub fn is_scheduled(backup: &EtcdBackup) -> bool {
    backup.labels().contains_key(labels::SCHEDULED)
}

/// Returns the scheduled time of the backup that is due, if any. This is the first scheduled time after the
/// newest EtcdBackup was created, or after the cluster was created if there is no EtcdBackup. Returns `None`
/// while a backup is unfinished.
pub fn due(
    policy: &BackupPolicy,
    made: &[Arc<EtcdBackup>],
    created: Timestamp,
    now: Timestamp,
) -> Option<Timestamp> {
    let over = |backup: &EtcdBackup| backup.status.as_ref().is_some_and(|status| status.is_over());
    if !made.iter().all(|backup| over(backup)) {
        return None;
    }
    let last =
        made.iter().filter_map(|backup| backup.metadata.creation_timestamp.as_ref()).map(|time| time.0).max();
    match schedule::due(&policy.schedule, last.unwrap_or(created), now) {
        Due::Since(time) => Some(time),
        Due::At(_) | Due::Never => None,
    }
}

/// Returns the finished EtcdBackups that exceed the [`HISTORY`] limit.
pub fn expired(made: &[Arc<EtcdBackup>]) -> Vec<Arc<EtcdBackup>> {
    let mut all = made.to_vec();
    all.sort_by_key(|backup| Reverse(backup.metadata.creation_timestamp.as_ref().map(|time| time.0)));
    let ended = |kind: &'static str| {
        let is =
            move |backup: &&Arc<EtcdBackup>| backup.status.as_ref().is_some_and(|status| status.is(kind));
        all.iter().filter(is).skip(HISTORY).cloned().collect::<Vec<_>>()
    };
    [ended("Complete"), ended("Failed")].concat()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn at(text: &str) -> Timestamp {
        text.parse().unwrap()
    }

    fn made(time: &str, condition: &str) -> Arc<EtcdBackup> {
        let condition = json!({
            "type": condition, "status": "True", "reason": "", "message": "", "lastTransitionTime": time,
        });
        let backup = json!({
            "metadata": { "name": time, "creationTimestamp": time },
            "spec": { "cluster": "demo", "store": { "url": "s3://a" } },
            "status": { "conditions": [condition] },
        });
        Arc::new(serde_json::from_value(backup).unwrap())
    }

    #[test]
    fn a_backup_is_due_once_at_each_time() {
        let policy = |schedule: &str| -> BackupPolicy {
            serde_json::from_value(json!({ "store": {}, "schedule": schedule })).unwrap()
        };
        let (created, now) = (at("2026-12-20T01:00:00Z"), at("2026-12-20T03:00:10Z"));
        let nightly = policy("0 3 * * *");
        let due = |made: &[Arc<EtcdBackup>], now| due(&nightly, made, created, now);
        assert_eq!(due(&[], at("2026-12-20T02:59:59Z")), None);
        assert_eq!(due(&[], now), Some(at("2026-12-20T03:00:00Z")));
        assert_eq!(due(&[made("2026-12-20T03:00:05Z", "Complete")], now), None);
        assert_eq!(due(&[made("2026-12-18T03:00:05Z", "Failed")], now), Some(at("2026-12-19T03:00:00Z")));
        assert_eq!(due(&[made("2026-12-18T03:00:05Z", "Running")], now), None, "a backup is unfinished");
        assert_eq!(super::due(&policy("0 25 * * *"), &[], created, now), None);
    }

    #[test]
    fn only_the_newest_backups_are_kept() {
        let times = ["14", "15", "16", "17"].map(|day| format!("2026-12-{day}T03:00:00Z"));
        let all: Vec<_> =
            times.iter().map(|time| made(time, "Complete")).chain([made(&times[0], "Failed")]).collect();
        let names: Vec<_> = expired(&all).iter().map(|backup| backup.name_any()).collect();
        assert_eq!(names, times[..1]);
    }
}
