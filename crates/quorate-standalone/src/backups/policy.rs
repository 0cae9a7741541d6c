//! `spec.backup` in local mode and on hosts.
//!
//! The process that runs the reconciler also takes the scheduled backups, records the change log and checks the
//! backup store.

use std::{convert::Infallible, future::pending, path::PathBuf, time::Duration};

use jiff::Timestamp;
use parking_lot::Mutex;
use quorate_api::{BackupPolicy, EtcdBackupSpec, EtcdClusterSpec};
use quorate_backup::{
    BackupKind, CheckPace, Flusher, Outcome,
    backlog::BacklogMeter,
    format::layout::Owner,
    recorder::Recorder,
    schedule::{
        self,
        due::{DueBackup, FailedBackup, ScheduleInputs},
    },
    supervise,
};
use quorate_plan::{
    backlog::{Attempts, Backlog, ExtraBackups},
    backups::{Recording, StoreCheck},
    status::{ClusterStatus, ConditionType},
};
use quorate_util::cron;
use tokio::{
    sync::{Notify, watch},
    time::{Instant, sleep, timeout},
};
use tracing::{error, info, warn};

use super::{
    BackupAccess, Caller,
    attempts::{self, Attempt},
    back_up_as, check_for_repair, open_protected, try_store, voters,
};
use crate::{
    error::HostsError,
    supervisor::{backups::BackupsFile, cluster_dir::ClusterDir, state::RecordFile},
};

/// How often to check whether a backup is due. A timer for the scheduled time would stop while a machine is suspended.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// The delay before the recorder tries again to open its store.
const REOPEN_INTERVAL: Duration = Duration::from_secs(30);
/// The delay before retrying a failed read of the spec.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// What the backups take from the status of the last reconcile pass that found the cluster available or asleep.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Settled {
    generation: Option<i64>,
    /// See [`ScheduleInputs::outdated_bytes`].
    outdated_bytes: Option<i64>,
}

/// Tells [`Backups::follow`] about the status of a successful reconcile pass.
pub(crate) fn notify(sender: &watch::Sender<Settled>, status: &ClusterStatus) {
    let is_settled = status.holds(ConditionType::Available) || status.holds(ConditionType::Asleep);
    let settled =
        Settled { generation: status.observed_generation, outdated_bytes: status.outdated_backup_bytes() };
    if is_settled && *sender.borrow() != settled {
        sender.send_replace(settled);
    }
}

/// The part of a spec that the backups depend on.
#[derive(Debug, PartialEq)]
struct BackupSettings {
    name: String,
    /// `spec.backup.schedule`, with this cluster's value for each `H`.
    schedule: String,
    policy: BackupPolicy,
    suspended: Option<SuspendReason>,
}

impl BackupSettings {
    /// Returns whether the changes that were buffered under `previous` must not be flushed. With other keys, the next
    /// recorder reads them again and encrypts them.
    fn forbids_flush(&self, previous: Option<&Self>) -> bool {
        let keys = self.policy.recipients();
        let previous_keys = previous.and_then(|previous| previous.policy.recipients());

        let is_rekeyed = keys.is_some() && keys != previous_keys;
        let is_unprotected = matches!(self.suspended, Some(SuspendReason::Unprotected(_)));
        is_rekeyed || is_unprotected
    }
}

/// Why nothing is written to the store.
#[derive(Debug, PartialEq, thiserror::Error)]
enum SuspendReason {
    #[error("no changes are recorded and no backups are taken while spec.paused is true")]
    Paused,
    #[error("the cluster is asleep, so there are no changes to record")]
    Asleep,
    /// The requested encryption cannot be applied.
    #[error("{0}")]
    Unprotected(String),
}

/// Runs the backups of one cluster, and publishes their state for its status.
pub(crate) struct Backups<'b, C> {
    cluster: &'b C,
    attempts: PathBuf,
    recording: &'b Mutex<Option<Recording>>,
    check: &'b Mutex<Option<StoreCheck>>,
    meter: BacklogMeter,
    /// What the checks of the store and the recent backups have shown.
    facts: Mutex<ScheduleInputs>,
    /// The flusher of the running recorder.
    flusher: Mutex<Option<Flusher>>,
    /// Requests a check of the store ahead of time.
    changed: Notify,
    closed: watch::Sender<bool>,
}

impl<'b, C: BackupAccess> Backups<'b, C> {
    pub(crate) fn new(
        cluster: &'b C,
        dir: &ClusterDir,
        recording: &'b Mutex<Option<Recording>>,
        check: &'b Mutex<Option<StoreCheck>>,
        meter: BacklogMeter,
    ) -> Self {
        Self {
            cluster,
            attempts: dir.backup_attempts(),
            recording,
            check,
            meter,
            facts: Mutex::default(),
            flusher: Mutex::default(),
            changed: Notify::new(),
            closed: watch::Sender::default(),
        }
    }

    /// Applies the backup policy of the current spec until the sender of `generation` is dropped, and then
    /// flushes the change log.
    pub(crate) async fn follow(&self, mut generation: watch::Receiver<Settled>) {
        let mut desired = None;
        loop {
            let next = async {
                let next = self.next_settings(desired.as_ref(), &mut generation).await;

                let flusher = self.flusher.lock().take();
                let skips_flush = matches!(&next, Ok(Some(next)) if next.forbids_flush(desired.as_ref()));
                if let Some(flusher) = flusher
                    && !skips_flush
                {
                    flusher.flush().await;
                }
                next
            };
            let next = tokio::select! {
                never = Box::pin(self.run(desired.as_ref())) => match never {},
                next = next => next,
            };

            *self.recording.lock() = None;
            let Ok(next) = next else {
                return;
            };

            let old_store = desired.as_ref().map(|settings| &settings.policy.store);
            let new_store = next.as_ref().map(|settings| &settings.policy.store);
            if old_store != new_store {
                *self.check.lock() = None;
            }
            desired = next;
        }
    }

    /// Prepares for the members to stop: ends the schedule, and flushes the change log. The recorder keeps its
    /// watch, for the writes that are acknowledged in the meantime.
    pub(crate) async fn close(&self) {
        self.closed.send_replace(true);

        let Some(flusher) = self.flusher.lock().clone() else {
            return;
        };
        let is_flushed = flusher.close().await;
        if !is_flushed {
            warn!("cannot flush the change log: the latest writes are recorded at the next start");
        }
    }

    /// Waits until the backup settings change, and returns the new ones.
    async fn next_settings(
        &self,
        current: Option<&BackupSettings>,
        generation: &mut watch::Receiver<Settled>,
    ) -> Result<Option<BackupSettings>, watch::error::RecvError> {
        loop {
            generation.changed().await?;
            self.facts.lock().outdated_bytes = generation.borrow().outdated_bytes;

            // The reconcile pass already reports an unreadable cluster record.
            let Ok(RecordFile { name, uid, spec, .. }) = self.cluster.read_record().await else {
                sleep(RETRY_INTERVAL).await;
                generation.has_changed()?;
                generation.mark_changed();
                continue;
            };

            let suspended = self.suspend_reason(&spec).await;
            let desired = spec.backup.map(|policy| BackupSettings {
                name,
                schedule: cron::spread(&policy.schedule, &uid),
                policy,
                suspended,
            });

            if desired.as_ref() != current {
                return Ok(desired);
            }
        }
    }

    async fn suspend_reason(&self, spec: &EtcdClusterSpec) -> Option<SuspendReason> {
        if spec.backup.is_none() {
            None
        } else if spec.paused {
            Some(SuspendReason::Paused)
        } else if spec.asleep {
            Some(SuspendReason::Asleep)
        } else if let Err(HostsError::Refused(reason)) = self.cluster.protection().await {
            Some(SuspendReason::Unprotected(reason))
        } else {
            None
        }
    }

    async fn run(&self, desired: Option<&BackupSettings>) -> Infallible {
        let Some(BackupSettings { name, schedule, policy, suspended }) = desired else {
            return pending().await;
        };

        let attempt = Attempt::begin(self.attempts.clone());
        if let Some(reason) = attempt.suspension() {
            self.suspend(policy, reason).await;
        }
        let reset_crash_count = async {
            sleep(attempts::INTERVAL).await;
            drop(attempt);
        };

        let spec = policy.backup_of(name.clone());
        let extra = if policy.continuous {
            policy.extra_backups.settings()
        } else {
            None
        };
        let run_schedule = async {
            let mut closed = self.closed.subscribe();
            tokio::select! {
                () = self.on_schedule(schedule, extra, &spec), if suspended.is_none() => {}
                _ = closed.wait_for(|closed| *closed) => {}
            }
        };

        let record_changes = async {
            if !policy.continuous {
                return;
            }
            match suspended {
                Some(reason) => *self.recording.lock() = Some(Recording::Fails(reason.to_string())),
                None => self.record(&spec).await,
            }
        };

        // A recorder begins with a backup, which tries the store.
        let needs_trial = suspended.is_none() && !policy.continuous;
        tokio::join!(
            self.check_regularly(&spec, needs_trial),
            run_schedule,
            record_changes,
            reset_crash_count
        )
        .0
    }

    /// Reports `reason` in the status, and leaves the store alone for a while.
    async fn suspend(&self, policy: &BackupPolicy, reason: String) {
        warn!("{reason}");

        let newest = self.cluster.observed().await.ok().and_then(|observed| observed.backups?.newest);
        *self.recording.lock() = policy.continuous.then(|| Recording::Fails(reason.clone()));
        *self.check.lock() = Some(StoreCheck {
            expected: newest.map(|backup| backup.place),
            problem: Some(reason),
            ..StoreCheck::default()
        });

        sleep(attempts::INTERVAL).await;
    }

    /// A check only reads, so `needs_trial` also tries a write while the store has no backup.
    async fn check_regularly(&self, spec: &EtcdBackupSpec, mut needs_trial: bool) -> Infallible {
        let mut pace = CheckPace::default();
        let mut had_problem = false;
        loop {
            let start = Instant::now();
            // The reconcile pass already reports a cluster that cannot be observed.
            if let Ok((mut checked, is_downgrading)) = check_for_repair(self.cluster, &spec.store).await {
                let status = &mut checked.status;
                if needs_trial && status.newest.is_none() && status.problem.is_none() {
                    match Box::pin(try_store(&spec.cluster, &spec.store)).await {
                        Ok(()) => needs_trial = false,
                        Err(error) => status.problem = Some(format!("cannot use the backup store: {error}")),
                    }
                }

                // A backup that repairs the store logs its own result.
                if let Some(problem) = &status.problem
                    && !had_problem
                    && !checked.needs_backup
                {
                    warn!(error = %problem, "the backup store failed its check");
                }
                had_problem = status.problem.is_some();

                *self.check.lock() = Some(checked.status);
                let mut facts = self.facts.lock();
                facts.repair.note(checked.needs_backup);
                facts.is_downgrading = is_downgrading;
            }

            let has_problem = self.check.lock().as_ref().is_some_and(|check| check.problem.is_some());
            let _ = timeout(pace.pause_after(start.elapsed(), has_problem), self.changed.notified()).await;
        }
    }

    /// Takes each backup when it is due. Backups that were missed while no reconciler ran result in a single backup.
    async fn on_schedule(&self, schedule: &str, extra: Option<ExtraBackups>, spec: &EtcdBackupSpec) {
        let (mut last, mut failed) = self.resume_schedule().await;
        let mut scheduled = cron::next(schedule, last);

        loop {
            let now = Timestamp::now();
            // The clock may have been set back.
            if schedule::is_future(last, now) {
                last = now;
                scheduled = cron::next(schedule, last);
            }
            if let Some(failed) = &mut failed {
                failed.at = failed.at.min(now);
            }

            let is_recording = *self.recording.lock() == Some(Recording::Works);
            let backlog = if is_recording { self.meter.backlog() } else { None };
            let facts = ScheduleInputs { scheduled, failed, extra, backlog, ..*self.facts.lock() };
            let Some(due) = facts.due(now) else {
                sleep(POLL_INTERVAL).await;
                continue;
            };

            let has_succeeded = self.take(due, backlog, spec).await;
            if facts.needs_repair() {
                self.facts.lock().repair.begin();
            }

            let failures = match due {
                DueBackup::Extra { .. } => continue,
                DueBackup::Retry { failures, .. } => failures + 1,
                DueBackup::Scheduled(_) | DueBackup::Repair | DueBackup::Interim => 1,
            };
            failed = if has_succeeded {
                None
            } else {
                Some(FailedBackup {
                    at: Timestamp::now(),
                    failures,
                    is_outdated: false,
                    is_interim: due.is_interim(),
                })
            };

            // Saved only now, so that an interrupted backup is taken up again.
            if matches!(due, DueBackup::Scheduled(_)) {
                last = now;
                scheduled = cron::next(schedule, last);
                self.edit_schedule(|file| file.scheduled = Some(last)).await;
            }
        }
    }

    /// Returns the time from which the schedule continues, and the last backup if it failed.
    async fn resume_schedule(&self) -> (Timestamp, Option<FailedBackup>) {
        let now = Timestamp::now();
        let mut last = now;
        let mut failed = None;

        self.edit_schedule(|file| {
            last = file.scheduled.map_or(now, |before| before.min(now));
            file.scheduled = Some(last);

            // The schedule resumes only with another spec or in another process, whose environment may differ.
            if file.failure.is_some() {
                failed = Some(FailedBackup { at: now, failures: 0, is_outdated: true, is_interim: false });
            }
        })
        .await;

        (last, failed)
    }

    async fn edit_schedule(&self, edit: impl FnOnce(&mut BackupsFile)) {
        if let Err(error) = self.cluster.edit_backups(edit).await {
            error!(%error, "failed to save the time of the last scheduled backup");
        }
    }

    /// Takes a backup, logs its result, and returns whether it has succeeded.
    async fn take(&self, due: DueBackup, backlog: Option<Backlog>, spec: &EtcdBackupSpec) -> bool {
        let kind = match due {
            DueBackup::Extra { keep, .. } => BackupKind::Extra(keep),
            _ if due.is_interim() => BackupKind::Interim,
            _ => BackupKind::Regular,
        };
        let result = self.back_up(spec, kind).await;

        match (due, &result) {
            (
                DueBackup::Scheduled(_) | DueBackup::Retry { is_interim: false, .. },
                Ok(Outcome { location, retention_summary, .. }),
            ) => {
                info!(location, retention = retention_summary, "created and verified a scheduled backup");
            }
            (DueBackup::Scheduled(_) | DueBackup::Retry { is_interim: false, .. }, Err(error)) => {
                error!(%error, "scheduled backup failed")
            }
            (DueBackup::Repair, Ok(Outcome { location, .. })) => {
                info!(
                    location,
                    "created and verified a backup, because the last one was not enough for a restore"
                );
            }
            (DueBackup::Repair, Err(error)) => {
                error!(%error, "a restore might fail, and a new backup has failed")
            }
            (DueBackup::Interim | DueBackup::Retry { .. }, Ok(Outcome { location, .. })) => {
                info!(location, "created and verified an interim backup, because users or CAs have changed");
            }
            (DueBackup::Interim | DueBackup::Retry { .. }, Err(error)) => {
                error!(%error, "interim backup failed")
            }
            (DueBackup::Extra { .. }, Ok(Outcome { location, .. })) => {
                let revisions = backlog.map(|backlog| backlog.revisions());
                let bytes = backlog.and_then(|backlog| backlog.bytes);
                info!(location, revisions, bytes, "created and verified an extra backup");
            }
            (DueBackup::Extra { .. }, Err(error)) => error!(%error, "extra backup failed"),
        }
        result.is_ok()
    }

    async fn record(&self, spec: &EtcdBackupSpec) {
        let store = loop {
            match open_protected(self.cluster, &spec.store).await {
                Ok(store) => break store,
                Err(error) => *self.recording.lock() = Some(Recording::Fails(error.to_string())),
            }
            sleep(REOPEN_INTERVAL).await;
        };

        let flusher = self.flusher.lock().insert(Flusher::default()).clone();
        let recorder = Recorder::new(&store, Owner::named(&spec.cluster))
            .flushed_by(&flusher)
            .measured_by(&self.meter);
        // The scratch directory itself exists only while a backup holds its lock.
        let recorder = recorder.with_scratch(self.cluster.scratch().with_file_name("."));

        // The leader is the first to apply a write, and the last member to be stopped.
        let member = async || voters(self.cluster, true).await.map(|voters| voters.client);
        supervise(recorder, member, async || self.back_up(spec, BackupKind::Regular).await, self.recording)
            .await;
    }

    async fn back_up(&self, spec: &EtcdBackupSpec, kind: BackupKind) -> Result<Outcome, HostsError> {
        let caller = Caller::Reconciler(kind);
        let outcome =
            back_up_as(self.cluster, spec, caller, &|_, _, _| {}, &|warning| warn!("{warning}")).await;
        if let Ok(outcome) = &outcome {
            self.meter.rebase(&outcome.manifest);
        }

        let failures = if outcome.is_ok() {
            0
        } else {
            self.facts.lock().attempts.failures.saturating_add(1)
        };
        self.facts.lock().attempts = Attempts { ended: Some(Timestamp::now()), failures };

        self.changed.notify_one();
        outcome
    }
}
