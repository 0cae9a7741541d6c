//! Calls that free space in the database and the raft log, and that find what uses the space.

use std::{cmp::Reverse, collections::BTreeMap};

use etcd_client::CompactionOptions;
use futures::future::try_join_all;

use super::{Call, KeyRange, MemberClient, Scan, client::Result};

/// The number of prefixes that a scan keeps when it prunes its counters.
const TRACKED_PREFIXES: usize = 1000;
/// The number of concurrent requests that advance the log. They share one disk write on each member.
const BATCH_SIZE: usize = 25;
/// The number of such batches in one call.
const ROUNDS: usize = 20;
/// The number of raft entries that [`MemberClient::advance_log`] appends.
pub const ADVANCED_ENTRIES: u64 = (BATCH_SIZE * ROUNDS) as u64;

impl MemberClient {
    /// Defragments the member's database.
    ///
    /// # Errors
    /// Fails if the call fails, for example because the disk has no space for a copy of the database.
    pub async fn defragment(&self) -> Result<()> {
        self.change(Call::Defragment, async move |mut etcd| etcd.maintenance.defragment().await)
            .await
    }

    /// Compacts the history before `revision`, and waits until this member has finished.
    ///
    /// # Errors
    /// Returns a classified [`Failure`](crate::Failure).
    pub async fn compact(&self, revision: i64) -> Result<()> {
        let options = CompactionOptions::new().with_physical();
        self.change(Call::Compact, async move |mut etcd| etcd.kv.compact(revision, Some(options)).await)
            .await
    }

    /// Appends raft entries without changing any key or the revision. It lists the alarms repeatedly, because
    /// that request goes through the raft log.
    ///
    /// # Errors
    /// Returns a classified [`Failure`](crate::Failure).
    pub async fn advance_log(&self) -> Result<()> {
        for _ in 0..ROUNDS {
            try_join_all((0..BATCH_SIZE).map(|_| self.alarms())).await?;
        }
        Ok(())
    }

    /// Returns the three prefixes with the most bytes in keys and values. This reads all values, because etcd
    /// does not report their sizes.
    ///
    /// # Errors
    /// Fails if a call fails.
    pub async fn largest_prefixes(&self) -> Result<Vec<(String, i64)>> {
        let mut scan = Scan::new(KeyRange::from_prefix(b""), self.database_bytes().await);
        let mut sizes = BTreeMap::new();

        while let Some((range, limit)) = scan.request() {
            let page = match self.page(&range, 0, limit as i64).await {
                Ok((.., page)) => page,
                Err(failure) if failure.is_too_large() && limit > 1 => {
                    scan.shrink();
                    continue;
                }
                Err(failure) => return Err(failure),
            };

            for entry in scan.advance(page).into_iter().flat_map(|page| page.entries) {
                let size = i64::try_from(entry.key.len() + entry.value.len()).unwrap_or_default();
                *sizes.entry(prefix(&entry.key)).or_default() += size;
            }
            if sizes.len() > 2 * TRACKED_PREFIXES {
                sizes = largest(sizes, TRACKED_PREFIXES).into_iter().collect();
            }
        }

        Ok(largest(sizes, 3))
    }

    /// Returns the size in use of the database, if the member reports it.
    pub async fn database_bytes(&self) -> Option<u64> {
        let bytes = self.report_of_ready().await.ok()?.db_size_in_use;
        (bytes > 0).then_some(bytes.cast_unsigned())
    }
}

fn largest(sizes: BTreeMap<String, i64>, count: usize) -> Vec<(String, i64)> {
    let mut ranking = Vec::from_iter(sizes);
    ranking.sort_by_key(|(_, size)| Reverse(*size));
    ranking.truncate(count);
    ranking
}

/// Returns up to two leading segments of a key. The last segment is never included, because it may be secret.
fn prefix(key: &[u8]) -> String {
    let slashes = key.iter().take(64).enumerate().filter(|(_, byte)| **byte == b'/');
    let max_slashes = if key.starts_with(b"/") { 3 } else { 2 };
    let end = slashes.take(max_slashes).last().map_or(0, |(at, _)| at + 1);
    String::from_utf8_lossy(key.get(..end).unwrap_or_default()).into_owned()
}

#[test]
fn a_reported_prefix_never_reveals_a_full_key() {
    let keys = ["/registry/pods/default/a", "tokens/secret", "a/b/c/d", "/secret", "secret"];
    assert_eq!(keys.map(|key| prefix(key.as_bytes())), ["/registry/pods/", "tokens/", "a/b/", "/", ""]);
}
