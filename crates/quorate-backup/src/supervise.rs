//! `spec.backup.continuous`: keeps the change log recorder running against any member that is serving.
//!
//! The recorder Pod, `quorate up` and the leading agent all use this loop.

use std::{convert::Infallible, fmt::Display, pin::pin, time::Duration};

use parking_lot::Mutex;
use quorate_etcd::MemberClient;
use quorate_plan::backups::Recording;
use tokio::{sync::Notify, time::timeout};
use tracing::{info, warn};

use super::{
    Outcome,
    record::{RecordError, Recorder, Told},
};

/// The delay before retrying after a member or the backup store has failed.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);
/// How long the recorder may go without reporting progress. A healthy recorder reports every ten seconds,
/// whereas an unresponsive store takes minutes to return an error.
const SILENCE_TIMEOUT: Duration = Duration::from_secs(25);
/// The delay before retrying a failed base backup.
const BACKUP_INTERVAL: Duration = Duration::from_secs(120);

/// Records changes forever and reports the recorder's health in `state`.
///
/// `back_up` is called when the change log needs a base backup to start from.
pub async fn supervise<E: Display>(
    mut recorder: Recorder<'_>,
    member: impl AsyncFn() -> Result<MemberClient, E>,
    back_up: impl AsyncFn() -> Result<Outcome, E>,
    state: &Mutex<Option<Recording>>,
) -> Infallible {
    let is_new = |now: Recording| state.lock().replace(now.clone()) != Some(now);
    let report_failure = |why: String| {
        if is_new(Recording::Fails(why.clone())) {
            warn!(error = %why, "failed to record changes, retrying");
        }
    };
    let progress = Notify::new();
    let show = |event| match event {
        Told::Missing(revision) => warn!(
            revision,
            "changes after this revision were compacted before they were recorded: point-in-time recovery is \
             not possible between this revision and the next backup"
        ),
        Told::Recorded(revision) if is_new(Recording::Works) => {
            info!(revision, "recording changes, the change log is up to date");
        }
        Told::Recorded(_) => {}
    };
    let on_event = |event| {
        progress.notify_one();
        show(event);
    };
    is_new(Recording::Starts);
    loop {
        let (why, delay) = match member().await {
            Err(error) => (error.to_string(), RETRY_INTERVAL),
            Ok(member) => {
                match with_watchdog(recorder.record(&member, &on_event), &progress, report_failure).await {
                    Err(RecordError::NoBackup) => {
                        is_new(Recording::Starts);
                        match back_up().await {
                            Ok(Outcome { place, .. }) => {
                                info!(location = place, "created the base backup for the change log");
                                continue;
                            }
                            Err(error) => (error.to_string(), BACKUP_INTERVAL),
                        }
                    }
                    Err(error) => (error.to_string(), RETRY_INTERVAL),
                }
            }
        };
        report_failure(why);
        tokio::time::sleep(delay).await;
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
    with_watchdog(work, &progress, |why| failures.lock().push(why)).await;
    assert_eq!(*failures.lock(), ["nothing was written to the backup store for 25 s"]);
}
