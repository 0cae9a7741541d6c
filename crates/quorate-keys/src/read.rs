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
                Ok((_, page)) => break page,
                Err(KeysError::Etcd(failure)) if failure.is_too_large() && limit > 1 => limit = 1,
                Err(error) => return Err(error),
            }
        };

        let next = match page.entries.last() {
            Some(last) if page.remaining > 0 => {
                range.skip_past(&last.key);
                Some((range, next_limit(limit, &page)))
            }
            _ => None,
        };
        Ok(Some((page, next)))
    })
}

/// Scales the number of keys so that the next page is close to [`PAGE_BYTES`].
fn next_limit(limit: usize, page: &Page) -> usize {
    let bytes: usize = page.entries.iter().map(|entry| entry.key.len() + entry.value.len()).sum();
    let max_limit = (limit * 4).min(MAX_LIMIT);
    (limit * PAGE_BYTES / bytes.max(1)).clamp(1, max_limit)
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
        let (_, revision, _) = client.page(&KeyRange::of_key(&[0]), 0, 1).await?;
        let mut tally = empty.clone();
        let end = Instant::now() + duration;
        let mut history = client.history(revision + 1).await?;
        on_start();

        while Instant::now() < end {
            let deadline = end.min(Instant::now() + KEEP_ALIVE_INTERVAL);
            match timeout_at(deadline, history.next()).await {
                Ok(Ok(WatchEvent::Changes(changes))) => {
                    for (_, change) in &changes {
                        tally.add_write(&change.key);
                    }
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
