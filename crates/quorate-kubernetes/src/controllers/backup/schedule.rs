//! Pure functions that read the history of backups from the EtcdBackups, and return those to create and to delete.

use std::{cmp::Reverse, sync::Arc};

use jiff::Timestamp;
use kube::ResourceExt;
use quorate_api::{BackupPolicy, EtcdBackup, EtcdCluster};
use quorate_backup::schedule::{
    self, Due,
    due::{DueBackup, FailedBackup, ScheduleInputs},
    is_future,
};
use quorate_plan::backlog::Attempts;
use quorate_util::cron;

use super::status::{last_finished, terminal_condition, unstarted};
use crate::{cache::store::Identity, labels, render};

/// How many completed scheduled EtcdBackups are kept, and how many failed ones.
const HISTORY: usize = 3;

/// Returns the EtcdBackup to create now, if any. `backups` holds the automatic EtcdBackups, and `facts` what they do
/// not show. Returns `None` while one of them is unfinished.
pub(crate) fn next(
    cluster: &EtcdCluster,
    policy: &BackupPolicy,
    backups: &[Arc<EtcdBackup>],
    facts: ScheduleInputs,
    now: Timestamp,
) -> Option<EtcdBackup> {
    if !are_over(backups) {
        return None;
    }

    let regular = Vec::from_iter(backups.iter().filter(|backup| kind_label(backup).is_none()).cloned());
    let needed = Vec::from_iter(
        backups
            .iter()
            .filter(|backup| kind_label(backup) != Some(labels::EXTRA))
            .cloned(),
    );
    let restoring = cluster.annotations().contains_key(labels::REPLACE_DATA);
    let facts = ScheduleInputs {
        scheduled: open_scheduled_time(cluster, policy, &regular, now),
        failed: last_failed(policy, &needed),
        attempts: attempts(backups),
        // A restore may add Quorate's users to the data that it replaces. A backup of that data would compete with the
        // restore, and could become the latest one before the restore has chosen.
        outdated_bytes: if restoring { None } else { facts.outdated_bytes },
        ..facts
    };

    // Only the names of repairs and interim backups depend on the present, so an outdated cache cannot cause any other duplicate.
    let named = |time, suffix: &str| {
        let mut backup = render::scheduled_backup(cluster, policy, time);
        backup.metadata.name = Some(backup.name_any() + suffix);
        backup
    };
    let due = facts.due(now)?;
    let mut backup = match due {
        DueBackup::Scheduled(time) => with_unused_name(named(time, ""), backups),
        DueBackup::Repair => with_unused_name(named(now, "-repair"), backups),
        DueBackup::Interim => with_unused_name(named(now, "-interim"), backups),
        DueBackup::Retry { since, failures, .. } => {
            let mut backup = with_unused_name(named(since, &format!("-retry{failures}")), backups);
            backup.annotations_mut().insert(labels::RETRY.to_owned(), failures.to_string());
            backup
        }
        DueBackup::Extra { since, keep } => {
            let mut backup = named(since, &format!("{}-extra", since.strftime("%S")));
            backup.labels_mut().insert(labels::EXTRA.to_owned(), keep.as_secs().to_string());
            backup
        }
    };

    if due.is_interim() {
        backup.labels_mut().insert(labels::INTERIM.to_owned(), "true".to_owned());
    }
    Some(backup)
}

/// Returns the first scheduled time that has passed without a backup.
fn open_scheduled_time(
    cluster: &EtcdCluster,
    policy: &BackupPolicy,
    backups: &[Arc<EtcdBackup>],
    now: Timestamp,
) -> Option<Timestamp> {
    let times = backups
        .iter()
        .filter_map(|backup| backup.creation_timestamp())
        .chain(cluster.creation_timestamp());
    let mut last = times
        .map(|time| time.0)
        .filter(|time| !is_future(*time, now))
        .max()
        .unwrap_or_default();

    let schedule =
        cron::spread(&policy.schedule, &Identity::from_metadata(&cluster.metadata).key().to_string());
    while let Due::Since(time) = schedule::due(&schedule, last, now) {
        // The backup of this time exists if the clocks of the operator and the API server have differed.
        let backup = render::scheduled_backup(cluster, policy, time);
        let existing = backups.iter().find(|other| other.metadata.name == backup.metadata.name);
        match existing.and_then(|other| finished_at(other)) {
            Some(end) if end >= time && !is_future(end, now) => last = end,
            _ => return Some(time),
        }
    }

    None
}

fn last_failed(policy: &BackupPolicy, backups: &[Arc<EtcdBackup>]) -> Option<FailedBackup> {
    let (failed, _) = last_finished(backups).filter(|(_, end)| end.kind == "Failed")?;
    let earlier_failures = failed
        .annotations()
        .get(labels::RETRY)
        .and_then(|count| count.parse::<u32>().ok());

    Some(FailedBackup {
        at: finished_at(failed)?,
        failures: earlier_failures.unwrap_or_default().saturating_add(1),
        is_outdated: is_outdated(failed, policy),
        is_interim: kind_label(failed) == Some(labels::INTERIM),
    })
}

fn with_unused_name(mut backup: EtcdBackup, backups: &[Arc<EtcdBackup>]) -> EtcdBackup {
    let name = backup.name_any();
    let numbered = (2..=backups.len() + 1).map(|number| format!("{name}-{number}"));
    let mut names = std::iter::once(name.clone()).chain(numbered);

    backup.metadata.name = names.find(|name| backups.iter().all(|other| other.name_any() != *name));
    backup
}

/// Returns when a backup finished, by the operator's clock.
fn finished_at(backup: &EtcdBackup) -> Option<Timestamp> {
    terminal_condition(backup.status.as_ref()?)?.last_transition_time.parse().ok()
}

fn attempts(backups: &[Arc<EtcdBackup>]) -> Attempts {
    let mut ends: Vec<_> = backups
        .iter()
        .filter_map(|backup| terminal_condition(backup.status.as_ref()?))
        .collect();
    ends.sort_by_key(|end| Reverse(&end.last_transition_time));

    let ended = ends.first().and_then(|end| end.last_transition_time.parse().ok());
    let failures = ends.iter().take_while(|end| end.kind == "Failed").map(|_| 1).sum();
    Attempts { ended, failures }
}

/// Returns the label of an extra or an interim backup. Neither takes the place of a scheduled backup.
fn kind_label(backup: &EtcdBackup) -> Option<&'static str> {
    [labels::EXTRA, labels::INTERIM]
        .into_iter()
        .find(|label| backup.labels().contains_key(*label))
}

fn are_over(backups: &[Arc<EtcdBackup>]) -> bool {
    backups
        .iter()
        .all(|backup| backup.status.as_ref().is_some_and(|status| status.is_over()))
}

/// Returns whether `spec.backup` has changed since a backup was created from it. The specs are not compared, because
/// an admission webhook may change that of the EtcdBackup.
fn is_outdated(backup: &EtcdBackup, policy: &BackupPolicy) -> bool {
    let desired = render::fingerprint(&policy.backup_of(backup.spec.cluster.clone()));
    backup
        .annotations()
        .get(labels::FINGERPRINT)
        .is_some_and(|fingerprint| *fingerprint != desired)
}

/// Returns the backups that have not started and whose spec is outdated. Once they are deleted, they are due again.
pub(crate) fn superseded(policy: &BackupPolicy, backups: &[Arc<EtcdBackup>]) -> Vec<Arc<EtcdBackup>> {
    backups
        .iter()
        .filter(|backup| backup.status.as_ref().and_then(unstarted).is_some())
        .filter(|backup| is_outdated(backup, policy))
        .cloned()
        .collect()
}

/// Returns the finished EtcdBackups that exceed the [`HISTORY`] limit. Extra and interim backups count separately.
pub(crate) fn expired(backups: &[Arc<EtcdBackup>]) -> Vec<Arc<EtcdBackup>> {
    let mut newest_first = backups.to_vec();
    newest_first
        .sort_by_key(|backup| Reverse(backup.metadata.creation_timestamp.as_ref().map(|time| time.0)));

    let mut expired = Vec::new();
    for label in [None, Some(labels::EXTRA), Some(labels::INTERIM)] {
        for kind in ["Complete", "Failed"] {
            let group = newest_first
                .iter()
                .filter(|backup| backup.status.as_ref().is_some_and(|status| status.is(kind)))
                .filter(|backup| kind_label(backup) == label);
            expired.extend(group.skip(HISTORY).cloned());
        }
    }

    expired
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn at(text: &str) -> Timestamp {
        text.parse().unwrap()
    }

    fn finished_backup(time: &str, condition: &str) -> Arc<EtcdBackup> {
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

    fn policy(schedule: &str, url: &str) -> BackupPolicy {
        serde_json::from_value(json!({ "store": { "url": url }, "schedule": schedule })).unwrap()
    }

    fn next_at(policy: &BackupPolicy, backups: &[Arc<EtcdBackup>], now: Timestamp) -> Option<EtcdBackup> {
        let metadata = json!({ "name": "demo", "creationTimestamp": "2026-12-20T01:00:00Z" });
        let cluster = serde_json::from_value(json!({ "metadata": metadata, "spec": { "size": 3 } })).unwrap();
        next(&cluster, policy, backups, ScheduleInputs::default(), now)
    }

    /// Returns `backup` as it is after it was created at `time` and has reached `condition`.
    fn reached(mut backup: EtcdBackup, time: Timestamp, condition: &str) -> Arc<EtcdBackup> {
        let like = finished_backup(&time.to_string(), condition);
        backup.metadata.creation_timestamp.clone_from(&like.metadata.creation_timestamp);
        backup.status.clone_from(&like.status);
        Arc::new(backup)
    }

    #[test]
    fn a_restore_holds_an_interim_backup_but_not_the_schedule() {
        let due = |annotations: serde_json::Value, now: &str| {
            let metadata = json!({ "name": "demo", "creationTimestamp": "2026-12-20T01:00:00Z", "annotations": annotations });
            let cluster =
                serde_json::from_value(json!({ "metadata": metadata, "spec": { "size": 3 } })).unwrap();
            let facts = ScheduleInputs { outdated_bytes: Some(1000), ..ScheduleInputs::default() };
            next(&cluster, &policy("0 3 * * *", "s3://a"), &[], facts, at(now))
                .map(|backup| backup.name_any())
        };
        let restoring = json!({ labels::REPLACE_DATA: "{}" });

        assert_eq!(due(json!({}), "2026-12-20T02:00:00Z").unwrap(), "demo-20261220-0200-interim");
        assert_eq!(due(restoring.clone(), "2026-12-20T02:00:00Z"), None);
        assert_eq!(due(restoring, "2026-12-20T03:00:10Z").unwrap(), "demo-20261220-0300");
    }

    #[test]
    fn a_backup_is_due_once_at_each_time() {
        let (nightly, now) = (policy("0 3 * * *", "s3://a"), at("2026-12-20T03:00:10Z"));
        let due = |backups: &[Arc<EtcdBackup>], now| {
            next_at(&nightly, backups, now).map(|backup| backup.name_any())
        };
        assert_eq!(due(&[], at("2026-12-20T02:59:59Z")), None);
        assert_eq!(due(&[], now).unwrap(), "demo-20261220-0300");
        assert_eq!(due(&[finished_backup("2026-12-20T03:00:05Z", "Complete")], now), None);
        assert_eq!(
            due(&[finished_backup("2026-12-20T03:00:05Z", "Failed")], at("2026-12-22T03:00:10Z")).unwrap(),
            "demo-20261221-0300"
        );
        assert_eq!(
            due(&[finished_backup("2026-12-18T03:00:05Z", "Running")], now),
            None,
            "a backup is unfinished"
        );
        assert_eq!(next_at(&policy("0 25 * * *", "s3://a"), &[], now), None);
    }

    #[test]
    fn the_schedule_continues_after_either_clock_has_jumped() {
        let (hourly, start) = (policy("0 * * * *", "s3://a"), at("2026-12-20T01:00:00Z"));
        let [none, day] = [0, 24].map(jiff::SignedDuration::from_hours);
        for (operator, server) in [(day, none), (-day, none), (none, day), (none, -day), (day, day)] {
            let (mut all, mut minutes) = (Vec::new(), Vec::new());
            for minute in 1..=300 {
                let now = start + jiff::SignedDuration::from_mins(minute);
                let [operator, server] =
                    [operator, server].map(|jump| if (60..70).contains(&minute) { now + jump } else { now });
                if let Some(backup) = next_at(&hourly, &all, operator) {
                    assert!(all.iter().all(|other: &Arc<EtcdBackup>| other.name_any() != backup.name_any()));
                    let mut backup = Arc::unwrap_or_clone(reached(backup, operator, "Complete"));
                    backup.metadata.creation_timestamp = Some(server.into());
                    all.push(Arc::new(backup));
                    minutes.push(minute);
                }
            }
            assert!(
                minutes.ends_with(&[120, 180, 240, 300]) && minutes.len() <= 6,
                "{operator} {server}: {minutes:?}"
            );
        }
    }

    #[test]
    fn a_failed_backup_is_retried_a_few_times_and_again_when_the_spec_changes() {
        let (nightly, start) = (policy("0 3 * * *", "s3://a"), at("2026-12-20T03:00:00Z"));
        let (mut all, mut seconds) = (Vec::new(), Vec::new());
        for second in (0..10_000).step_by(15) {
            let now = start + jiff::SignedDuration::from_secs(second);
            if let Some(backup) = next_at(&nightly, &all, now) {
                all.push(reached(backup, now, "Failed"));
                seconds.push(second);
            }
            let expired = expired(&all);
            all.retain(|backup| !expired.contains(backup));
        }
        assert_eq!(seconds, [0, 15, 75, 375, 1275, 4875]);
        let (corrected, noon) = (policy("0 3 * * *", "s3://b"), at("2026-12-20T12:00:00Z"));
        let retry = next_at(&corrected, &all, noon).unwrap();
        assert_eq!(
            (retry.name_any().as_str(), &retry.spec.store),
            ("demo-20261220-0421-retry0", &corrected.store)
        );
        all.push(reached(retry, noon, "Complete"));
        assert_eq!(next_at(&corrected, &all, at("2026-12-20T23:00:00Z")), None);
    }

    #[test]
    fn a_backup_that_has_not_started_is_superseded_by_a_corrected_spec() {
        let (old, new, now) =
            (policy("0 3 * * *", "s3://a"), policy("0 3 * * *", "s3://b"), at("2026-12-20T03:00:00Z"));
        let count = |policy, reason: &str| {
            let mut backup =
                Arc::unwrap_or_clone(reached(next_at(&old, &[], now).unwrap(), now, "Reconciling"));
            backup.status.as_mut().unwrap().conditions[0].reason = reason.into();
            superseded(policy, &[Arc::new(backup)]).len()
        };
        assert_eq!([count(&new, "Waiting"), count(&new, "Running"), count(&old, "Waiting")], [1, 0, 0]);
    }

    #[test]
    fn extra_backups_neither_replace_nor_displace_a_scheduled_one() {
        let mut all = vec![finished_backup("2026-12-20T03:00:05Z", "Complete")];
        for minute in 0..4 {
            let mut extra = finished_backup(&format!("2026-12-21T03:0{minute}:01Z"), "Complete");
            Arc::make_mut(&mut extra).labels_mut().insert(labels::EXTRA.into(), "60".into());
            all.push(extra);
        }
        assert_eq!(expired(&all), all[1..2]);
        let due = next_at(&policy("0 3 * * *", "s3://a"), &all, at("2026-12-21T03:05:00Z"));
        assert_eq!(due.unwrap().name_any(), "demo-20261221-0300");
    }

    #[test]
    fn only_the_newest_backups_are_kept() {
        let times = ["14", "15", "16", "17"].map(|day| format!("2026-12-{day}T03:00:00Z"));
        let all: Vec<_> = times
            .iter()
            .map(|time| finished_backup(time, "Complete"))
            .chain([finished_backup(&times[0], "Failed")])
            .collect();
        let names: Vec<_> = expired(&all).iter().map(|backup| backup.name_any()).collect();
        assert_eq!(names, times[..1]);
    }
}
