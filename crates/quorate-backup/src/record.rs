//! The change log recorder: watches a member and continuously writes its changes to the backup store.

use std::{collections::BTreeSet, convert::Infallible, time::Duration};

use futures::{StreamExt, stream};
use jiff::Timestamp;
use quorate_etcd::{Change, Failure, HistoryError, MemberClient, News};
use quorate_plan::ClusterId;
use tokio::time::{Instant, interval, interval_at};

use super::{
    layout::{Owner, life},
    log::{Lease, Revision, Segment, SegmentName, chain},
    store::{Store, StoreError},
};

/// How long changes are buffered. This is the window of data loss if the whole cluster is lost.
const INTERVAL: Duration = Duration::from_secs(10);
/// The interval between watch progress requests while the recorder is catching up.
const CATCH_UP_INTERVAL: Duration = Duration::from_millis(300);
/// Changes are not read during a write to the store. After a write that takes longer than this, the next
/// changes are marked as late, because their read time no longer approximates their commit time.
const LATE: Duration = Duration::from_secs(2);
/// The maximum number of buffered bytes. A single revision may exceed it.
const SIZE: usize = 4 * 1024 * 1024;
/// The memory that a change takes in addition to its key and value.
const OVERHEAD: usize = 128;
/// The maximum number of concurrent lease lookups.
const READS: usize = 16;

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
pub enum Told {
    /// The changes after this revision were compacted before they were recorded. Recording resumes from a
    /// newer backup.
    Missing(i64),
    /// All changes up to this revision are in the backup store.
    Recorded(i64),
}

/// Records the change log of a cluster. It keeps its position when the caller switches to another member.
pub struct Recorder<'r> {
    store: &'r Store,
    owner: Owner,
    /// The cluster ID that is being recorded, and the last revision in the store.
    done: Option<(ClusterId, i64)>,
}

impl<'r> Recorder<'r> {
    /// Creates a recorder that resumes from the contents of the store.
    pub fn new(store: &'r Store, owner: Owner) -> Self {
        Self { store, owner, done: None }
    }

    /// Records changes from a member until an error occurs. The future can be dropped without losing changes.
    ///
    /// # Errors
    /// Returns an error if the member or the store fails, or if there is no backup to start from.
    pub async fn record(
        &mut self,
        member: &MemberClient,
        report: &(dyn Fn(Told) + Sync),
    ) -> Result<Infallible, RecordError> {
        let cluster_id = member.report().await?.cluster_id;
        loop {
            let known = self.done.filter(|(of, _)| *of == cluster_id).map(|(_, done)| done);
            let stored = match known {
                Some(done) => Some(done),
                // Start from the second newest backup. The log may end before the newest backup, and the
                // cluster may still have the revisions in between.
                None => self.stored(cluster_id, 1).await?,
            };
            let done = stored.ok_or(RecordError::NoBackup)?;
            self.done = Some((cluster_id, done));
            match self.follow(member, (cluster_id, done), report).await {
                Err(RecordError::History(HistoryError::Compacted(_))) => {
                    let done = self.done.map_or(done, |(_, done)| done);
                    let newer = self.stored(cluster_id, 0).await?.filter(|newer| *newer > done);
                    self.done = Some((cluster_id, newer.ok_or(RecordError::NoBackup)?));
                    report(Told::Missing(done));
                }
                ended => return ended,
            }
        }
    }

    /// Returns the last revision that a backup and the change log after it cover without a gap. `before` is
    /// the number of newer backups to skip, as far as older ones exist.
    async fn stored(&self, cluster_id: ClusterId, before: usize) -> Result<Option<i64>, StoreError> {
        let life = life(self.store.prefix(), &self.owner, cluster_id);
        let mut usable = Vec::new();
        for place in self.store.list_below(&life).await?.iter().rev() {
            match self.store.manifest(place).await {
                Ok(manifest) if !manifest.bad => usable.push(manifest.revision),
                Ok(_) | Err(StoreError::Damaged { .. }) => {}
                Err(error) => return Err(error),
            }
            if usable.len() > before {
                break;
            }
        }
        let Some(revision) = usable.pop() else { return Ok(None) };
        let chain = chain(self.store.log(&life, revision).await?, revision, None);
        Ok(Some(chain.segments.last().map_or(revision, |last| last.last)))
    }

    async fn follow(
        &mut self,
        member: &MemberClient,
        (cluster_id, done): (ClusterId, i64),
        report: &(dyn Fn(Told) + Sync),
    ) -> Result<Infallible, RecordError> {
        let life = life(self.store.prefix(), &self.owner, cluster_id);
        // Start at a stored revision, because etcd reports no progress for a watch that starts in the future.
        let mut history = member.history(done.max(1)).await?;
        let mut buffer = Buffer::after(done);
        let mut ticks = interval(CATCH_UP_INTERVAL);
        let mut late = true;
        loop {
            let complete = tokio::select! {
                _ = ticks.tick() => {
                    history.ask().await?;
                    continue;
                }
                news = history.next() => match news? {
                    News::Changes(changes) => {
                        for (revision, change) in changes {
                            buffer.add(revision, change, Timestamp::now(), late)?;
                        }
                        if buffer.bytes < SIZE {
                            continue;
                        }
                        buffer.take_complete()
                    }
                    News::UpToDate => {
                        if std::mem::take(&mut late) {
                            ticks = interval_at(Instant::now() + INTERVAL, INTERVAL);
                        }
                        buffer.take_all()
                    }
                },
            };
            let read = Instant::now();
            if let (Some(first), Some(last)) = (complete.first(), complete.last()) {
                let time = Timestamp::from_millisecond(last.time).unwrap_or_default();
                let name =
                    SegmentName { life: life.clone(), first: first.revision, last: last.revision, time };
                let leases = leases(member, &complete).await?;
                self.store.put_segment(&name, &Segment { revisions: complete, leases }).await?;
                self.done = Some((cluster_id, name.last));
            }
            report(Told::Recorded(buffer.done));
            late |= read.elapsed() > LATE;
        }
    }
}

/// Returns the TTL of each lease that the changes refer to.
async fn leases(member: &MemberClient, revisions: &[Revision]) -> Result<Vec<Lease>, Failure> {
    let all = revisions.iter().flat_map(|revision| &revision.changes).map(|change| change.lease);
    let ids: BTreeSet<_> = all.filter(|id| *id != 0).collect();
    let mut times = stream::iter(ids)
        .map(|id| async move { Ok::<_, Failure>((id, member.lease_time(id).await?)) })
        .buffered(READS);
    let mut leases = Vec::new();
    while let Some(read) = times.next().await {
        let (id, time) = read?;
        // Omit an expired lease. The deletion of its keys is recorded as a change of its own.
        leases.extend(time.map(|time| Lease { id, time }));
    }
    Ok(leases)
}

/// The changes that were received but are not in the store yet.
struct Buffer {
    /// The last revision that was taken out of the buffer to be stored.
    done: i64,
    revisions: Vec<Revision>,
    bytes: usize,
}

impl Buffer {
    fn after(done: i64) -> Self {
        Self { done, revisions: Vec::new(), bytes: 0 }
    }

    fn add(&mut self, revision: i64, change: Change, now: Timestamp, late: bool) -> Result<(), RecordError> {
        if revision <= self.done {
            return Ok(());
        }
        self.bytes += OVERHEAD + change.key.len() + change.value.as_ref().map_or(0, Vec::len);
        let (last, time) = self.revisions.last().map_or((self.done, 0), |last| (last.revision, last.time));
        match self.revisions.last_mut() {
            Some(open) if open.revision == revision => open.changes.push(change),
            _ if revision == last + 1 => {
                // Keep times monotonic, so that a clock that is set back cannot make changes unreachable.
                let time = now.as_millisecond().max(time);
                self.revisions.push(Revision { revision, time, changes: vec![change], late });
            }
            _ => return Err(RecordError::LeftOut(last, revision)),
        }
        Ok(())
    }

    /// Removes and returns all revisions except the last, which may still be incomplete.
    fn take_complete(&mut self) -> Vec<Revision> {
        let open = self.revisions.pop();
        let complete = self.take_all();
        self.revisions.extend(open);
        complete
    }

    fn take_all(&mut self) -> Vec<Revision> {
        self.done = self.revisions.last().map_or(self.done, |last| last.revision);
        self.bytes = 0;
        std::mem::take(&mut self.revisions)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn revisions_are_complete_and_consecutive() {
        let mut buffer = Buffer::after(4);
        let at = |second| Timestamp::from_second(second).unwrap();
        let change = || Change { key: "key".into(), value: Some("value".into()), lease: 0 };
        for (revision, second) in [(5, 10), (5, 10), (6, 8), (7, 12)] {
            buffer.add(revision, change(), at(second), false).unwrap();
        }
        assert!(matches!(buffer.add(9, change(), at(12), false), Err(RecordError::LeftOut(7, 9))));
        let numbers = |all: &[Revision]| {
            all.iter()
                .map(|revision| (revision.revision, revision.changes.len(), revision.time / 1000))
                .collect::<Vec<_>>()
        };
        assert_eq!(numbers(&buffer.take_complete()), [(5, 2, 10), (6, 1, 10)]);
        buffer.add(7, change(), at(13), false).unwrap();
        assert_eq!((buffer.done, buffer.bytes), (6, OVERHEAD + 8));
        assert_eq!(numbers(&buffer.take_all()), [(7, 2, 12)]);
        buffer.add(7, change(), at(13), false).unwrap();
        assert!(buffer.take_all().is_empty() && buffer.done == 7);
        assert!(buffer.take_complete().is_empty() && buffer.done == 7);
    }
}
