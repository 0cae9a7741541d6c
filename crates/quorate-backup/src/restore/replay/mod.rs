//! Replays the change log onto a backup, using a temporary etcd.
//!
//! No lease can expire in that etcd, so a replay may take any time. The replay runs in rounds, each with a new
//! etcd on the compacted result of the previous one. The database, the WAL and etcd's memory therefore do not
//! grow with the length of the log. The last round may keep its history, which the restore marks as compacted.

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
use super::unpack_copy;
use crate::{
    EtcdBinaries, OnProgress, TemporaryEtcd, ToolError,
    backlog::size,
    etcd::{
        database::{self, SUSPENDED_TTL},
        retry::retry_on_timeout,
    },
    log::{Digests, Segment, SegmentName},
    store::{Store, StoreError},
};

/// The flags of the temporary etcd. A revision can exceed the default request limits, because an expiring
/// lease deletes all its keys at once. `fsync` is unnecessary, because the replay starts over after a crash.
const FLAGS: [&str; 3] = ["--max-txn-ops=1000000000", "--max-request-bytes=1000000000", "--unsafe-no-fsync"];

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

    let mut round = Round::begin(binaries, file, work).await?;
    let begin = round.etcd.report().await?.revision;
    let mut reached = Replayed { revision: begin, time: None };
    let total = u64::try_from(until - begin).unwrap_or_default();

    let mut pipeline = Pipeline::connect(round.etcd.client()).await?;
    while let Some(segment) = segments.next().await? {
        if round.written >= budget(round.initial_size) {
            drop(pipeline);
            round.drop_history(reached.revision).await?;
            round.finish(reached.revision, file, work).await?;
            round = Round::begin(binaries, file, work).await?;
            pipeline = Pipeline::connect(round.etcd.client()).await?;
        }

        on_progress("replaying", u64::try_from(reached.revision - begin).unwrap_or_default(), total);
        round.written += size(&segment);
        replay_segment(round.etcd.client(), &mut pipeline, segment, until, &mut leases, &mut reached).await?;
    }

    drop(pipeline);
    // A compaction reads the whole database, and the restored cluster repeats it while it serves. It pays here only if the
    // members would otherwise copy mostly history.
    if round.written > round.initial_size {
        round.drop_history(reached.revision).await?;
    }
    round.finish(reached.revision, file, work).await?;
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

/// Returns the number of bytes to write in a round that begins with a database of this size.
fn budget(size: u64) -> u64 {
    MIN_ROUND.max(size / 4)
}

struct Round {
    etcd: TemporaryEtcd,
    /// The size of the database before the round, in bytes.
    initial_size: u64,
    /// The size of the changes in the round, in bytes.
    written: u64,
}

impl Round {
    /// Moves the data in `file` into a temporary etcd.
    async fn begin(binaries: &EtcdBinaries, file: &Path, work: &Path) -> Result<Self, ReplayError> {
        let initial_size = fs::metadata(file).map_err(|error| FileError::io("reading", file, error))?.len();
        files::create_empty_dir(work)?;
        // Twice this amount covers the grown database, the WAL, and the copy that defragmentation makes.
        check_free_space(work, initial_size + budget(initial_size) * 3 / 2)?;

        let name = unpack_copy(binaries, file, work).await?;
        let etcd = TemporaryEtcd::start_with(binaries, &name, work, &FLAGS, Some(&ENVIRONMENT)).await?;
        files::remove(file)?;
        etcd.disarm().await?;
        Ok(Self { etcd, initial_size, written: 0 })
    }

    /// Compacts and defragments the database, whose last revision is `revision`.
    async fn drop_history(&self, revision: i64) -> Result<(), Failure> {
        // Keep the last revision even if it only deletes keys, because `etcdutl` derives the revision from it.
        self.etcd.client().drop_history(revision - 1).await?;
        self.etcd.client().defragment().await
    }

    /// Stops etcd, and moves its database to `file`.
    async fn finish(self, revision: i64, file: &Path, work: &Path) -> Result<(), ReplayError> {
        let actual = self.etcd.report().await?.revision;
        if actual != revision {
            return Err(ReplayError::Shifted(revision, actual));
        }

        self.etcd.into_database(file).await?;
        Ok(files::remove_dir(work)?)
    }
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
