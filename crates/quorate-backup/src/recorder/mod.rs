//! The change log recorder: watches a member and continuously writes the changes that a second member confirms to
//! the backup store.
//!
//! Each segment holds a few megabytes or ten seconds of changes.

pub(crate) mod flush_request;
mod session;
pub mod state;
pub(crate) mod supervise;
mod witness;

use std::{convert::Infallible, path::PathBuf, sync::atomic::AtomicI64, time::Duration};

use quorate_etcd::{Failure, HistoryError, MemberClient};
use tokio::time::Instant;
use tokio::time::sleep;
use tracing::warn;

use self::flush_request::Flusher;
use self::session::Session;
use crate::{
    backlog::BacklogMeter,
    format::layout::Owner,
    history::HistoryReader,
    log::chain,
    store::{Store, StoreError},
    take::continuity::{Position, locate},
    timeline::Timeline,
};

/// How long changes are buffered. This is the window of data loss if the recorder is lost with the cluster.
pub(crate) const INTERVAL: Duration = Duration::from_secs(10);

/// The pause before changes are read again, which limits the load while no two members agree.
const DISPUTE_INTERVAL: Duration = Duration::from_millis(500);

/// The reason why recording stopped.
#[derive(Debug, thiserror::Error)]
pub enum RecordError {
    /// A request to the member failed.
    #[error(transparent)]
    Etcd(#[from] Failure),
    /// The watch failed.
    #[error(transparent)]
    History(#[from] HistoryError),
    /// The caller must take a backup first.
    #[error("the change log has no base backup to start from")]
    NoBackup,
    /// A request to the backup store failed.
    #[error(transparent)]
    Store(#[from] StoreError),
    /// Two members have reported different changes at or after this revision, and no third one answers.
    #[error(
        "two members have reported different changes at or after revision {0}, and no third member answers; \
         check them with `quorate status`"
    )]
    Disputed(i64),
    /// The other members have different changes, so they are to be read from this one.
    #[error("the other members have different changes, so they are read from {}", .0.endpoint().client_url)]
    Outvoted(MemberClient),
    /// The watch skipped revisions.
    #[error("the watch skipped from revision {0} to {1}; the changes will be read again")]
    LeftOut(i64, i64),
}

/// Learns of a recorder's progress, and decides whether a failed write is repeated.
pub trait Supervisor {
    /// The changes after `revision` were compacted before they were recorded.
    fn on_gap(&self, revision: i64);

    /// The store has all changes up to `revision`. They include every write that was acknowledged before `complete_at`.
    fn on_stored(&self, revision: i64, complete_at: Option<Instant>);

    /// Returns once a failed write is to be repeated. An error ends the recording.
    fn before_retry(&self, error: StoreError) -> impl Future<Output = Result<(), StoreError>>;
}

/// Records the change log of a cluster. Its position is in the store, so it can resume on any member.
pub struct Recorder<'r> {
    pub(crate) store: &'r Store,
    pub(crate) owner: Owner,
    pub(crate) flusher: Flusher,
    meter: BacklogMeter,
    scratch: PathBuf,
    /// The last revision on which two members have disagreed.
    disputed: AtomicI64,
}

impl<'r> Recorder<'r> {
    /// Creates a recorder that resumes from the contents of the store.
    pub fn new(store: &'r Store, owner: Owner) -> Self {
        Self {
            store,
            owner,
            flusher: Flusher::default(),
            meter: BacklogMeter::default(),
            scratch: PathBuf::new(),
            disputed: AtomicI64::new(0),
        }
    }

    /// Makes the recorder serve the requests of `flusher`.
    #[must_use]
    pub fn flushed_by(self, flusher: &Flusher) -> Self {
        Self { flusher: flusher.clone(), ..self }
    }

    /// Makes the recorder publish its backlog through `meter`.
    #[must_use]
    pub fn measured_by(self, meter: &BacklogMeter) -> Self {
        Self { meter: meter.clone(), ..self }
    }

    /// Adds the segments of earlier recorders to the backlog. Only their size in the store is known.
    async fn measure(&self, timeline: &Timeline) -> Result<(), StoreError> {
        self.meter.follow(timeline);

        let known = self.meter.backlog().map_or(i64::MAX, |backlog| backlog.until);
        if timeline.log.segments.iter().any(|name| name.last > known) {
            for (name, bytes) in self.store.segment_sizes(&timeline.directory, known).await? {
                self.meter.add(name.first, name.last, bytes);
            }
        }

        Ok(())
    }

    /// Records changes from a member until an error occurs. If the member stops, the buffered changes are written
    /// first. If the future is dropped, the next call reads them again. They are kept for as long as `supervisor` has a
    /// failed write repeated.
    ///
    /// # Errors
    /// Returns an error if the member or the store fails, or if the store has no backup that the member's history
    /// continues.
    pub async fn record(
        &self,
        member: &MemberClient,
        supervisor: &impl Supervisor,
    ) -> Result<Infallible, RecordError> {
        let mut member = member.clone();
        loop {
            let mut reader = HistoryReader::new(&member, &self.scratch);
            let result = Box::pin(self.record_from(&mut reader, supervisor)).await;
            reader.release().await;

            let Err(error) = result;
            let RecordError::Outvoted(other) = &error else {
                return Err(error);
            };
            member = other.clone();
            warn!(%error, "reading the latest changes again");
            sleep(DISPUTE_INTERVAL).await;
        }
    }

    async fn record_from(
        &self,
        reader: &mut HistoryReader<'_>,
        supervisor: &impl Supervisor,
    ) -> Result<Infallible, RecordError> {
        loop {
            let Position::On(timeline) = locate::<RecordError>(self.store, &self.owner, reader).await? else {
                return Err(RecordError::NoBackup);
            };
            self.measure(&timeline).await?;

            let mut starts = starts(&timeline);
            let mut start = starts.pop().ok_or(RecordError::NoBackup)?;
            loop {
                let session = Session::new(self, supervisor, &timeline, reader.member, start);
                match session.run(reader).await {
                    Ok(()) => break,
                    Err(RecordError::History(HistoryError::Compacted(_))) => {
                        let done = session.last_stored();
                        start = starts.pop().filter(|newer| *newer > done).ok_or(RecordError::NoBackup)?;
                        supervisor.on_gap(done);
                    }
                    Err(error) => return Err(error),
                }
            }
        }
    }

    /// Lets a recorder that is far behind catch up from a snapshot in the directory `scratch`, which spares the member's memory.
    pub fn with_scratch(self, scratch: PathBuf) -> Self {
        Self { scratch, ..self }
    }
}

/// Returns the revisions at which recording can resume, the preferred one last.
///
/// The log may end before the newest backup, and the cluster may still have the revisions in between.
fn starts(timeline: &Timeline) -> Vec<i64> {
    let mut starts = Vec::new();
    for (backup, manifest) in timeline.usable().rev() {
        let chain = chain(timeline.log.segments.clone(), manifest.revision, None);
        if let Some(end) = chain.segments.last() {
            starts.push(end.last);
            break;
        }

        // A backup of format 1 cannot be compared with the cluster, so no log is begun on it.
        if !backup.recent.is_empty() || starts.is_empty() {
            starts.push(manifest.revision);
        }
    }

    starts.dedup();
    starts
}
