//! Replays the change log onto a backup, using a temporary etcd.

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

/// The flags of the temporary etcd. A revision can exceed the default request limits, because an expiring
/// lease deletes all its keys at once. `fsync` is unnecessary, because the replay starts over after a crash.
const FLAGS: [&str; 3] = ["--max-txn-ops=1000000000", "--max-request-bytes=1000000000", "--unsafe-no-fsync"];
/// The TTL in seconds for a lease that had already expired when its segment was written.
const EXPIRED_LEASE_TTL: i64 = 60;
/// The interval between checks for leases that need renewal.
const RENEW_INTERVAL: Duration = Duration::from_millis(300);
/// The maximum number of concurrent lease requests.
const RENEWALS: usize = 16;

/// An error replaying the change log.
#[derive(Debug, thiserror::Error)]
pub enum ReplayError {
    /// A segment cannot be read.
    #[error(transparent)]
    Store(#[from] StoreError),
    /// The temporary etcd failed.
    #[error(transparent)]
    Tool(#[from] ToolError),
    /// The resulting snapshot cannot be saved.
    #[error(transparent)]
    Snapshot(#[from] SnapshotError),
    /// A file cannot be deleted.
    #[error(transparent)]
    File(#[from] FileError),
    /// Another write, such as a lease expiry, shifted the revisions.
    #[error("recorded revision {0} was applied as revision {1}; retry the restore")]
    Shifted(i64, i64),
}

impl From<Failure> for ReplayError {
    fn from(failure: Failure) -> Self {
        Self::Tool(failure.into())
    }
}

/// The point that a replay reached.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Replayed {
    /// The last restored revision.
    pub revision: i64,
    /// The time at which that revision was recorded, or `None` if it came from the backup.
    pub time: Option<Timestamp>,
    /// The time at which the next revision was recorded, if it was read late and may therefore have been
    /// committed before the target time.
    pub unsure: Option<Timestamp>,
}

impl fmt::Display for Replayed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "up to revision {}", self.revision)?;
        if let Some(time) = self.time {
            write!(f, ", recorded at {time}")?;
        }
        if let Some(unsure) = self.unsure {
            write!(
                f,
                ". The next revision may also predate the target: the recorder was down or delayed, and read \
                 it only at {unsure}. To include it, restore with --at {}",
                self.revision + 1
            )?;
        }
        Ok(())
    }
}

/// Applies the change log up to `until` to the snapshot in `file`, and replaces that file. Creates the
/// directory `work`, and deletes it on success.
///
/// # Errors
/// Returns an error if the change log cannot be read, or etcd does not reproduce the recorded revisions.
pub async fn replay(
    (store, segments, mut known): (&Store, &[SegmentName], crate::log::Digests),
    until: i64,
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
            let segment = store.next_segment(name, &mut known).await?;
            on_progress("replaying", u64::try_from(reached.revision - begin).unwrap_or_default(), total);
            if !replay_segment(segment, Some(Until::Revision(until)), &leases, &mut reached).await? {
                break;
            }
        }
        // Save the snapshot while the leases are still being renewed.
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

/// Replays one segment. Returns `false` once a revision is past the recovery target.
async fn replay_segment(
    segment: Segment,
    until: Option<Until>,
    leases: &Leases<'_>,
    reached: &mut Replayed,
) -> Result<bool, ReplayError> {
    let times: BTreeMap<_, _> = segment.leases.iter().map(|lease| (lease.id, lease.time)).collect();
    let done = reached.revision;
    for recorded in segment.revisions.into_iter().filter(|recorded| recorded.revision > done) {
        let time = Timestamp::from_millisecond(recorded.time).unwrap_or_default();
        if until.is_some_and(|until| until.is_before(recorded.revision, time)) {
            reached.unsure = Some(time).filter(|_| recorded.late && matches!(until, Some(Until::Time(_))));
            return Ok(false);
        }
        for id in recorded.changes.iter().map(|change| change.lease).filter(|id| *id != 0) {
            leases.ensure(id, times.get(&id).copied().unwrap_or(EXPIRED_LEASE_TTL)).await?;
        }
        let revision = leases.etcd.replay(recorded.revision, recorded.changes).await?;
        if revision != recorded.revision {
            return Err(ReplayError::Shifted(recorded.revision, revision));
        }
        *reached = Replayed { revision, time: Some(time), unsure: None };
    }
    Ok(true)
}

/// Keeps leases alive during a replay. An expiring lease would delete its keys and so add a revision.
struct Leases<'e> {
    etcd: &'e MemberClient,
    /// The TTL and the last renewal time, by lease ID.
    known: Mutex<BTreeMap<i64, (Duration, Instant)>>,
}

impl<'e> Leases<'e> {
    /// Loads the leases that the backup contains.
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

    /// Renews the leases until the future is dropped.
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
