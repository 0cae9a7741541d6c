//! `spec.backup.continuous`: keeps the change log recorder running against any member that is serving.
//!
//! The recorder Pod, `quorate up` and the leading agent all use this loop.

use std::{
    convert::Infallible,
    fmt::Display,
    pin::pin,
    sync::atomic::{AtomicBool, Ordering::Relaxed},
    time::Duration,
};

use parking_lot::Mutex;
use quorate_etcd::{Class, MemberClient};
use quorate_plan::backups::Recording;
use tokio::{
    sync::Notify,
    time::{Instant, timeout},
};
use tracing::{info, warn};

use super::{
    Outcome,
    flusher::Flusher,
    record::{RecordError, Recorder, RecorderProgress},
};

/// The delay before retrying after a member or the backup store has failed.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);
/// The delay before another member is chosen after a watch has ended.
const HANDOVER_DELAY: Duration = Duration::from_millis(300);
/// How long a recorder that has lost its member may look for another one before that is a failure.
const HANDOVER_TIMEOUT: Duration = Duration::from_secs(15);
/// How long the recorder may go without reporting progress. A healthy recorder reports every ten seconds,
/// whereas an unresponsive store takes minutes to return an error.
const SILENCE_TIMEOUT: Duration = Duration::from_secs(25);
/// The delay before retrying a failed base backup.
const BACKUP_INTERVAL: Duration = Duration::from_secs(60);

/// What the recorder's reports and its base backups show about its health.
#[derive(Default)]
struct Health {
    /// Whether the recorder's last report was a recorded change, and no attempt has failed since.
    is_recording: AtomicBool,
    /// Whether a base backup was created, and the recorder has not reported since.
    has_new_backup: AtomicBool,
}

/// What follows an attempt to record.
enum Next {
    /// Another attempt, without a failure.
    Resume,
    /// Another attempt, after the failure has been reported.
    Retry { reason: String, delay: Duration },
    /// Nothing, because the flusher has been closed.
    Stop,
}

/// The end of an attempt to record. The outer error says why no member was available.
type Attempt = Result<Result<Infallible, RecordError>, String>;

/// Records changes forever and reports the recorder's health in `state`.
///
/// `back_up` is called when the change log needs a base backup to start from.
pub async fn supervise<E: Display>(
    mut recorder: Recorder<'_>,
    member: impl AsyncFn() -> Result<MemberClient, E>,
    back_up: impl AsyncFn() -> Result<Outcome, E>,
    state: &Mutex<Option<Recording>>,
) -> Infallible {
    let progress = Notify::new();
    let health = Health::default();
    let on_event = |event| {
        let is_recorded = matches!(event, RecorderProgress::Recorded(_));
        health.is_recording.store(is_recorded, Relaxed);
        health.has_new_backup.store(false, Relaxed);
        progress.notify_one();
        report_progress(state, event);
    };

    set_state(state, Recording::Starts);
    let flusher = recorder.flusher.clone();
    let mut interrupted_at = None;

    while !flusher.is_closed() {
        let attempt = match member().await {
            Ok(member) => {
                let recording = recorder.record(&member, &on_event);
                Ok(with_watchdog(recording, &progress, |reason| report_failure(state, reason)).await)
            }
            Err(error) => Err(error.to_string()),
        };
        if flusher.is_closed() {
            break;
        }

        if health.is_recording.load(Relaxed) {
            interrupted_at = Some(Instant::now());
        }
        let lacks_member = lacks_member(&attempt);

        let (reason, delay) = match handle_failure(attempt, &health, &flusher, &back_up, state).await {
            Next::Resume => continue,
            Next::Retry { reason, delay } => (reason, delay),
            Next::Stop => break,
        };
        health.is_recording.store(false, Relaxed);

        // During a restart or a restore, the recorder counts as neither working nor failing.
        let is_handover = lacks_member && interrupted_at.is_some_and(|at| at.elapsed() < HANDOVER_TIMEOUT);
        if is_handover {
            report_handover(state);
        } else {
            interrupted_at = None;
            report_failure(state, reason);
        }

        flusher.mark_failed();
        tokio::select! {
            () = tokio::time::sleep(delay) => {}
            _ = flusher.requested() => {}
        }
    }

    loop {
        flusher.mark_failed();
        flusher.requested().await;
    }
}

/// Returns whether an attempt ended because no member could serve it.
fn lacks_member(attempt: &Attempt) -> bool {
    match attempt {
        Ok(Err(RecordError::Etcd(failure))) => matches!(failure.class, Class::RetryAfter(_)),
        Ok(Err(RecordError::History(_))) | Err(_) => true,
        Ok(_) => false,
    }
}

/// Takes a backup if that can remove the cause of a failed attempt, and decides what follows.
async fn handle_failure<E: Display>(
    attempt: Attempt,
    health: &Health,
    flusher: &Flusher,
    back_up: &impl AsyncFn() -> Result<Outcome, E>,
    state: &Mutex<Option<Recording>>,
) -> Next {
    let error = match attempt {
        Ok(Err(error)) => error,
        Err(reason) => return Next::Retry { reason, delay: RETRY_INTERVAL },
    };

    match error {
        // A base backup that did not let the recorder start is not repeated at once.
        RecordError::NoBackup if health.has_new_backup.load(Relaxed) => {
            health.has_new_backup.store(false, Relaxed);
            Next::Retry { reason: error.to_string(), delay: BACKUP_INTERVAL }
        }
        RecordError::NoBackup => {
            set_state(state, Recording::Starts);
            let outcome = tokio::select! {
                outcome = back_up() => outcome,
                () = flusher.closed() => return Next::Stop,
            };

            match outcome {
                Ok(Outcome { place: location, .. }) => {
                    info!(location, "created the base backup for the change log");
                    health.has_new_backup.store(true, Relaxed);
                    Next::Resume
                }
                Err(error) => Next::Retry { reason: error.to_string(), delay: BACKUP_INTERVAL },
            }
        }
        // A backup deletes what has expired.
        RecordError::Store(error) if error.is_full() => {
            report_failure(state, error.to_string());
            flusher.mark_failed();

            let outcome = tokio::select! {
                outcome = back_up() => outcome,
                () = flusher.closed() => return Next::Stop,
            };
            let delay = if outcome.is_ok() {
                RETRY_INTERVAL
            } else {
                BACKUP_INTERVAL
            };
            Next::Retry { reason: error.to_string(), delay }
        }
        // A member that stops is no failure as long as another member can take over.
        RecordError::History(_) if health.is_recording.load(Relaxed) => {
            health.is_recording.store(false, Relaxed);
            tokio::time::sleep(HANDOVER_DELAY).await;
            Next::Resume
        }
        error => Next::Retry { reason: error.to_string(), delay: RETRY_INTERVAL },
    }
}

/// Returns whether the state has changed.
fn set_state(state: &Mutex<Option<Recording>>, new: Recording) -> bool {
    let previous = state.lock().replace(new.clone());
    previous != Some(new)
}

fn report_failure(state: &Mutex<Option<Recording>>, reason: String) {
    let has_changed = set_state(state, Recording::Fails(reason.clone()));
    if has_changed {
        warn!(error = %reason, "failed to record changes, retrying");
    }
}

fn report_handover(state: &Mutex<Option<Recording>>) {
    let has_changed = set_state(state, Recording::Starts);
    if has_changed {
        info!("waiting for a member to record changes from");
    }
}

fn report_progress(state: &Mutex<Option<Recording>>, event: RecorderProgress) {
    match event {
        RecorderProgress::Missing(revision) => warn!(
            revision,
            "changes after this revision were compacted before they were recorded: point-in-time recovery is \
             not possible between this revision and the next backup"
        ),
        RecorderProgress::Recorded(revision) => {
            let has_changed = set_state(state, Recording::Works);
            if has_changed {
                info!(revision, "recording changes, the change log is up to date");
            }
        }
    }
}

/// Awaits `work` and reports a failure whenever it shows no progress for [`SILENCE_TIMEOUT`].
///
/// The work is not canceled, because a slow store may still succeed.
async fn with_watchdog<T>(
    work: impl Future<Output = T>,
    progress: &Notify,
    report_failure: impl Fn(String),
) -> T {
    let mut work = pin!(work);
    loop {
        tokio::select! {
            done = &mut work => return done,
            notified = timeout(SILENCE_TIMEOUT, progress.notified()) => if notified.is_err() {
                report_failure(format!("nothing was written to the backup store for {} s", SILENCE_TIMEOUT.as_secs()));
            },
        }
    }
}

#[cfg(test)]
#[tokio::test(start_paused = true)]
async fn an_unresponsive_store_is_reported() {
    let (progress, failures) = (Notify::new(), Mutex::new(Vec::new()));
    let work = async {
        for seconds in [20, 20, 30] {
            assert!(failures.lock().is_empty());
            tokio::time::sleep(Duration::from_secs(seconds)).await;
            progress.notify_one();
        }
    };
    with_watchdog(work, &progress, |reason| failures.lock().push(reason)).await;
    assert_eq!(*failures.lock(), ["nothing was written to the backup store for 25 s"]);
}
