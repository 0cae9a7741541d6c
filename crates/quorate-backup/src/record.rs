//! Recording: a member's changes get into the store as they happen.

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

/// So much can be lost when everything is: changes wait for this long.
const INTERVAL: Duration = Duration::from_secs(10);
/// How often a member is asked whether it told everything that happened before it was asked at all.
const CATCH_UP_INTERVAL: Duration = Duration::from_millis(300);
/// Changes are not read while the store is written to. After so long, the time at which they are read is not theirs any more.
const LATE: Duration = Duration::from_secs(2);
/// How many bytes wait at the most, but for a single revision.
const SIZE: usize = 4 * 1024 * 1024;
/// What a change takes in memory beside its key and value.
const OVERHEAD: usize = 128;
/// How many leases are asked for at once.
const READS: usize = 16;

/// Why nothing more is recorded.
#[derive(Debug, thiserror::Error)]
pub enum RecordError {
    /// The member does not answer.
    #[error(transparent)]
    Etcd(#[from] Failure),
    /// It does not tell the changes any more.
    #[error(transparent)]
    History(#[from] HistoryError),
    /// The caller has to make a backup first.
    #[error("there is no backup for the log to begin with")]
    NoBackup,
    /// The store does not take it.
    #[error(transparent)]
    Store(#[from] StoreError),
    /// What came is not all.
    #[error("after revision {0} came revision {1}; the changes are read again")]
    LeftOut(i64, i64),
}

/// How the recording goes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Told {
    /// Changes are missing after a revision: the cluster compacted them before they were recorded. It goes on from a new backup.
    Missing(i64),
    /// Everything up to this revision is in the store.
    Recorded(i64),
}

/// Records a cluster, through one member after the other.
pub struct Recorder<'r> {
    store: &'r Store,
    owner: Owner,
    /// Which life of the cluster is recorded, and up to which revision it is in the store.
    done: Option<(ClusterId, i64)>,
}

impl<'r> Recorder<'r> {
    /// One that goes on with what the store has.
    pub fn new(store: &'r Store, owner: Owner) -> Self {
        Self { store, owner, done: None }
    }

    /// Records through a member, as long as that and the store work. Nothing is lost when this is given up.
    ///
    /// # Errors
    /// When one of them fails.
    pub async fn record(
        &mut self,
        member: &MemberClient,
        tell: &(dyn Fn(Told) + Sync),
    ) -> Result<Infallible, RecordError> {
        let cluster_id = member.report().await?.cluster_id;
        loop {
            let known = self.done.filter(|(of, _)| *of == cluster_id).map(|(_, done)| done);
            let stored = match known {
                Some(done) => Some(done),
                // The log may end before the newest backup, and the cluster may still know what came between.
                None => self.stored(cluster_id, 1).await?,
            };
            let done = stored.ok_or(RecordError::NoBackup)?;
            self.done = Some((cluster_id, done));
            match self.follow(member, (cluster_id, done), tell).await {
                Err(RecordError::History(HistoryError::Compacted(_))) => {
                    let done = self.done.map_or(done, |(_, done)| done);
                    let newer = self.stored(cluster_id, 0).await?.filter(|newer| *newer > done);
                    self.done = Some((cluster_id, newer.ok_or(RecordError::NoBackup)?));
                    tell(Told::Missing(done));
                }
                ended => return ended,
            }
        }
    }

    /// The revision up to which a backup and the log behind it lead: the newest one, or that many before it.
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
        tell: &(dyn Fn(Told) + Sync),
    ) -> Result<Infallible, RecordError> {
        let life = life(self.store.prefix(), &self.owner, cluster_id);
        // From what is known already: of a watch that begins in the future etcd does not say whether it is up to date.
        let mut history = member.history(done.max(1)).await?;
        let mut waiting = Waiting::after(done);
        let mut moments = interval(CATCH_UP_INTERVAL);
        let mut late = true;
        loop {
            let whole = tokio::select! {
                _ = moments.tick() => {
                    history.ask().await?;
                    continue;
                }
                news = history.next() => match news? {
                    News::Changes(changes) => {
                        for (revision, change) in changes {
                            waiting.add(revision, change, Timestamp::now(), late)?;
                        }
                        if waiting.bytes < SIZE {
                            continue;
                        }
                        waiting.take_whole()
                    }
                    News::UpToDate => {
                        if std::mem::take(&mut late) {
                            moments = interval_at(Instant::now() + INTERVAL, INTERVAL);
                        }
                        waiting.take_all()
                    }
                },
            };
            let read = Instant::now();
            if let (Some(first), Some(last)) = (whole.first(), whole.last()) {
                let time = Timestamp::from_millisecond(last.time).unwrap_or_default();
                let name =
                    SegmentName { life: life.clone(), first: first.revision, last: last.revision, time };
                let leases = leases(member, &whole).await?;
                self.store.keep(&name, &Segment { revisions: whole, leases }).await?;
                self.done = Some((cluster_id, name.last));
            }
            tell(Told::Recorded(waiting.done));
            late |= read.elapsed() > LATE;
        }
    }
}

/// The time of each lease that is named.
async fn leases(member: &MemberClient, revisions: &[Revision]) -> Result<Vec<Lease>, Failure> {
    let all = revisions.iter().flat_map(|one| &one.changes).map(|change| change.lease);
    let ids: BTreeSet<_> = all.filter(|id| *id != 0).collect();
    let mut times = stream::iter(ids)
        .map(|id| async move { Ok::<_, Failure>((id, member.lease_time(id).await?)) })
        .buffered(READS);
    let mut leases = Vec::new();
    while let Some(read) = times.next().await {
        let (id, time) = read?;
        // One that has run out took its keys along, which is a change as well.
        leases.extend(time.map(|time| Lease { id, time }));
    }
    Ok(leases)
}

/// What came and is not in the store yet.
struct Waiting {
    /// What is in the store.
    done: i64,
    revisions: Vec<Revision>,
    bytes: usize,
}

impl Waiting {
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
                // A clock that is set back must not make changes unreachable.
                let time = now.as_millisecond().max(time);
                self.revisions.push(Revision { revision, time, changes: vec![change], late });
            }
            _ => return Err(RecordError::LeftOut(last, revision)),
        }
        Ok(())
    }

    /// All but the last revision, of which more may come.
    fn take_whole(&mut self) -> Vec<Revision> {
        let open = self.revisions.pop();
        let whole = self.take_all();
        self.revisions.extend(open);
        whole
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
    fn revisions_are_whole_and_none_is_left_out() {
        let mut waiting = Waiting::after(4);
        let at = |second| Timestamp::from_second(second).unwrap();
        let change = || Change { key: "key".into(), value: Some("value".into()), lease: 0 };
        for (revision, second) in [(5, 10), (5, 10), (6, 8), (7, 12)] {
            waiting.add(revision, change(), at(second), false).unwrap();
        }
        assert!(matches!(waiting.add(9, change(), at(12), false), Err(RecordError::LeftOut(7, 9))));
        let numbers = |all: &[Revision]| {
            all.iter().map(|one| (one.revision, one.changes.len(), one.time / 1000)).collect::<Vec<_>>()
        };
        assert_eq!(numbers(&waiting.take_whole()), [(5, 2, 10), (6, 1, 10)]);
        waiting.add(7, change(), at(13), false).unwrap();
        assert_eq!((waiting.done, waiting.bytes), (6, OVERHEAD + 8));
        assert_eq!(numbers(&waiting.take_all()), [(7, 2, 12)]);
        waiting.add(7, change(), at(13), false).unwrap();
        assert!(waiting.take_all().is_empty() && waiting.done == 7);
        assert!(waiting.take_whole().is_empty() && waiting.done == 7);
    }
}
