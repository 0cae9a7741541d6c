//! The change log recorder: watches a member and continuously writes its changes to the backup store.

use std::{collections::BTreeSet, convert::Infallible, path::PathBuf, time::Duration};

use futures::{StreamExt, stream};
use jiff::Timestamp;
use parking_lot::Mutex;
use quorate_etcd::{Change, Failure, HistoryError, MemberClient, WatchEvent};
use tokio::time::{Instant, Interval, MissedTickBehavior, interval, sleep, sleep_until};
use tracing::warn;

use super::{
    backlog::{self, BacklogMeter},
    check::CheckPace,
    continuity::{Position, locate},
    flusher::{Flusher, Ticket},
    history::{DatabaseCopy, HistoryReader, PROGRESS_INTERVAL},
    layout::Owner,
    log::{Buffer, LATE, Mark, SegmentName, Stored, chain},
    retry::retry_on_timeout,
    store::{Store, StoreError},
    timeline::{StoredTimeline, Timeline},
};

/// How long changes are buffered. This is the window of data loss if the recorder is lost with the cluster.
const INTERVAL: Duration = Duration::from_secs(10);
/// The interval between reads of the cluster's revision, which bound the time of each change.
const READ_INTERVAL: Duration = Duration::from_secs(1);
/// How many of these reads may fail in a row. An election makes one or two fail.
const MAX_FAILED_READS: u32 = 5;
/// The maximum number of buffered bytes. A single revision may exceed it.
const SIZE: usize = 4 * 1024 * 1024;
/// The maximum number of concurrent lease lookups.
const READS: usize = 16;
/// How many copies of the database precede a watch at most. A busy cluster may write a long history during each.
const MAX_COPIES: usize = 2;
/// The minimum time between two copies while the store fails.
const COPY_INTERVAL: Duration = Duration::from_secs(60);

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

/// Records the change log of a cluster. Its position is in the store, so it can resume on any member.
pub struct Recorder<'r> {
    store: &'r Store,
    owner: Owner,
    pub(crate) flusher: Flusher,
    meter: BacklogMeter,
    scratch: PathBuf,
    /// The earliest time for the next attempt.
    retry_at: Option<Instant>,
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
            retry_at: None,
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
        if let Some(time) = self.retry_at.take() {
            sleep_until(time).await;
        }

        let mut reader = HistoryReader::new(member, &self.scratch);
        let Err(error) = Box::pin(self.record_from(&mut reader, report)).await;
        reader.release().await;

        if matches!(error, RecordError::Store(_)) {
            self.retry_at = reader.copied_at.map(|time| time + COPY_INTERVAL);
        }
        Err(error)
    }

    async fn record_from(
        &self,
        reader: &mut HistoryReader<'_>,
        report: &(dyn Fn(RecorderProgress) + Sync),
    ) -> Result<Infallible, RecordError> {
        loop {
            let Position::On(timeline) = locate::<RecordError>(self.store, &self.owner, reader).await? else {
                return Err(RecordError::NoBackup);
            };
            self.measure(&timeline).await?;

            let mut starts = starts(&timeline);
            let mut start = starts.pop().ok_or(RecordError::NoBackup)?;
            loop {
                let session = Session::new(self, &timeline, reader.member, start);
                let result = tokio::select! {
                    Err(error) = session.follow(reader, report) => Err(error),
                    audited = session.audit() => audited,
                };

                match result {
                    Ok(()) => break,
                    Err(RecordError::History(HistoryError::Compacted(_))) => {
                        let done = session.written.lock().last;
                        start = starts.pop().filter(|newer| *newer > done).ok_or(RecordError::NoBackup)?;
                        report(RecorderProgress::Missing(done));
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

fn add_changes(buffer: &mut Buffer, changes: Vec<(i64, Change)>) -> Result<(), RecordError> {
    for (revision, change) in changes {
        buffer
            .add(revision, change, Timestamp::now())
            .map_err(|last| RecordError::LeftOut(last, revision))?;
    }

    Ok(())
}

fn delaying_interval(period: Duration) -> Interval {
    let mut ticks = interval(period);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    ticks
}

/// Returns whether the watch has delivered all changes up to `revision`.
fn has_received(buffer: &Buffer, revision: i64) -> bool {
    // A closed buffer shows that the watch was accepted, and so that its start has not been compacted.
    let is_watch_accepted = !buffer.is_open() || buffer.complete() > buffer.done;
    is_watch_accepted && buffer.complete() >= revision
}

/// Returns whether a mark is later than the present, or than a revision of the segment that follows it.
fn shows_clock_set_back(mark: Mark, following: Option<&Stored>) -> bool {
    let earliest = following
        .iter()
        .flat_map(|stored| &stored.segment.revisions)
        .filter_map(|revision| Timestamp::from_millisecond(revision.time).ok())
        .fold(Timestamp::now(), Timestamp::min);
    mark.time.duration_since(earliest) > LATE
}

/// What a session knows to be in the store.
struct Written {
    /// The last revision that was stored.
    last: i64,
    /// The last and first revisions of the segments that were found or written.
    segments: BTreeSet<(i64, i64)>,
    /// The mark that the next write supersedes.
    mark: Option<Mark>,
}

/// One watch on one member.
struct Session<'s> {
    store: &'s Store,
    flusher: &'s Flusher,
    meter: &'s BacklogMeter,
    timeline: &'s Timeline,
    member: &'s MemberClient,
    written: Mutex<Written>,
}

impl<'s> Session<'s> {
    fn new(recorder: &'s Recorder<'_>, timeline: &'s Timeline, member: &'s MemberClient, last: i64) -> Self {
        let segments = timeline.log.segments.iter().map(|name| (name.last, name.first)).collect();
        let written = Mutex::new(Written { last, segments, mark: None });

        Self {
            store: recorder.store,
            flusher: &recorder.flusher,
            meter: &recorder.meter,
            timeline,
            member,
            written,
        }
    }

    async fn follow(
        &self,
        reader: &mut HistoryReader<'_>,
        report: &(dyn Fn(RecorderProgress) + Sync),
    ) -> Result<Infallible, RecordError> {
        loop {
            for _ in 0..MAX_COPIES {
                let last = self.written.lock().last;
                let Some(copy) = reader.copy_with(last.max(1), last + 1).await? else {
                    break;
                };
                self.catch_up(copy, report).await?;
            }
            reader.release().await;

            let mut buffer = Buffer::after(self.written.lock().last);
            let watched = self.watch(reader, &mut buffer, report).await;
            // The member may have stopped permanently, and this may be the last copy of the buffered changes.
            if !matches!(watched, Err(RecordError::Store(_))) {
                self.write(&mut buffer, true).await?;
            }
            watched?;
        }
    }

    /// Records the changes up to the end of a copy.
    async fn catch_up(
        &self,
        copy: &DatabaseCopy,
        report: &(dyn Fn(RecorderProgress) + Sync),
    ) -> Result<(), RecordError> {
        // Behind a Service, the copy may be of a restored cluster.
        let (cluster_id, _) = retry_on_timeout(|| self.member.revision()).await?;
        if cluster_id != self.timeline.id.cluster_id {
            return Err(RecordError::NoBackup);
        }

        let mut buffer = Buffer::after(self.written.lock().last);
        let mut cursor = copy.changes(buffer.done.max(1), copy.revision)?;
        while buffer.is_open() {
            match cursor.next().await? {
                Some(changes) => add_changes(&mut buffer, changes)?,
                None => buffer.close(),
            }

            if buffer.bytes >= SIZE || !buffer.is_open() {
                self.look_up_leases(&mut buffer).await?;
                self.write(&mut buffer, false).await?;
                report(RecorderProgress::Recorded(buffer.done));
            }
        }

        Ok(())
    }

    /// Records changes as they happen. Returns once a slow store has left the watch far behind.
    async fn watch(
        &self,
        reader: &HistoryReader<'_>,
        buffer: &mut Buffer,
        report: &(dyn Fn(RecorderProgress) + Sync),
    ) -> Result<(), RecordError> {
        // Start at a stored revision, because etcd reports no progress for a watch that starts in the future.
        let mut history = self.member.history(buffer.done.max(1)).await?;
        let mut progress = delaying_interval(PROGRESS_INTERVAL);
        let mut reads = delaying_interval(READ_INTERVAL);
        let mut due = Instant::now() + INTERVAL;
        let mut failed_reads = 0;

        // The revision to write without delay, and the flush that this serves. Catching up is the first such goal.
        let ticket = self.flusher.ticket();
        let mut goal: Option<(i64, Ticket)> = Some((self.confirm(buffer).await?, ticket));

        loop {
            tokio::select! {
                _ = progress.tick(), if buffer.is_open() => history.request_progress().await?,
                _ = reads.tick() => {
                    history.request_progress().await?;
                    match self.confirm(buffer).await {
                        Ok(_) => failed_reads = 0,
                        Err(_) if failed_reads < MAX_FAILED_READS => failed_reads += 1,
                        Err(error) => return Err(error),
                    }
                }
                ticket = self.flusher.requested(), if goal.is_none() => {
                    goal = Some((self.confirm(buffer).await?, ticket));
                }
                event = history.next() => match event? {
                    WatchEvent::Changes(changes) => add_changes(buffer, changes)?,
                    WatchEvent::UpToDate => buffer.close(),
                },
            }

            let reached = goal.take_if(|(revision, _)| has_received(buffer, *revision));
            if reached.is_some() || buffer.bytes >= SIZE || due <= Instant::now() {
                let started = Instant::now();
                self.look_up_leases(buffer).await?;
                self.write(buffer, reached.is_some()).await?;
                due = Instant::now() + INTERVAL;

                if let Some((_, ticket)) = reached {
                    self.flusher.mark_served(ticket);
                }
                report(RecorderProgress::Recorded(buffer.done));

                if started.elapsed() >= INTERVAL && reader.needs_copy(buffer.done.max(1)).await? {
                    return Ok(());
                }
            }
        }
    }

    /// Reads and returns the cluster's revision, and looks up new leases while they still exist.
    async fn confirm(&self, buffer: &mut Buffer) -> Result<i64, RecordError> {
        let time = Timestamp::now();
        let (cluster_id, revision) = self.member.revision().await?;
        // Behind a Service, a restored cluster can take the place of the recorded one.
        if cluster_id != self.timeline.id.cluster_id {
            return Err(RecordError::NoBackup);
        }

        buffer.confirm(Mark { revision, time });
        self.look_up_leases(buffer).await?;
        Ok(revision)
    }

    async fn look_up_leases(&self, buffer: &mut Buffer) -> Result<(), Failure> {
        let look_up = |id| async move { Ok::<_, Failure>((id, self.member.lease_time(id).await?)) };
        let mut times = stream::iter(buffer.unknown_leases()).map(look_up).buffered(READS);
        while let Some(read) = times.next().await {
            let (id, time) = read?;
            buffer.learn_lease(id, time);
        }
        Ok(())
    }

    /// Writes the complete revisions as a segment. Writes a mark if there are none, or if `force_mark` is set.
    async fn write(&self, buffer: &mut Buffer, force_mark: bool) -> Result<(), StoreError> {
        let timeline_dir = &self.timeline.directory;
        let stored = buffer.take();

        let mut superseded = None;
        if let Some(stored) = &stored
            && let Some(name) = stored.name(timeline_dir)
        {
            superseded = self.write_segment(&name, stored).await?;
        }

        let needs_mark = force_mark || stored.is_none();
        let previous = self.written.lock().mark;
        if needs_mark
            && let Some(mark) = buffer.mark()
            && Some(mark) != previous
        {
            self.store.put_mark(timeline_dir, mark).await?;
            let replaced = self.written.lock().mark.replace(mark);
            superseded = superseded.or(replaced);
        }

        // After the clock was set back, the mark is the only evidence of that.
        if let Some(mark) = superseded
            && !shows_clock_set_back(mark, stored.as_ref())
        {
            // A write-once bucket refuses this, and a leftover mark is harmless.
            let _ = self
                .store
                .delete(&SegmentName::dir(timeline_dir), &[mark.key(timeline_dir)])
                .await;
        }

        Ok(())
    }

    /// Writes a segment, and returns the mark that it supersedes.
    async fn write_segment(&self, name: &SegmentName, stored: &Stored) -> Result<Option<Mark>, StoreError> {
        self.written.lock().segments.insert((name.last, name.first));
        self.store.put_segment(name, stored).await?;
        self.meter.add(name.first, name.last, backlog::size(&stored.segment));

        let mut written = self.written.lock();
        written.last = name.last;
        let mark = written.mark.take();

        // Before a late revision, only the mark shows until when nothing had changed.
        if stored.segment.revisions.iter().any(|revision| revision.late) {
            return Ok(None);
        }
        Ok(mark)
    }

    /// Checks the store from time to time. Returns when the stored changes no longer connect to a backup, or when
    /// another recorder has written to the timeline.
    async fn audit(&self) -> Result<(), RecordError> {
        let id = self.timeline.id;
        let mut pace = CheckPace::default();
        let mut elapsed = Duration::ZERO;

        loop {
            sleep(pace.pause_after(elapsed, false)).await;

            let start = Instant::now();
            let last = self.written.lock().last;
            let current = self.reload_timeline().await?;
            elapsed = start.elapsed();
            self.meter.follow(&current);

            let range = match current.ranges().pop() {
                Some(range) if range.until.revision >= last => range,
                _ => {
                    warn!(timeline = %id, "the backup store has lost the base backup or a part of the change log");
                    return Ok(());
                }
            };

            let known = &mut self.written.lock().segments;
            known.retain(|(last, _)| *last > range.from.revision);
            if current
                .log
                .segments
                .iter()
                .any(|name| !known.contains(&(name.last, name.first)))
            {
                warn!(timeline = %id, "another recorder has written to the change log, comparing the histories");
                return Ok(());
            }
        }
    }

    /// Loads the newest backup of the timeline, and the change log after it.
    async fn reload_timeline(&self) -> Result<StoredTimeline, StoreError> {
        let Timeline { id, directory, .. } = self.timeline;
        let mut timeline = self.store.timeline((*id, directory.clone()), 1).await?;
        if let Some(base) = timeline.base_point(None) {
            self.store.load_log(&mut timeline, Some(base), None).await?;
        }

        Ok(timeline)
    }
}
