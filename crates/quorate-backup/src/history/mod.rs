//! Reads past revisions of a member without exhausting the memory of that member.
//!
//! For a watch that starts in the past, etcd loads all later revisions into memory, and applies no writes meanwhile. It
//! repeats that for each 1,000 revisions that it sends (`syncWatchers` in `mvcc/watchable_store.go`, 3.5 to 3.7). A
//! snapshot has the same revisions, and etcd streams it from the disk. So a long history is read from a snapshot.
//!
//! A backup reads the history to compare it with the end of its timeline, and a recorder to catch up. Neither does so
//! after etcd has compacted the end of the timeline. Quorate's own memory does not grow with the length of the history.
//!
//! The snapshot costs one more transfer of the database for a backup, and up to three for a recorder. It is an unnamed
//! file on the volume that verifies backups, which needs twice the size of the database free. On Kubernetes, it counts
//! toward the ephemeral storage that the Pod requests for verification, so a backup that skips verification has no room
//! for it. While the store refuses writes, the recorder keeps its snapshot and repeats only the write.
//!
//! A history also counts as long if the database has grown by 64 MiB since the newest backup, and the store lacks more
//! than 32 revisions. The estimate misses large values that are only in the older three quarters of the revisions, and
//! that have filled free space in the database instead of enlarging it.

mod copy;

use std::{path::Path, time::Duration};

use quorate_etcd::{
    Change, Failure, HistoryError, KeyRange, MemberClient, WatchEvent, snapshot::SnapshotError,
};
use tokio::time::interval;
use tracing::{info, warn};

pub(crate) use self::copy::DatabaseCopy;
use crate::{
    backlog::change_size,
    etcd::retry::retry_on_timeout,
    log::{Digests, digests},
};

/// The interval between watch progress requests.
pub(crate) const PROGRESS_INTERVAL: Duration = Duration::from_millis(50);
/// A history with more bytes or more revisions than this is long.
const MAX_WATCHED_BYTES: i64 = 64 << 20;
const MAX_WATCHED_REVISIONS: i64 = 50_000;
/// The number of revisions in the first sample of a history's size, and the factor by which the samples grow.
const FIRST_SAMPLE: i64 = 32;
const SAMPLE_GROWTH: i64 = 4;

/// Reads the past revisions of one member.
pub(crate) struct HistoryReader<'r> {
    pub member: &'r MemberClient,
    /// The directory for a copy of the database. Without one, any history is read through a watch.
    scratch: Option<&'r Path>,
    copy: Option<DatabaseCopy>,
    baseline: Option<Baseline>,
}

/// What is known of the database before the part of its history that has not been read.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Baseline {
    /// The last revision that has been read.
    pub revision: i64,
    /// The size of the database in its last snapshot.
    pub bytes: u64,
}

impl Baseline {
    /// Returns whether the database has grown by a long history, and the unread revisions are enough to hold one.
    fn suggests_long_history(self, revision: i64, bytes_in_use: i64) -> bool {
        let growth = bytes_in_use.saturating_sub_unsigned(self.bytes);
        growth > MAX_WATCHED_BYTES && revision - self.revision > FIRST_SAMPLE
    }
}

impl<'r> HistoryReader<'r> {
    /// `scratch` is empty if there is no scratch directory.
    pub(crate) fn new(member: &'r MemberClient, scratch: &'r Path) -> Self {
        let scratch = (!scratch.as_os_str().is_empty()).then_some(scratch);
        Self { member, scratch, copy: None, baseline: None }
    }

    /// Sets the baseline, unless there is a later one.
    pub(crate) fn advance_baseline(&mut self, baseline: Baseline) {
        if self.baseline.is_none_or(|known| known.revision <= baseline.revision) {
            let bytes = self.baseline.map_or(0, |known| known.bytes).max(baseline.bytes);
            self.baseline = Some(Baseline { bytes, ..baseline });
        }
    }

    /// Returns the digests of the revisions from `first` to `last`, except those that have been compacted.
    pub(crate) async fn digests(&mut self, mut first: i64, last: i64) -> Result<Digests, Failure> {
        loop {
            match self.all_digests(first.max(1), last).await {
                Ok(digests) => return Ok(digests),
                Err(HistoryError::Compacted(revision)) if revision > last || revision <= first => {
                    return Ok(Digests::new());
                }
                Err(HistoryError::Compacted(revision)) => first = revision,
                Err(HistoryError::Etcd(failure)) => return Err(failure),
            }
        }
    }

    async fn all_digests(&mut self, first: i64, last: i64) -> Result<Digests, HistoryError> {
        let mut found = Digests::from([(first, 0)]);
        let mut add = |revision: i64, change: Change| {
            let digest = found.entry(revision).or_default();
            *digest = digests::add(*digest, &change);
        };

        if let Some(copy) = self.copy_with(first, last).await? {
            let mut cursor = copy.changes(first, last)?;
            while let Some(changes) = cursor.next().await? {
                for (revision, change) in changes {
                    add(revision, change);
                }
            }
        } else {
            watch(self.member, first, last, add).await?;
        }

        Ok(found)
    }

    /// Returns a copy of the database that reaches the revision `last`, or `None` if the caller is to watch from `first`.
    pub(crate) async fn copy_with(
        &mut self,
        first: i64,
        last: i64,
    ) -> Result<Option<&DatabaseCopy>, Failure> {
        let is_sufficient = |copy: &DatabaseCopy| copy.revision >= last;
        if !self.copy.as_ref().is_some_and(is_sufficient) && self.needs_copy(first).await? {
            self.release().await;
            Box::pin(self.download(first)).await?;
        }

        // Behind a Service, the snapshot may have come from a member that lags.
        Ok(self.copy.as_ref().filter(|copy| is_sufficient(copy)))
    }

    async fn download(&mut self, first: i64) -> Result<(), Failure> {
        let Some(scratch) = self.scratch else {
            return Ok(());
        };
        info!(from_revision = first, "reading a long history from a snapshot");

        match DatabaseCopy::download(self.member, scratch).await {
            Ok(copy) => {
                self.advance_baseline(Baseline { revision: copy.revision, bytes: copy.bytes });
                self.copy = Some(copy);
            }
            Err(SnapshotError::Etcd(failure)) => return Err(failure),
            Err(error) => {
                warn!(%error, "reading a long history through a watch, for which the member loads it into memory");
                self.scratch = None;
            }
        }

        Ok(())
    }

    /// Returns whether the history from the revision `first` on is too long for a watch, and a copy is possible.
    pub(crate) async fn needs_copy(&self, first: i64) -> Result<bool, Failure> {
        if self.scratch.is_none() {
            return Ok(false);
        }

        match Box::pin(is_long(self.member, first, self.baseline)).await {
            Ok(is_long) => Ok(is_long),
            Err(HistoryError::Etcd(failure)) if !failure.is_compacted() => Err(failure),
            // etcd refuses such a watch without loading anything.
            Err(_) => Ok(false),
        }
    }

    /// Frees the disk space of the copy.
    pub(crate) async fn release(&mut self) {
        if let Some(copy) = self.copy.take() {
            copy.shrink().await;
        }
    }
}

/// etcd does not report the size of its history, so this measures growing parts of its end, and extrapolates the last.
/// That misses an import that small writes have followed, which shows in the growth of the database instead.
async fn is_long(
    member: &MemberClient,
    first: i64,
    baseline: Option<Baseline>,
) -> Result<bool, HistoryError> {
    let report = retry_on_timeout(|| member.report_of_ready()).await?;
    let revisions = report.revision - first + 1;
    let is_small = report.db_size_in_use <= MAX_WATCHED_BYTES && revisions <= MAX_WATCHED_REVISIONS;
    if revisions <= FIRST_SAMPLE || is_small {
        return Ok(false);
    }

    // This fails if the revision has been compacted.
    member.page(&KeyRange::from_key(&[0]), first, 1).await?;
    let has_grown = baseline
        .is_some_and(|baseline| baseline.suggests_long_history(report.revision, report.db_size_in_use));
    if has_grown || revisions > MAX_WATCHED_REVISIONS {
        return Ok(true);
    }

    let mut sample = FIRST_SAMPLE;
    while sample < revisions {
        let mut bytes = 0;
        watch(member, report.revision - sample + 1, report.revision, |_, change| {
            bytes += change_size(&change);
        })
        .await?;

        let next = revisions.min(sample * SAMPLE_GROWTH);
        if bytes as i64 * next / sample > MAX_WATCHED_BYTES {
            return Ok(true);
        }
        sample = next;
    }

    Ok(false)
}

/// Visits the changes of the revisions from `first` to `last`.
async fn watch(
    member: &MemberClient,
    first: i64,
    last: i64,
    mut visit: impl FnMut(i64, Change),
) -> Result<(), HistoryError> {
    let mut history = member.history(first).await?;
    let mut ticks = interval(PROGRESS_INTERVAL);
    loop {
        let event = tokio::select! {
            _ = ticks.tick() => {
                history.request_progress().await?;
                continue;
            }
            event = history.next() => event?,
        };

        match event {
            WatchEvent::Changes(changes) => {
                for (revision, change) in changes {
                    if revision > last {
                        return Ok(());
                    }
                    visit(revision, change);
                }
            }
            // Behind a Service, the watch may have reached a member that lags.
            WatchEvent::UpToDate if history.revision() < last => {}
            WatchEvent::UpToDate => return Ok(()),
        }
    }
}
