//! Reads the keys of a prefix, and samples the writes to them.

use std::time::Duration;

use futures::{Stream, StreamExt, stream};
use quorate_etcd::{HistoryError, KeyRange, MemberClient, Page, Scan, WatchEvent};
use tokio::time::{Instant, timeout_at};

use crate::{error::KeysError, members::Members, usage::Tally};

/// The interval between progress requests, which keep an idle watch from timing out.
const KEEP_ALIVE_INTERVAL: Duration = Duration::from_secs(10);

/// Reads the keys that start with `prefix`, in at least one page. With `revision` 0, each page is read as of the
/// revision that is current then, so that a compaction cannot interrupt the read.
pub fn pages<'m>(
    members: &'m Members,
    prefix: &[u8],
    revision: i64,
) -> impl Stream<Item = Result<Page, KeysError>> + use<'m> {
    let range = KeyRange::from_prefix(prefix);
    let begin = async move { Scan::new(range, members.database_bytes().await) };
    stream::once(begin).flat_map(move |scan| read(members, scan, revision))
}

fn read(members: &Members, scan: Scan, revision: i64) -> impl Stream<Item = Result<Page, KeysError>> {
    stream::try_unfold(scan, move |mut scan| async move {
        while let Some((range, limit)) = scan.request() {
            match members.page(&range, revision, limit as i64).await {
                Ok((_, response)) => {
                    if let Some(page) = scan.advance(response) {
                        return Ok(Some((page, scan)));
                    }
                }
                Err(KeysError::Etcd(failure)) if failure.is_too_large() && limit > 1 => scan.shrink(),
                Err(error) => return Err(error),
            }
        }

        Ok(None)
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
        let (_, revision, _) = client.page(&KeyRange::from_key(&[0]), 0, 1).await?;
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
