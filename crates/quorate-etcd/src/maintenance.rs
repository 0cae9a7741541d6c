//! Calls that free space in the database and the raft log, and that find what uses the space.

use std::{cmp::Reverse, collections::BTreeMap};

use etcd_client::{CompactionOptions, GetOptions};
use futures::future::try_join_all;

use super::{Call, MemberClient, client::Result};

/// The target size of a page in bytes. gRPC rejects responses larger than 4 MiB.
const PAGE_BYTES: i64 = 1 << 20;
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
    /// Fails if a call fails, or a single value exceeds the maximum response size.
    pub async fn largest_prefixes(&self) -> Result<Vec<(String, i64)>> {
        let mut from = vec![0];
        let mut limit = 1;
        let mut sizes = BTreeMap::new();

        loop {
            let key = from.clone();
            let options = GetOptions::new().with_from_key().with_serializable().with_limit(limit);
            let page = match self
                .grpc(Call::Scan, async move |mut etcd| etcd.kv.get(key, Some(options)).await)
                .await
            {
                Err(failure) if failure.code == Some(tonic::Code::OutOfRange) && limit > 1 => {
                    limit = 1;
                    continue;
                }
                page => page?,
            };

            let mut bytes = 1;
            for pair in page.kvs() {
                let size = i64::try_from(pair.key().len() + pair.value().len()).unwrap_or_default();
                *sizes.entry(prefix(pair.key())).or_default() += size;
                bytes += size;
            }

            let last = match page.kvs().last() {
                Some(last) if page.more() => last,
                _ => return Ok(largest(sizes, 3)),
            };
            from = [last.key(), &[0]].concat();
            limit = (limit * PAGE_BYTES / bytes).clamp(1, (limit * 2).min(1000));

            if sizes.len() > 2 * TRACKED_PREFIXES {
                sizes = largest(sizes, TRACKED_PREFIXES).into_iter().collect();
            }
        }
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
