//! Reads the keys of a prefix, and samples the writes to them.

use std::time::Duration;

use futures::{Stream, stream};
use quorate_etcd::{HistoryError, KeyRange, MemberClient, Page, WatchEvent};
use tokio::time::{Instant, timeout_at};

use crate::{error::KeysError, members::Members, usage::Tally};

/// The target size of a page in bytes.
const PAGE_BYTES: usize = 2 << 20;
/// The number of keys in the first page, when nothing is known about their size.
const FIRST_LIMIT: usize = 8;
/// The maximum number of keys in a page. etcd counts the rest of the range for each page, which makes small pages
/// slow, but a large limit costs the member memory if the values suddenly get larger.
const MAX_LIMIT: usize = 2000;
/// The interval between progress requests, which keep an idle watch from timing out.
const KEEP_ALIVE_INTERVAL: Duration = Duration::from_secs(10);

/// Reads the keys that start with `prefix`, in at least one page. With `revision` 0, each page is read as of the
/// revision that is current then, so that a compaction cannot interrupt the read.
pub fn pages<'m>(
    members: &'m Members,
    prefix: &[u8],
    revision: i64,
) -> impl Stream<Item = Result<Page, KeysError>> + use<'m> {
    stream::try_unfold(Some((KeyRange::of_prefix(prefix), FIRST_LIMIT)), move |next| async move {
        let Some((mut range, mut limit)) = next else {
            return Ok(None);
        };
        let page = loop {
            match members.page(&range, revision, limit as i64).await {
                Err(KeysError::Etcd(failure)) if failure.is_too_large() && limit > 1 => limit = 1,
                result => break result?.1,
            }
        };
        let bytes: usize = page.entries.iter().map(|entry| entry.key.len() + entry.value.len()).sum();
        let next = page.entries.last().filter(|_| page.remaining > 0).map(|last| {
            range.skip_past(&last.key);
            (range, (limit * PAGE_BYTES / bytes.max(1)).clamp(1, (limit * 4).min(MAX_LIMIT)))
        });
        Ok(Some((page, next)))
    })
}

/// Watches the cluster for `duration`, and returns a copy of `empty` with the puts and deletes that happened.
/// `on_start` is called once every later write will be counted.
///
/// # Errors
/// Fails if no member keeps up a watch for that long.
pub async fn sample_writes(
    members: &Members,
    empty: &Tally,
    duration: Duration,
    on_start: impl Fn(),
) -> Result<Tally, KeysError> {
    let watch = async |client: &MemberClient| {
        // After a failure, the sample starts over, so that it never covers more than `duration`.
        let from = client.page(&KeyRange::of_key(&[0]), 0, 1).await?.1 + 1;
        let (mut tally, end) = (empty.clone(), Instant::now() + duration);
        let mut history = client.history(from).await?;
        on_start();
        while Instant::now() < end {
            match timeout_at(end.min(Instant::now() + KEEP_ALIVE_INTERVAL), history.next()).await {
                Ok(Ok(WatchEvent::Changes(changes))) => {
                    changes.iter().for_each(|(_, change)| tally.add_write(&change.key));
                }
                Ok(Ok(WatchEvent::UpToDate)) => {}
                Ok(Err(HistoryError::Etcd(failure))) => return Err(failure),
                Ok(Err(HistoryError::Compacted(revision))) => return Ok(Err(KeysError::Compacted(revision))),
                Err(_) => history.request_progress().await?,
            }
        }
        Ok(Ok(tally))
    };
    members.call(watch).await?
}
