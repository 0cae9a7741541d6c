//! The change log recorder: watches a member and continuously writes its changes to the backup store.

mod session;

use std::{convert::Infallible, path::PathBuf, time::Duration};

use quorate_etcd::{Failure, HistoryError, MemberClient};
use tokio::time::Instant;

use self::session::Session;
use super::{
    backlog::BacklogMeter,
    continuity::{Position, locate},
    flusher::Flusher,
    history::HistoryReader,
    layout::Owner,
    log::chain,
    store::{Store, StoreError},
    timeline::Timeline,
};

/// How long changes are buffered. This is the window of data loss if the recorder is lost with the cluster.
pub(crate) const INTERVAL: Duration = Duration::from_secs(10);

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
    /// The watch skipped revisions.
    #[error("the watch skipped from revision {0} to {1}; the changes will be read again")]
    LeftOut(i64, i64),
}

/// A progress report from the recorder.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum RecorderProgress {
    /// The changes after this revision were compacted before they were recorded. Recording resumes from a
    /// newer backup.
    Missing(i64),
    /// All changes up to this revision are in the backup store.
    Recorded(i64),
}

/// Learns of a recorder's progress, and decides whether a failed write is repeated.
pub(crate) trait Supervisor {
    /// The changes after `revision` were compacted before they were recorded.
    fn on_gap(&self, revision: i64);

    /// The store has all changes up to `revision`. They include every write that was acknowledged before `complete_at`.
    fn on_stored(&self, revision: i64, complete_at: Option<Instant>);

    /// Returns once a failed write is to be repeated. An error ends the recording.
    async fn before_retry(&self, error: StoreError) -> Result<(), StoreError>;
}

/// Passes on the progress, and repeats no write.
struct Reporter<'f>(&'f (dyn Fn(RecorderProgress) + Sync));

impl Supervisor for Reporter<'_> {
    fn on_gap(&self, revision: i64) {
        self.0(RecorderProgress::Missing(revision));
    }

    fn on_stored(&self, revision: i64, _: Option<Instant>) {
        self.0(RecorderProgress::Recorded(revision));
    }

    async fn before_retry(&self, error: StoreError) -> Result<(), StoreError> {
        Err(error)
    }
}

/// Records the change log of a cluster. Its position is in the store, so it can resume on any member.
pub struct Recorder<'r> {
    pub(crate) store: &'r Store,
    pub(crate) owner: Owner,
    pub(crate) flusher: Flusher,
    meter: BacklogMeter,
    scratch: PathBuf,
}

/// Lets a recorder that is far behind catch up from a snapshot in the directory `scratch`, which spares the member's memory.
pub fn with_scratch(recorder: Recorder<'_>, scratch: PathBuf) -> Recorder<'_> {
    Recorder { scratch, ..recorder }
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
    /// first. If the future is dropped, the next call reads them again.
    ///
    /// # Errors
    /// Returns an error if the member or the store fails, or if the store has no backup that the member's history
    /// continues.
    pub async fn record(
        &mut self,
        member: &MemberClient,
        report: &(dyn Fn(RecorderProgress) + Sync),
    ) -> Result<Infallible, RecordError> {
        self.record_for(member, &Reporter(report)).await
    }

    /// Like [`Self::record`], but keeps what it has read for as long as `supervisor` has a failed write repeated.
    pub(crate) async fn record_for(
        &self,
        member: &MemberClient,
        supervisor: &impl Supervisor,
    ) -> Result<Infallible, RecordError> {
        let mut reader = HistoryReader::new(member, &self.scratch);
        let result = Box::pin(self.record_from(&mut reader, supervisor)).await;
        reader.release().await;
        result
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
