//! `spec.backup.continuous`: keeps the change log recorder running against any member that is serving.
//!
//! The recorder Pod, `quorate up` and the leading agent all use this loop.

mod health;

use std::{
    convert::Infallible,
    fmt::Display,
    sync::atomic::{AtomicBool, Ordering::Relaxed},
    time::Duration,
};

use parking_lot::Mutex;
use quorate_etcd::{Class, MemberClient};
use quorate_plan::backups::Recording;
use tokio::time::{Instant, sleep};
use tracing::{info, warn};

pub(crate) use self::health::Health;
use super::{RecordError, Recorder, Supervisor};
use crate::{Outcome, store::StoreError};

/// The delay before retrying after a member or the backup store has failed.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);
/// The delay before repeating a write, which may upload megabytes.
const WRITE_INTERVAL: Duration = Duration::from_secs(5);
/// The delay before another member is chosen after a watch has ended.
const HANDOVER_DELAY: Duration = Duration::from_millis(300);
/// How long a recorder that has lost its member may look for another one before that is a failure.
const HANDOVER_TIMEOUT: Duration = Duration::from_secs(15);
/// The delay before retrying a failed base backup.
const BACKUP_INTERVAL: Duration = Duration::from_secs(60);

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
    recorder: Recorder<'_>,
    member: impl AsyncFn() -> Result<MemberClient, E>,
    back_up: impl AsyncFn() -> Result<Outcome, E>,
    state: &Mutex<Option<Recording>>,
) -> Infallible {
    supervise_with(&recorder, member, back_up, &Health::new(state)).await
}

/// Like [`supervise`], for a caller that also asks about the recorder's health.
pub(crate) async fn supervise_with<E: Display>(
    recorder: &Recorder<'_>,
    member: impl AsyncFn() -> Result<MemberClient, E>,
    back_up: impl AsyncFn() -> Result<Outcome, E>,
    health: &Health<'_>,
) -> Infallible {
    let supervision = Supervision {
        recorder,
        health,
        back_up,
        is_recording: AtomicBool::new(false),
        has_new_backup: AtomicBool::new(false),
        has_made_room: AtomicBool::new(false),
    };
    supervision.run(member).await;

    loop {
        recorder.flusher.mark_failed();
        recorder.flusher.requested().await;
    }
}

struct Supervision<'s, B> {
    recorder: &'s Recorder<'s>,
    health: &'s Health<'s>,
    back_up: B,
    /// Whether the recorder's last report was a successful write, and no attempt has failed since.
    is_recording: AtomicBool,
    /// Whether a base backup was created, and the recorder has not reported since.
    has_new_backup: AtomicBool,
    /// Whether a backup has tried to make room in the store since the last successful write.
    has_made_room: AtomicBool,
}

impl<E: Display, B: AsyncFn() -> Result<Outcome, E>> Supervision<'_, B> {
    /// Makes one attempt to record after another, until the flusher is closed.
    async fn run(&self, member: impl AsyncFn() -> Result<MemberClient, E>) {
        let flusher = &self.recorder.flusher;
        let mut interrupted_at = None;
        self.health.starting();

        while !flusher.is_closed() {
            let attempt = async {
                let member = member().await.map_err(|error| error.to_string())?;
                Ok(self.recorder.record(&member, self).await)
            };
            let attempt: Attempt = tokio::select! {
                attempt = attempt => attempt,
                never = self.health.watch_lag(|| self.recorder.store.connector.retried_failure()) => match never {},
            };
            if flusher.is_closed() {
                return;
            }

            if self.is_recording.load(Relaxed) {
                interrupted_at = Some(Instant::now());
            }
            let lacks_member = lacks_member(&attempt);

            let (reason, delay) = match self.handle_failure(attempt).await {
                Next::Resume => continue,
                Next::Retry { reason, delay } => (reason, delay),
                Next::Stop => return,
            };
            self.is_recording.store(false, Relaxed);

            // During a restart or a restore, the recorder counts as neither working nor failing.
            let is_handover =
                lacks_member && interrupted_at.is_some_and(|at| at.elapsed() < HANDOVER_TIMEOUT);
            if !is_handover {
                interrupted_at = None;
                self.health.failed(reason);
            } else if self.health.starting() {
                info!("waiting for a member to record changes from");
            }

            self.pause(delay).await;
        }
    }

    /// Takes a backup if that can remove the cause of a failed attempt, and decides what follows.
    async fn handle_failure(&self, attempt: Attempt) -> Next {
        let error = match attempt {
            Ok(Err(error)) => error,
            Err(reason) => return Next::Retry { reason, delay: RETRY_INTERVAL },
        };

        match error {
            // A base backup that did not let the recorder start is not repeated at once.
            RecordError::NoBackup if self.has_new_backup.load(Relaxed) => {
                self.has_new_backup.store(false, Relaxed);
                Next::Retry { reason: error.to_string(), delay: BACKUP_INTERVAL }
            }
            RecordError::NoBackup => tokio::select! {
                next = self.take_base_backup() => next,
                () = self.recorder.flusher.closed() => Next::Stop,
            },
            // A member that stops is no failure as long as another member can take over.
            RecordError::History(_) if self.is_recording.load(Relaxed) => {
                self.is_recording.store(false, Relaxed);
                sleep(HANDOVER_DELAY).await;
                Next::Resume
            }
            error => Next::Retry { reason: error.to_string(), delay: RETRY_INTERVAL },
        }
    }

    async fn take_base_backup(&self) -> Next {
        self.health.starting();
        let reason = match (self.back_up)().await {
            Ok(Outcome { location, .. }) => {
                info!(location, "created the base backup for the change log");
                self.has_new_backup.store(true, Relaxed);
                return Next::Resume;
            }
            Err(error) => error.to_string(),
        };

        // Each backup costs the members two hashes and a snapshot, so none is tried while the store refuses an empty file.
        let Recorder { store, owner, .. } = self.recorder;
        let mut next = Next::Retry { reason, delay: BACKUP_INTERVAL };
        while let Err(error) = store.try_access(owner).await {
            self.health.refused(error.to_string());
            self.pause(WRITE_INTERVAL).await;
            next = Next::Resume;
        }
        next
    }

    /// Fails the pending flushes, and waits for `delay` or for the next flush.
    async fn pause(&self, delay: Duration) {
        let flusher = &self.recorder.flusher;
        flusher.mark_failed();
        tokio::select! {
            () = sleep(delay) => {}
            _ = flusher.requested() => {}
        }
    }
}

impl<E: Display, B: AsyncFn() -> Result<Outcome, E>> Supervisor for Supervision<'_, B> {
    fn on_gap(&self, revision: i64) {
        self.is_recording.store(false, Relaxed);
        self.has_new_backup.store(false, Relaxed);
        warn!(
            revision,
            "changes after this revision were compacted before they were recorded: point-in-time recovery is \
             not possible between this revision and the next backup"
        );
    }

    fn on_stored(&self, revision: i64, complete_at: Option<Instant>) {
        self.is_recording.store(true, Relaxed);
        self.has_new_backup.store(false, Relaxed);
        self.has_made_room.store(false, Relaxed);
        self.health.stored(revision, complete_at);
    }

    async fn before_retry(&self, error: StoreError) -> Result<(), StoreError> {
        let flusher = &self.recorder.flusher;
        if flusher.is_closed() {
            return Err(error);
        }

        self.is_recording.store(false, Relaxed);
        self.health.refused(error.to_string());

        // A backup deletes what has expired. What expires later is left to the scheduled backups.
        if error.is_full() && !self.has_made_room.swap(true, Relaxed) {
            flusher.mark_failed();
            tokio::select! {
                outcome = (self.back_up)() => if let Err(error) = outcome {
                    warn!(%error, "the backup store is full, and a backup has failed to make room");
                },
                () = flusher.closed() => return Err(error),
            }
        }

        self.pause(WRITE_INTERVAL).await;
        Ok(())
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
