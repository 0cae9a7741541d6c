//! The calls that make room in the database and the log, and what takes that room.

use std::{cmp::Reverse, collections::BTreeMap};

use etcd_client::{CompactionOptions, GetOptions};
use futures::future::try_join_all;

use super::{Call, MemberClient, client::Result};

/// About how many bytes are read at a time; gRPC refuses an answer of 4 MiB.
const PAGE: i64 = 1 << 20;
/// How many prefixes are counted at a time.
const COUNTED: usize = 1000;
/// How many entries advance the log together, with one write to each disk; and how often in one call.
const AT_ONCE: usize = 25;
const ROUNDS: usize = 20;

impl MemberClient {
    /// Writes the member's database anew.
    ///
    /// # Errors
    /// By class, as when its disk has no room for the copy.
    pub async fn defragment(&self) -> Result<()> {
        self.change(Call::Defragment, async move |mut etcd| etcd.maintenance.defragment().await).await
    }

    /// Forgets the history before a revision, and waits until this member has.
    ///
    /// # Errors
    /// By class.
    pub async fn compact(&self, revision: i64) -> Result<()> {
        let options = CompactionOptions::new().with_physical();
        self.change(Call::Compact, async move |mut etcd| etcd.kv.compact(revision, Some(options)).await).await
    }

    /// Appends raft entries that change neither a key nor the revision: a question for the alarms goes through the log.
    ///
    /// # Errors
    /// By class.
    pub async fn advance_log(&self) -> Result<()> {
        for _ in 0..ROUNDS {
            try_join_all((0..AT_ONCE).map(|_| self.alarms())).await?;
        }
        Ok(())
    }

    /// The three prefixes with the most bytes in keys and values. etcd tells no sizes, so all values are read.
    ///
    /// # Errors
    /// By class, and when one value is larger than an answer may be.
    pub async fn largest_prefixes(&self) -> Result<Vec<(String, i64)>> {
        let (mut from, mut limit, mut sizes) = (vec![0], 1, BTreeMap::new());
        loop {
            let (key, options) =
                (from.clone(), GetOptions::new().with_from_key().with_serializable().with_limit(limit));
            let page = match self
                .grpc(Call::Scan, async move |mut etcd| etcd.kv.get(key, Some(options)).await)
                .await
            {
                Err(large) if large.code == Some(tonic::Code::OutOfRange) && limit > 1 => {
                    limit = 1;
                    continue;
                }
                page => page?,
            };
            let mut bytes = 1;
            for one in page.kvs() {
                let size = i64::try_from(one.key().len() + one.value().len()).unwrap_or_default();
                *sizes.entry(prefix(one.key())).or_default() += size;
                bytes += size;
            }
            let Some(last) = page.kvs().last().filter(|_| page.more()) else { return Ok(largest(sizes, 3)) };
            from = [last.key(), &[0]].concat();
            limit = (limit * PAGE / bytes).clamp(1, (limit * 2).min(1000));
            if sizes.len() > 2 * COUNTED {
                sizes = largest(sizes, COUNTED).into_iter().collect();
            }
        }
    }
}

fn largest(sizes: BTreeMap<String, i64>, count: usize) -> Vec<(String, i64)> {
    let mut all = Vec::from_iter(sizes);
    all.sort_by_key(|(_, size)| Reverse(*size));
    all.truncate(count);
    all
}

/// The first two parts of a key, and never its last, which may be a secret.
fn prefix(key: &[u8]) -> String {
    let slashes = key.iter().take(64).enumerate().filter(|(_, byte)| **byte == b'/');
    let end = slashes.take(2 + usize::from(key.starts_with(b"/"))).last().map_or(0, |(at, _)| at + 1);
    String::from_utf8_lossy(key.get(..end).unwrap_or_default()).into_owned()
}

#[test]
fn a_prefix_is_no_whole_key() {
    let keys = ["/registry/pods/default/a", "tokens/secret", "a/b/c/d", "/secret", "secret"];
    assert_eq!(keys.map(|key| prefix(key.as_bytes())), ["/registry/pods/", "tokens/", "a/b/", "/", ""]);
}
