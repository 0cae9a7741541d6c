//! Replays the change log onto a backup, using a temporary etcd.
//!
//! No lease can expire in that etcd, so a replay may take any time. The replay runs in rounds, each with a new
//! etcd on the compacted result of the previous one. The database, the WAL and etcd's memory therefore do not
//! grow with the length of the log.

mod leases;

use std::{collections::VecDeque, fmt, fs, path::Path};

use futures::{
    StreamExt, TryStreamExt,
    future::{BoxFuture, join_all},
    stream,
};
use jiff::Timestamp;
use quorate_etcd::{
    Failure, MemberClient, Pipeline, PipelineError,
    snapshot::{SnapshotError, check_free_space},
};
use quorate_util::files::{self, FileError};

use self::leases::Leases;
use super::{
    EtcdBinaries, OnProgress, TemporaryEtcd, ToolError,
    backlog::size,
    log::{Digests, Segment, SegmentName},
    restore::{
        DATABASE,
        database::{self, SUSPENDED_TTL},
        unpack_copy,
    },
    retry::retry_on_timeout,
    store::{Store, StoreError},
};

/// The flags of the temporary etcd. A revision can exceed the default request limits, because an expiring
/// lease deletes all its keys at once. `fsync` is unnecessary, because the replay starts over after a crash.
/// The short election timeout saves up to a second in each round.
const FLAGS: [&str; 5] = [
    "--max-txn-ops=1000000000",
    "--max-request-bytes=1000000000",
    "--unsafe-no-fsync",
    "--heartbeat-interval=20",
    "--election-timeout=100",
];
/// With one thread, etcd rarely reorders the requests of a [`Pipeline`]. A compaction pauses after each batch, for
/// clients that do not exist here. etcd 3.5 has another name for that option, and ignores the variable.
const ENVIRONMENT: [(&str, &str); 2] = [("GOMAXPROCS", "1"), ("ETCD_COMPACTION_BATCH_LIMIT", "10000")];
/// The maximum number of segments that are downloaded together, and their expected total size. A day has 8,640
/// segments, so the latency of an object store would otherwise add minutes.
const MAX_DOWNLOADS: u64 = 8;
const DOWNLOAD_BYTES: u64 = 4 * 1024 * 1024;
/// The minimum number of bytes to write in a round. Each round copies the database, so the rounds of a large
/// database write a quarter of its size instead.
const MIN_ROUND: u64 = 64 * 1024 * 1024;
/// The maximum number of concurrent lease requests.
const LEASE_REQUESTS: usize = 32;

/// An error replaying the change log.
#[derive(Debug, thiserror::Error)]
pub enum ReplayError {
    /// A segment cannot be read.
    #[error(transparent)]
    Store(#[from] StoreError),
    /// The temporary etcd failed.
    #[error(transparent)]
    Tool(#[from] ToolError),
    /// There is not enough disk space.
    #[error(transparent)]
    Snapshot(#[from] SnapshotError),
    /// A file operation failed.
    #[error(transparent)]
    File(#[from] FileError),
    /// The changes of a revision did not produce that revision.
    #[error("recorded revision {0} was applied as revision {1}; retry the restore")]
    Shifted(i64, i64),
}

impl From<Failure> for ReplayError {
    fn from(failure: Failure) -> Self {
        Self::Tool(failure.into())
    }
}

impl From<PipelineError> for ReplayError {
    fn from(error: PipelineError) -> Self {
        match error {
            PipelineError::Etcd(failure) => failure.into(),
            PipelineError::Shifted(recorded, applied) => Self::Shifted(recorded, applied),
        }
    }
}

/// The point that a replay reached.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Replayed {
    /// The last restored revision.
    pub revision: i64,
    /// The time at which that revision was recorded, or `None` if it came from the backup.
    pub time: Option<Timestamp>,
}

impl fmt::Display for Replayed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "up to revision {}", self.revision)?;
        if let Some(time) = self.time {
            write!(f, ", recorded at {time}")?;
        }
        Ok(())
    }
}

/// Applies the change log up to the revision `until` to the snapshot in `file`, and replaces that file. `known`
/// holds the digests of the snapshot's last revisions. Creates the directory `work`, and deletes it on success.
///
/// # Errors
/// Returns an error if the change log cannot be read, or etcd does not reproduce the recorded revisions.
pub(crate) fn replay<'a>(
    log: (&'a Store, &'a [SegmentName], Digests),
    until: i64,
    binaries: &'a EtcdBinaries,
    paths: (&'a Path, &'a Path),
    on_progress: OnProgress<'a>,
) -> BoxFuture<'a, Result<Replayed, ReplayError>> {
    // The type is erased, because the futures of the callers would exceed the compiler's depth limit.
    Box::pin(replay_in_rounds(log, until, binaries, paths, on_progress))
}

async fn replay_in_rounds(
    (store, names, known): (&Store, &[SegmentName], Digests),
    until: i64,
    binaries: &EtcdBinaries,
    (file, work): (&Path, &Path),
    on_progress: OnProgress<'_>,
) -> Result<Replayed, ReplayError> {
    let mut segments = Segments { store, names: names.iter(), known, ready: VecDeque::new(), batch_size: 1 };
    let mut leases = read_leases(file).await?;

    let (mut etcd, mut budget) = begin_round(binaries, file, work).await?;
    let begin = etcd.report().await?.revision;
    let mut reached = Replayed { revision: begin, time: None };
    let total = u64::try_from(until - begin).unwrap_or_default();

    let mut pipeline = Pipeline::connect(etcd.client()).await?;
    while let Some(segment) = segments.next().await? {
        if budget == 0 {
            drop(pipeline);
            finish_round(etcd, reached.revision, file, work).await?;
            (etcd, budget) = begin_round(binaries, file, work).await?;
            pipeline = Pipeline::connect(etcd.client()).await?;
        }

        on_progress("replaying", u64::try_from(reached.revision - begin).unwrap_or_default(), total);
        budget = budget.saturating_sub(size(&segment));
        replay_segment(etcd.client(), &mut pipeline, segment, until, &mut leases, &mut reached).await?;
    }

    drop(pipeline);
    finish_round(etcd, reached.revision, file, work).await?;
    database::set_leases(file, leases.all()).await?;
    database::seal(file).await?;
    Ok(reached)
}

async fn read_leases(file: &Path) -> Result<Leases, FileError> {
    let leases = database::leases(file).await?;
    let keys = if leases.is_empty() {
        Default::default()
    } else {
        database::leased_keys(file).await?
    };
    Ok(Leases::new(leases, keys))
}

/// The segments that are still to be replayed.
struct Segments<'a> {
    store: &'a Store,
    names: std::slice::Iter<'a, SegmentName>,
    known: Digests,
    ready: VecDeque<Segment>,
    /// How many segments to download next, judging by the size of the last ones.
    batch_size: usize,
}

impl Segments<'_> {
    async fn next(&mut self) -> Result<Option<Segment>, StoreError> {
        if self.ready.is_empty() {
            let names: Vec<_> = self.names.by_ref().take(self.batch_size).collect();
            let downloads: Vec<_> = names.iter().map(|name| self.store.decoded_segment(name)).collect();
            for (stored, name) in join_all(downloads).await.into_iter().zip(names) {
                self.ready.push_back(self.store.continuing(name, stored?, &mut self.known)?);
            }

            let largest = self.ready.iter().map(size).fold(1, u64::max);
            self.batch_size = (DOWNLOAD_BYTES / largest).clamp(1, MAX_DOWNLOADS) as usize;
        }

        Ok(self.ready.pop_front())
    }
}

/// Moves the data in `file` into a temporary etcd. Also returns the number of bytes to write in this round.
async fn begin_round(
    binaries: &EtcdBinaries,
    file: &Path,
    work: &Path,
) -> Result<(TemporaryEtcd, u64), ReplayError> {
    let size = fs::metadata(file).map_err(|error| FileError::io("reading", file, error))?.len();
    let budget = MIN_ROUND.max(size / 4);
    files::create_empty_dir(work)?;
    // Twice this amount covers the grown database, the WAL, and the copy that defragmentation makes.
    check_free_space(work, size + budget * 3 / 2)?;

    let name = unpack_copy(binaries, file, work).await?;
    let etcd = TemporaryEtcd::start_with(binaries, &name, work, &FLAGS, Some(&ENVIRONMENT)).await?;
    files::remove(file)?;
    etcd.disarm().await?;
    Ok((etcd, budget))
}

/// Drops the history from the database of a temporary etcd, stops it, and moves the database to `file`.
async fn finish_round(
    etcd: TemporaryEtcd,
    revision: i64,
    file: &Path,
    work: &Path,
) -> Result<(), ReplayError> {
    let actual = etcd.report().await?.revision;
    if actual != revision {
        return Err(ReplayError::Shifted(revision, actual));
    }

    // Keep the last revision even if it only deletes keys, because `etcdutl` derives the revision from it.
    etcd.client().drop_history(revision - 1).await?;
    // Defragmentation also commits all changes to the database, so the WAL is no longer needed.
    etcd.client().defragment().await?;
    etcd.stop().await?;

    files::rename(&work.join(DATABASE), file)?;
    Ok(files::remove_dir(work)?)
}

/// Replays the revisions of one segment, up to the revision `until`.
async fn replay_segment(
    etcd: &MemberClient,
    pipeline: &mut Pipeline,
    segment: Segment,
    until: i64,
    leases: &mut Leases,
    reached: &mut Replayed,
) -> Result<(), ReplayError> {
    let mut revisions = segment.revisions;
    revisions.retain(|recorded| (reached.revision + 1..=until).contains(&recorded.revision));

    let calls = leases.advance(&mut revisions, &segment.leases);
    for_each_lease(calls.grant, |id| etcd.ensure_lease(id, SUSPENDED_TTL)).await?;

    let first = reached.revision + 1;
    let mut changes = Vec::with_capacity(revisions.len());
    for (revision, recorded) in (first..).zip(revisions) {
        if revision != recorded.revision {
            return Err(ReplayError::Shifted(recorded.revision, revision));
        }

        let time = Timestamp::from_millisecond(recorded.time).unwrap_or_default();
        *reached = Replayed { revision, time: Some(time) };
        changes.push(recorded.changes);
    }

    pipeline.apply(first, changes).await?;
    Ok(for_each_lease(calls.revoke, |id| etcd.forget_lease(id)).await?)
}

async fn for_each_lease<F>(ids: Vec<i64>, call: impl Fn(i64) -> F) -> Result<(), Failure>
where
    F: Future<Output = Result<(), Failure>>,
{
    let call = &call;
    let calls = stream::iter(ids).map(|id| retry_on_timeout(move || call(id)));
    calls.buffer_unordered(LEASE_REQUESTS).try_collect().await
}
