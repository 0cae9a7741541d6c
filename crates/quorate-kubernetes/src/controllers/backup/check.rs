//! Decides when a cluster's backup store is checked, and keeps the result. Does no I/O.

use std::time::Duration;

use jiff::{SignedDuration, Timestamp};
use quorate_api::BackupStore;
use quorate_backup::{
    Checked,
    schedule::{Repair, is_future, retry_delay},
};
use quorate_plan::{
    ClusterId,
    backups::{Backups, StoreCheck, VerifiedBackup, newest},
    elapsed,
};

use super::progress::PodProgress;

/// The time between two checks without another cause, in seconds.
const INTERVAL: i64 = 15 * 60;
/// The time after which a check without a result is a problem.
const TIMEOUT: Duration = Duration::from_secs(300);
/// The time between two attempts to create the Pod.
const CREATE_INTERVAL: Duration = Duration::from_secs(30);

/// What is checked, and with which Pod. A change cancels a check in progress.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Subject {
    pub cluster_id: ClusterId,
    pub store: BackupStore,
    /// The fingerprint of the Pod template and of the etcd version.
    pub template: String,
}

/// The facts whose change calls for a check. A fact that becomes `None` does not.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Causes {
    /// The name of the EtcdBackup that finished last.
    pub finished: Option<String>,
    /// The value of the annotation that requests a check.
    pub request: Option<String>,
    /// Whether the recorder is healthy.
    pub recording: bool,
    pub asleep: bool,
}

impl Causes {
    fn has_changed_since(&self, old: &Self) -> bool {
        let changed = |new: &Option<String>, old: &Option<String>| new.is_some() && new != old;
        changed(&self.finished, &old.finished)
            || changed(&self.request, &old.request)
            || (self.recording && !old.recording)
            || (self.asleep && !old.asleep)
    }
}

/// A check in progress.
#[derive(Debug, Clone)]
struct Attempt {
    started_at: Timestamp,
    expected: Option<VerifiedBackup>,
    /// The time of the last attempt to create the Pod, and the Pod's name or the error.
    pod: Option<(Timestamp, Result<String, String>)>,
}

/// The checks of one cluster.
#[derive(Debug, Clone)]
pub(crate) struct Checks {
    subject: Subject,
    /// The cluster's position within [`INTERVAL`], which spreads the checks of many clusters.
    offset: i64,
    causes: Causes,
    /// The backup that the last check looked for. It stays here if the store has lost it.
    expected: Option<VerifiedBackup>,
    result: Option<StoreCheck>,
    /// The number of consecutive checks that found a problem.
    problems: u32,
    due: Timestamp,
    pub repair: Repair,
    attempt: Option<Attempt>,
}

/// Returns whether two stores are at the same location, whichever Secrets they use.
pub(crate) fn is_same_location(left: &BackupStore, right: &BackupStore) -> bool {
    left.claim_name == right.claim_name
        && left.address("").trim_end_matches('/') == right.address("").trim_end_matches('/')
}

impl Checks {
    /// Continues from `reported`, the backup and the failure in the published status, so that an operator restart
    /// neither hides a loss nor checks all clusters at once. `seed` is any number that differs between clusters.
    pub(crate) fn resume(subject: Subject, causes: Causes, reported: Backups, seed: u64) -> Self {
        let offset = (seed % INTERVAL.cast_unsigned()).cast_signed();
        let found = reported.newest.filter(|backup| backup.is_of(subject.cluster_id));
        let expected = found.clone().map(|backup| VerifiedBackup { restorable: None, ..backup });

        let checked_at = found
            .as_ref()
            .and_then(|backup| backup.restorable.as_ref()?.checked.parse().ok());
        let due = match checked_at {
            Some(checked_at) if reported.failure.is_none() => next_slot(checked_at, offset),
            _ => Timestamp::UNIX_EPOCH,
        };

        let result = Some(StoreCheck {
            expected: location(expected.as_ref()),
            newest: found,
            problem: reported.failure,
            access: None,
        });
        Self {
            subject,
            offset,
            causes,
            expected,
            result,
            problems: 0,
            due,
            repair: Repair::default(),
            attempt: None,
        }
    }

    /// Takes note of the cluster's current state, and begins a check if one is due. `taken` is the newest backup
    /// that an EtcdBackup has written to the store.
    pub(crate) fn observe(
        &mut self,
        subject: Subject,
        causes: Causes,
        taken: Option<&VerifiedBackup>,
        now: Timestamp,
    ) {
        if subject != self.subject {
            self.change_subject(subject, now);
        }

        // A cause that arises during a check calls for another check after it.
        if self.attempt.is_some() {
            return;
        }

        let known = self.newest_known(taken);
        let has_new_cause = causes.has_changed_since(&self.causes);
        self.causes = causes;

        // The clock may have been set back.
        let is_due = now >= self.due || is_future(self.due, next_slot(now, self.offset));
        if has_new_cause || is_due || known != self.expected {
            let found = self.result.as_ref().and_then(|result| result.newest.clone());
            let found = found.map(|backup| VerifiedBackup { restorable: None, ..backup });
            let expected = self.newest_known(newest(known.into_iter().chain(found)).as_ref());
            self.attempt = Some(Attempt { started_at: now, expected, pod: None });
        }
    }

    fn change_subject(&mut self, subject: Subject, now: Timestamp) {
        let has_same_backups = subject.cluster_id == self.subject.cluster_id
            && is_same_location(&subject.store, &self.subject.store);
        if !has_same_backups {
            self.expected = None;
            self.result = None;
        }

        self.subject = subject;
        self.attempt = None;
        self.problems = 0;
        self.due = now;
        self.repair = Repair::default();
    }

    /// Returns whether no check is in progress or due.
    pub(crate) fn is_idle(&self, now: Timestamp) -> bool {
        self.attempt.is_none() && now < self.due
    }

    /// Returns the name of the Pod of the check in progress.
    pub(crate) fn pod(&self) -> Option<&str> {
        let (_, pod) = self.attempt.as_ref()?.pod.as_ref()?;
        pod.as_deref().ok()
    }

    /// Returns the location for the Pod to expect, if a Pod is to be created now.
    pub(crate) fn needs_pod(&self, now: Timestamp) -> Option<Option<String>> {
        let attempt = self.attempt.as_ref()?;
        match &attempt.pod {
            Some((_, Ok(_))) => None,
            Some((tried_at, Err(_))) if elapsed(*tried_at, now) < CREATE_INTERVAL => None,
            _ => Some(location(attempt.expected.as_ref())),
        }
    }

    /// Records the name of the Pod that was created, or the reason that none was.
    pub(crate) fn created(&mut self, pod: Result<String, String>, now: Timestamp) {
        if let Some(attempt) = &mut self.attempt {
            attempt.pod = Some((now, pod));
        }
    }

    /// Ends the check in progress if its Pod has a result or the time is up. `progress` is `None` without a Pod.
    pub(crate) fn follow(&mut self, progress: Option<PodProgress>, now: Timestamp) {
        let Some(attempt) = &mut self.attempt else {
            return;
        };

        let waiting = match (progress, &mut attempt.pod) {
            (Some(PodProgress::Exited { message, .. }), _) => {
                return self.finish(serde_json::from_str(&message).map_err(|_| message), now);
            }
            (Some(PodProgress::Lost(reason)), _) => return self.finish(Err(reason), now),
            (Some(PodProgress::Starts(reason)), _) => reason,
            (Some(PodProgress::Runs), _) => "the Pod is still running".to_owned(),
            // The error replaces the name of a Pod that is gone, so that another one is created.
            (None, Some((_, pod))) => {
                let reason = pod.clone().err().unwrap_or_else(|| "the Pod was deleted".to_owned());
                *pod = Err(reason.clone());
                reason
            }
            (None, None) => return,
        };

        if elapsed(attempt.started_at, now) > TIMEOUT {
            self.finish(Err(format!("no result within {} minutes: {waiting}", TIMEOUT.as_secs() / 60)), now);
        }
    }

    /// Ends the check in progress with its result, or with the reason that there is none.
    pub(crate) fn finish(&mut self, result: Result<Checked, String>, now: Timestamp) {
        let Some(Attempt { expected, .. }) = self.attempt.take() else {
            return;
        };

        let Checked { status: result, needs_backup } =
            result.unwrap_or_else(|reason| StoreCheck::failed(None, &reason).into());
        self.repair.note(needs_backup);

        let has_problem = result.problem.is_some() || needs_backup;
        self.problems = if has_problem {
            self.problems.saturating_add(1)
        } else {
            0
        };
        // A problem is checked again sooner, so that a brief one has cleared before an alert fires.
        let retry = retry_delay(self.problems).and_then(|delay| now.checked_add(delay).ok());
        self.due = retry.unwrap_or(Timestamp::MAX).min(next_slot(now, self.offset));

        self.result = Some(StoreCheck { expected: location(expected.as_ref()), ..result });
        self.expected = expected;
    }

    /// Adds the result of the last check to what the EtcdBackups show.
    pub(crate) fn merge(&self, backups: Backups) -> Backups {
        let newest = self.newest_known(backups.newest.as_ref());
        Backups { newest, ..backups }.checked(Some(self.subject.cluster_id), self.result.as_ref())
    }

    /// Returns the newer of `other` and the backup that the last check looked for.
    fn newest_known(&self, other: Option<&VerifiedBackup>) -> Option<VerifiedBackup> {
        let candidates = other.into_iter().chain(&self.expected);
        newest(candidates.filter(|backup| backup.is_of(self.subject.cluster_id)).cloned())
    }
}

fn location(backup: Option<&VerifiedBackup>) -> Option<String> {
    backup.map(|backup| backup.place.clone())
}

/// Returns the cluster's first regular time for a check after `after`.
fn next_slot(after: Timestamp, offset: i64) -> Timestamp {
    let wait = INTERVAL - (after.as_second() - offset).rem_euclid(INTERVAL);
    after.checked_add(SignedDuration::from_secs(wait)).unwrap_or(after)
}

#[cfg(test)]
mod tests {
    use quorate_plan::backups::Restorable;

    use super::*;

    fn at(second: i64) -> Timestamp {
        Timestamp::from_second(second).unwrap()
    }

    fn subject(id: u64, url: &str) -> Subject {
        let store = BackupStore { url: Some(url.into()), ..BackupStore::default() };
        Subject { cluster_id: ClusterId(id), store, template: String::new() }
    }

    fn backup(time: &str) -> VerifiedBackup {
        VerifiedBackup {
            place: format!("s3://a/ns/demo/1/{time}"),
            time: time.into(),
            ..VerifiedBackup::default()
        }
    }

    fn found(time: &str, checked: i64) -> StoreCheck {
        let range = Restorable { checked: at(checked).to_string(), ..Restorable::default() };
        StoreCheck {
            newest: Some(VerifiedBackup { restorable: Some(Box::new(range)), ..backup(time) }),
            ..StoreCheck::default()
        }
    }

    fn resumed(reported: Backups) -> Checks {
        Checks::resume(subject(1, "s3://a"), Causes::default(), reported, 100)
    }

    /// Returns whether a check begins without a new cause.
    fn begins(checks: &mut Checks, now: i64) -> bool {
        checks.observe(subject(1, "s3://a"), Causes::default(), None, at(now));
        checks.needs_pod(at(now)).is_some()
    }

    /// Returns checks that found the backup `t1` at second 10.
    fn green() -> Checks {
        let mut checks = resumed(Backups::default());
        assert!(begins(&mut checks, 0), "no check has run");
        checks.created(Ok("pod".into()), at(0));
        let message = serde_json::to_string(&found("t1", 10)).unwrap();
        checks.follow(Some(PodProgress::Exited { code: 0, message }), at(10));
        checks
    }

    fn reported(checks: &Checks) -> Backups {
        checks.merge(Backups::default())
    }

    #[test]
    fn a_check_runs_in_its_slot_and_for_each_cause() {
        for mut checks in [green(), resumed(reported(&green()))] {
            assert_eq!((checks.pod(), reported(&checks).newest), (None, found("t1", 10).newest));
            assert!(!begins(&mut checks, 99) && begins(&mut checks, 100));
            checks.finish(Ok(found("t1", 105).into()), at(105));
            assert!(!begins(&mut checks, 999) && begins(&mut checks, 1000));
        }
        let (same, none) = (|| subject(1, "s3://a"), Causes::default);
        for (subject, causes, taken, expected) in [
            (same(), Causes { finished: Some("a".into()), ..none() }, None, Some("t1")),
            (same(), Causes { request: Some("now".into()), ..none() }, None, Some("t1")),
            (same(), Causes { recording: true, ..none() }, None, Some("t1")),
            (same(), Causes { asleep: true, ..none() }, None, Some("t1")),
            (same(), none(), Some(backup("t2")), Some("t2")),
            (Subject { template: "other".into(), ..same() }, none(), None, Some("t1")),
            (subject(2, "s3://a"), none(), Some(backup("t2")), None),
            (subject(1, "s3://b"), none(), None, None),
        ] {
            let mut checks = green();
            checks.observe(subject.clone(), causes.clone(), taken.as_ref(), at(20));
            assert_eq!(checks.needs_pod(at(20)), Some(expected.map(|time| backup(time).place)), "{causes:?}");
            assert_eq!(reported(&checks).newest.is_some(), expected.is_some());
            checks.finish(Ok(Checked::default()), at(25));
            checks.observe(subject, causes, taken.as_ref(), at(30));
            assert_eq!(checks.needs_pod(at(30)), None, "one cause results in one check");
        }
    }

    #[test]
    fn a_loss_stays_reported_across_a_restart_until_there_is_a_newer_backup() {
        let mut checks = green();
        assert!(begins(&mut checks, 100));
        checks.finish(
            Ok(StoreCheck { problem: Some("it is gone".into()), ..StoreCheck::default() }.into()),
            at(105),
        );
        let lost = Backups {
            access: None,
            newest: Some(backup("t1")),
            failure: Some("it is gone".into()),
            recording: None,
        };
        assert_eq!(reported(&checks), lost);
        assert!(!begins(&mut checks, 119) && begins(&mut checks, 120));

        let mut restarted = resumed(lost.clone());
        assert!(begins(&mut restarted, 130));
        assert_eq!(
            (restarted.needs_pod(at(130)), reported(&restarted)),
            (Some(Some(backup("t1").place)), lost)
        );
        assert_eq!(
            restarted
                .merge(Backups { newest: Some(backup("t2")), ..Backups::default() })
                .failure,
            None
        );
    }

    #[test]
    fn a_second_check_that_needs_a_backup_calls_for_one() {
        let mut checks = green();
        for (second, is_due) in [(100, false), (115, true)] {
            assert!(begins(&mut checks, second));
            checks.created(Ok("pod".into()), at(second));
            let message =
                serde_json::to_string(&Checked { needs_backup: true, ..Checked::default() }).unwrap();
            checks.follow(Some(PodProgress::Exited { code: 0, message }), at(second));
            assert_eq!(checks.repair.is_due(), is_due);
        }
    }

    #[test]
    fn checks_continue_after_the_clock_was_set_back() {
        assert!(begins(&mut green(), -86_400));
    }

    #[test]
    fn a_problem_is_shown_even_if_the_check_found_a_newer_backup() {
        let mut checks = green();
        assert!(begins(&mut checks, 100));
        checks.finish(Ok(StoreCheck { problem: Some("a gap".into()), ..found("t2", 105) }.into()), at(105));
        assert_eq!(reported(&checks).failure.as_deref(), Some("a gap"));
        assert!(begins(&mut checks, 120));
        assert_eq!(reported(&checks).failure.as_deref(), Some("a gap"));
    }

    #[test]
    fn a_check_without_a_result_reports_no_restorable_range() {
        for (pod, progress, reason) in [
            (Err("no quota"), None, "no quota"),
            (Ok("pod"), None, "was deleted"),
            (Ok("pod"), Some(PodProgress::Starts("no Secret".into())), "no Secret"),
            (Ok("pod"), Some(PodProgress::Runs), "still running"),
        ] {
            let mut checks = green();
            assert!(begins(&mut checks, 100));
            checks.created(pod.map(str::to_owned).map_err(str::to_owned), at(100));
            checks.follow(progress.clone(), at(110));
            assert_eq!((checks.needs_pod(at(110)), reported(&checks).failure), (None, None));
            assert_eq!(checks.needs_pod(at(140)).is_some(), progress.is_none());
            checks.follow(progress, at(401));
            let Backups { newest, failure, .. } = reported(&checks);
            assert_eq!((newest, checks.pod()), (Some(backup("t1")), None));
            assert!(failure.unwrap().ends_with(reason), "{reason}");
        }
    }
}
