//! Copies the changes of one member into one timeline.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use futures::{
    FutureExt, StreamExt,
    future::{Fuse, FusedFuture},
    stream,
};
use jiff::Timestamp;
use parking_lot::Mutex;
use quorate_etcd::{Change, Failure, MemberClient, WatchEvent};
use quorate_plan::ClusterId;
use tokio::time::{Instant, Interval, MissedTickBehavior, interval, sleep};
use tracing::warn;

use super::{
    INTERVAL, RecordError, Recorder, Supervisor,
    flush_request::{Flusher, Ticket},
    witness::{Witness, other_voters},
};
use crate::{
    backlog::{self, BacklogMeter},
    etcd::retry::retry_on_timeout,
    history::{DatabaseCopy, HistoryReader, PROGRESS_INTERVAL},
    inventory::check::CheckPace,
    log::{Buffer, Digests, LATE, Mark, SegmentName, Stored},
    store::{Store, StoreError},
    take::confirm,
    timeline::Timeline,
};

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
    /// For each revision that the cluster was seen at, the start of the last such read.
    reads: BTreeMap<i64, Instant>,
    /// Whether a write has failed. The store or the cluster may have been replaced before it succeeded.
    was_refused: bool,
}

impl Written {
    /// Returns the start of the newest read that the stored revisions cover, and forgets all those reads.
    fn take_complete_at(&mut self) -> Option<Instant> {
        let uncovered = self.reads.split_off(&(self.last + 1));
        std::mem::replace(&mut self.reads, uncovered).into_values().max()
    }
}

/// The occasion on which a segment was sealed.
struct Batch {
    started: Instant,
    /// The flush that the segment completes.
    flush: Option<Ticket>,
}

/// The recording of one member, from the moment at which its history was compared with the timeline.
pub(super) struct Session<'s, S> {
    store: &'s Store,
    flusher: &'s Flusher,
    meter: &'s BacklogMeter,
    supervisor: &'s S,
    timeline: &'s Timeline,
    member: &'s MemberClient,
    witness: Witness<'s>,
    written: Mutex<Written>,
}

impl<'s, S: Supervisor> Session<'s, S> {
    pub(crate) fn new(
        recorder: &'s Recorder<'_>,
        supervisor: &'s S,
        timeline: &'s Timeline,
        member: &'s MemberClient,
        last: i64,
    ) -> Self {
        let segments = timeline.log.segments.iter().map(|name| (name.last, name.first)).collect();
        let written = Written { last, segments, mark: None, reads: BTreeMap::new(), was_refused: false };

        Self {
            store: recorder.store,
            flusher: &recorder.flusher,
            meter: &recorder.meter,
            supervisor,
            timeline,
            member,
            witness: Witness::new(member, &recorder.disputed),
            written: Mutex::new(written),
        }
    }

    pub(crate) fn last_stored(&self) -> i64 {
        self.written.lock().last
    }

    /// Records changes. Returns `Ok` when the member's history has to be compared with the store again.
    pub(crate) async fn run(&self, reader: &mut HistoryReader<'_>) -> Result<(), RecordError> {
        loop {
            for _ in 0..MAX_COPIES {
                let last = self.last_stored();
                let Some(copy) = reader.copy_with(last.max(1), last + 1).await? else {
                    break;
                };
                self.catch_up(copy).await?;

                if self.written.lock().was_refused {
                    return Ok(());
                }
            }
            reader.release().await;

            let mut buffer = Buffer::after(self.last_stored());
            let watch_and_write = async {
                match self.watch(reader, &mut buffer).await {
                    Err(
                        error @ (RecordError::Store(_) | RecordError::Disputed(_) | RecordError::Outvoted(_)),
                    ) => Err(error),
                    watched => {
                        // The member may have stopped permanently, and this may be the last copy of the buffered changes.
                        self.witness.confirm(&buffer.digests()).await?;
                        Ok((self.write_all(&mut buffer).await, watched))
                    }
                }
            };
            let ended = tokio::select! {
                ended = watch_and_write => ended,
                audited = self.audit() => return audited,
                never = self.witness.follow(|| self.last_stored()) => match never {},
            };

            // The watches are closed by now, so the members hold no changes for them while the store fails.
            if let Err(RecordError::Store(error)) = ended {
                return self.retry_write(&mut buffer, error).await;
            }
            let (written, watched) = ended?;
            written?;
            watched?;
        }
    }

    /// Records the changes up to the end of a copy.
    async fn catch_up(&self, copy: &DatabaseCopy) -> Result<(), RecordError> {
        // Behind a Service, the copy may be of a restored cluster.
        let (cluster_id, _) = retry_on_timeout(|| self.member.revision()).await?;
        self.check_cluster(cluster_id)?;

        // The hash covers the history, which is too long for a watch of a second member.
        let others = other_voters(self.member).await;
        let sender = confirm::choose(self.member, &others).await?.member;
        if sender.endpoint() != self.member.endpoint() {
            return Err(RecordError::Outvoted(sender.clone()));
        }

        let mut buffer = Buffer::after(self.last_stored());
        let mut cursor = copy.changes(buffer.done.max(1), copy.revision)?;
        while buffer.is_open() {
            match cursor.next().await? {
                Some(changes) => add_changes(&mut buffer, changes)?,
                None => buffer.close(),
            }

            if buffer.bytes >= SIZE || !buffer.is_open() {
                self.look_up_leases(&mut buffer).await?;
                buffer.seal();
                if let Err(error) = self.write(&mut buffer, false).await {
                    self.retry_write(&mut buffer, error).await?;
                }
                self.report_stored();
            }
        }

        Ok(())
    }

    /// Repeats a write that has failed with `error`. To read its changes again could cost the member a snapshot.
    async fn retry_write(&self, buffer: &mut Buffer, mut error: StoreError) -> Result<(), RecordError> {
        self.written.lock().was_refused = true;

        let mut failed_reads = 0;
        loop {
            self.supervisor.before_retry(error).await?;

            // A late write would revive the timeline of a cluster that a restore has replaced.
            match self.member.revision().await {
                Ok((cluster_id, _)) => {
                    self.check_cluster(cluster_id)?;
                    failed_reads = 0;
                }
                Err(_) if failed_reads < MAX_FAILED_READS => failed_reads += 1,
                Err(failure) => return Err(failure.into()),
            }

            match self.write(buffer, false).await {
                Ok(()) => return Ok(()),
                Err(next) => error = next,
            }
        }
    }

    fn report_stored(&self) {
        let complete_at = self.written.lock().take_complete_at();
        self.supervisor.on_stored(self.last_stored(), complete_at);
    }

    /// Behind a Service, a restored cluster can take the place of the recorded one.
    fn check_cluster(&self, cluster_id: ClusterId) -> Result<(), RecordError> {
        if cluster_id != self.timeline.id.cluster_id {
            return Err(RecordError::NoBackup);
        }
        Ok(())
    }

    /// Records changes as they happen. Returns once a slow store has left the watch far behind.
    async fn watch(&self, reader: &HistoryReader<'_>, buffer: &mut Buffer) -> Result<(), RecordError> {
        // Start at a stored revision, because etcd reports no progress for a watch that starts in the future.
        let mut history = self.member.history(buffer.done.max(1)).await?;
        let mut progress = delaying_interval(PROGRESS_INTERVAL);
        let mut reads = delaying_interval(READ_INTERVAL);
        let mut due = Instant::now() + INTERVAL;
        let mut failed_reads = 0;

        // The revision to write without delay, and the flush that this serves. Catching up is the first such goal.
        let ticket = self.flusher.ticket();
        let mut goal: Option<(i64, Ticket)> = Some((self.read_revision(buffer).await?, ticket));

        // The watch continues while other members confirm a segment, because a change that is read late has no known time.
        let mut confirmation = Box::pin(Fuse::terminated());

        loop {
            let is_confirming = !confirmation.is_terminated();
            tokio::select! {
                _ = progress.tick(), if buffer.is_open() => history.request_progress().await?,
                _ = reads.tick() => {
                    history.request_progress().await?;
                    match self.read_revision(buffer).await {
                        Ok(_) => failed_reads = 0,
                        Err(_) if failed_reads < MAX_FAILED_READS => failed_reads += 1,
                        Err(error) => return Err(error),
                    }
                }
                ticket = self.flusher.requested(), if goal.is_none() && !is_confirming => {
                    goal = Some((self.read_revision(buffer).await?, ticket));
                }
                event = history.next(), if buffer.bytes < SIZE || !is_confirming => match event? {
                    WatchEvent::Changes(changes) => add_changes(buffer, changes)?,
                    WatchEvent::UpToDate => buffer.close(),
                },
                batch = &mut confirmation => {
                    let elapsed = self.store_batch(buffer, batch?).await?;
                    due = Instant::now() + INTERVAL;

                    if elapsed >= INTERVAL && reader.needs_copy(buffer.done.max(1)).await? {
                        return Ok(());
                    }
                }
            }
            if !confirmation.is_terminated() {
                continue;
            }

            let reached = goal.take_if(|(revision, _)| has_received(buffer, *revision));
            if reached.is_some() || buffer.bytes >= SIZE || due <= Instant::now() {
                let batch = Batch { started: Instant::now(), flush: reached.map(|(_, ticket)| ticket) };
                self.look_up_leases(buffer).await?;
                buffer.seal();
                confirmation.set(self.confirm_batch(buffer.digests(), batch).fuse());
            }
        }
    }

    async fn confirm_batch(&self, digests: Digests, batch: Batch) -> Result<Batch, RecordError> {
        self.witness.confirm(&digests).await?;
        Ok(batch)
    }

    /// Writes the sealed segment, and returns how long ago it was sealed.
    async fn store_batch(&self, buffer: &mut Buffer, batch: Batch) -> Result<Duration, StoreError> {
        self.write(buffer, batch.flush.is_some()).await?;

        if let Some(ticket) = batch.flush {
            self.flusher.mark_served(ticket);
        }
        self.report_stored();
        Ok(batch.started.elapsed())
    }

    /// Reads and returns the cluster's revision, and looks up new leases while they still exist.
    async fn read_revision(&self, buffer: &mut Buffer) -> Result<i64, RecordError> {
        let time = Timestamp::now();
        let started = Instant::now();
        let (cluster_id, revision) = self.member.revision().await?;
        self.check_cluster(cluster_id)?;

        self.written.lock().reads.insert(revision, started);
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

    /// Writes all complete revisions, and a mark.
    async fn write_all(&self, buffer: &mut Buffer) -> Result<(), StoreError> {
        if buffer.sealed.is_some() {
            self.write(buffer, false).await?;
        }
        buffer.seal();
        self.write(buffer, true).await
    }

    /// Writes the sealed segment. Writes a mark if there is none, or if `force_mark` is set. A segment that cannot be
    /// written stays in the buffer.
    async fn write(&self, buffer: &mut Buffer, force_mark: bool) -> Result<(), StoreError> {
        let timeline_dir = &self.timeline.directory;
        let stored = buffer.sealed.take();

        let mut superseded = None;
        if let Some(segment) = &stored
            && let Some(name) = segment.name(timeline_dir)
        {
            match self.write_segment(&name, segment).await {
                Ok(mark) => superseded = mark,
                Err(error) => {
                    buffer.sealed = stored;
                    return Err(error);
                }
            }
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
            let last = self.last_stored();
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
    async fn reload_timeline(&self) -> Result<Timeline, StoreError> {
        let Timeline { id, directory, .. } = self.timeline;
        let mut timeline = self.store.timeline((*id, directory.clone()), 1).await?;
        if let Some(base) = timeline.base_point(None) {
            self.store.load_log(&mut timeline, Some(base), None).await?;
        }

        Ok(timeline)
    }
}
