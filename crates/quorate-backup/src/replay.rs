//! Replaying: an etcd of one's own does again what was recorded after a backup.

use std::{collections::BTreeMap, convert::Infallible, fmt, path::Path, time::Duration};

use futures::{StreamExt, TryStreamExt, stream};
use jiff::Timestamp;
use parking_lot::Mutex;
use quorate_etcd::{Failure, MemberClient, snapshot::SnapshotError};
use quorate_util::files::{self, FileError};
use tokio::time::Instant;

use super::{
    OnProgress, Programs, ToolError,
    layout::Until,
    log::{Segment, SegmentName},
    restore::start_copy,
    store::{Store, StoreError},
};

/// A revision may be larger than etcd takes from its clients: a lease that runs out deletes all its keys in one. What is written
/// need not survive a crash, since it is begun anew then.
const FLAGS: [&str; 3] = ["--max-txn-ops=1000000000", "--max-request-bytes=1000000000", "--unsafe-no-fsync"];
/// The time of a lease that had run out when its log was written.
const EXPIRED: i64 = 60;
/// How often it is looked which leases have to be renewed.
const RENEW_INTERVAL: Duration = Duration::from_millis(300);
/// How many are renewed at once.
const RENEWALS: usize = 16;

/// Why it does not come to the end.
#[derive(Debug, thiserror::Error)]
pub enum ReplayError {
    /// A segment can't be read.
    #[error(transparent)]
    Store(#[from] StoreError),
    /// etcd does not run with the data.
    #[error(transparent)]
    Tool(#[from] ToolError),
    /// It does not give the data back.
    #[error(transparent)]
    Snapshot(#[from] SnapshotError),
    /// A file can't be deleted.
    #[error(transparent)]
    File(#[from] FileError),
    /// Something else wrote, too.
    #[error("what was recorded as revision {0} became revision {1}; try it again")]
    Shifted(i64, i64),
}

impl From<Failure> for ReplayError {
    fn from(failure: Failure) -> Self {
        Self::Tool(failure.into())
    }
}

/// How far it came.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Replayed {
    /// The last revision.
    pub revision: i64,
    /// When it was recorded; nothing when the backup itself has it.
    pub time: Option<Timestamp>,
    /// When the next one was read, if that was so late that it may have happened before the moment that was asked for.
    pub unsure: Option<Timestamp>,
}

impl fmt::Display for Replayed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "as of revision {}", self.revision)?;
        if let Some(time) = self.time {
            write!(f, ", which was recorded at {time}")?;
        }
        if let Some(unsure) = self.unsure {
            write!(
                f,
                ". The next one was read at {unsure} only, since the recorder was away or held up, and may have been there: name it \
                 (--at {}) if it should be",
                self.revision + 1
            )?;
        }
        Ok(())
    }
}

/// Adds what was recorded, up to a moment, to the snapshot in `file`, which is replaced. The folder `work` is made and deleted.
///
/// # Errors
/// When the log can't be read, or etcd does not do what was recorded.
pub async fn replay(
    (store, segments): (&Store, &[SegmentName]),
    until: Option<Until>,
    programs: &Programs,
    (file, work): (&Path, &Path),
    on_progress: OnProgress<'_>,
) -> Result<Replayed, ReplayError> {
    let alone = start_copy(programs, file, work, &FLAGS).await?;
    let begin = alone.report().await?.revision;
    let mut reached = Replayed { revision: begin, time: None, unsure: None };
    alone.disarm().await?;
    let leases = Leases::of(alone.client()).await?;
    let last = segments.last().map_or(begin, |last| last.last);
    let total = u64::try_from(last - begin).unwrap_or_default();
    let replayed = async {
        for name in segments {
            let segment = store.segment(name).await?;
            on_progress("replaying", u64::try_from(reached.revision - begin).unwrap_or_default(), total);
            if !add(segment, until, &leases, &mut reached).await? {
                break;
            }
        }
        // The leases are still held.
        files::remove(file)?;
        alone.client().save_snapshot(file).await?;
        Ok::<_, ReplayError>(())
    };
    tokio::select! {
        replayed = replayed => replayed?,
        failed = leases.renew() => match failed? {},
    }
    alone.end().await?;
    files::remove_folder(work)?;
    Ok(reached)
}

/// Does a segment again. Whether more may follow.
async fn add(
    segment: Segment,
    until: Option<Until>,
    leases: &Leases<'_>,
    reached: &mut Replayed,
) -> Result<bool, ReplayError> {
    let times: BTreeMap<_, _> = segment.leases.iter().map(|lease| (lease.id, lease.time)).collect();
    let done = reached.revision;
    for one in segment.revisions.into_iter().filter(|one| one.revision > done) {
        let time = Timestamp::from_millisecond(one.time).unwrap_or_default();
        if until.is_some_and(|until| until.is_before(one.revision, time)) {
            reached.unsure = Some(time).filter(|_| one.late && matches!(until, Some(Until::Time(_))));
            return Ok(false);
        }
        for id in one.changes.iter().map(|change| change.lease).filter(|id| *id != 0) {
            leases.ensure(id, times.get(&id).copied().unwrap_or(EXPIRED)).await?;
        }
        let revision = leases.etcd.replay(one.revision, one.changes).await?;
        if revision != one.revision {
            return Err(ReplayError::Shifted(one.revision, revision));
        }
        *reached = Replayed { revision, time: Some(time), unsure: None };
    }
    Ok(true)
}

/// Leases that must not run out: etcd would delete their keys, which makes a revision of its own.
struct Leases<'e> {
    etcd: &'e MemberClient,
    /// How long each lives, and when it was renewed.
    known: Mutex<BTreeMap<i64, (Duration, Instant)>>,
}

impl<'e> Leases<'e> {
    /// All that came with the backup.
    async fn of(etcd: &'e MemberClient) -> Result<Self, Failure> {
        let ids = etcd.lease_ids().await?;
        let times =
            stream::iter(ids).map(|id| async move { Ok::<_, Failure>((id, etcd.lease_time(id).await?)) });
        let times: Vec<_> = times.buffered(RENEWALS).try_collect().await?;
        let now = Instant::now();
        let known = times.into_iter().filter_map(|(id, time)| Some((id, (lifetime(time?), now))));
        Ok(Self { etcd, known: Mutex::new(known.collect()) })
    }

    async fn ensure(&self, id: i64, time: i64) -> Result<(), Failure> {
        if self.known.lock().contains_key(&id) {
            return Ok(());
        }
        self.etcd.grant(id, time).await?;
        self.known.lock().insert(id, (lifetime(time), Instant::now()));
        Ok(())
    }

    /// Renews them as long as it is awaited.
    async fn renew(&self) -> Result<Infallible, Failure> {
        loop {
            let due = |(id, (lifetime, renewed)): (&i64, &(Duration, Instant))| {
                (renewed.elapsed() >= *lifetime / 3).then_some(*id)
            };
            let due: Vec<_> = self.known.lock().iter().filter_map(due).collect();
            let renewals = stream::iter(due).map(|id| async move {
                self.etcd.renew(id).await?;
                if let Some((_, renewed)) = self.known.lock().get_mut(&id) {
                    *renewed = Instant::now();
                }
                Ok::<_, Failure>(())
            });
            renewals.buffer_unordered(RENEWALS).try_collect::<()>().await?;
            tokio::time::sleep(RENEW_INTERVAL).await;
        }
    }
}

fn lifetime(seconds: i64) -> Duration {
    Duration::from_secs(u64::try_from(seconds).unwrap_or_default())
}
