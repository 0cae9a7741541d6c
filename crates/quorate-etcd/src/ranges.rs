//! Reads a range of keys in pages, and writes keys on the condition that they have not changed.

use etcd_client::{Compare, CompareOp, GetOptions, KeyValue, PutOptions, Txn, TxnOp};
use quorate_plan::ClusterId;

use super::{Call, Change, Failure, MemberClient, client::Result, connection::Connection};

/// The maximum size of a response with several keys. A single key is read whatever its size.
const MAX_PAGE_BYTES: usize = 16 << 20;

/// The end of a range that reaches the end of the key space.
const NO_END: [u8; 1] = [0];

/// A key with its value, as of one revision.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Entry {
    /// The raw key.
    #[prost(bytes = "vec", tag = "1")]
    pub key: Vec<u8>,
    /// The raw value.
    #[prost(bytes = "vec", tag = "2")]
    pub value: Vec<u8>,
    /// The ID of the key's lease, or 0.
    #[prost(int64, tag = "3")]
    pub lease: i64,
    /// The revision of the last write to the key.
    #[prost(int64, tag = "4")]
    pub mod_revision: i64,
}

/// Consecutive keys of a range, in ascending order.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Page {
    /// The keys and their values.
    #[prost(message, repeated, tag = "1")]
    pub entries: Vec<Entry>,
    /// The number of keys in the range after this page.
    #[prost(uint64, tag = "2")]
    pub remaining: u64,
}

/// The keys from `start` up to, but not including, `end`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct KeyRange {
    start: Vec<u8>,
    end: Vec<u8>,
}

impl KeyRange {
    /// Returns the range of the keys that start with `prefix`.
    pub fn from_prefix(prefix: &[u8]) -> Self {
        // etcd rejects the empty key.
        let start = if prefix.is_empty() { vec![0] } else { prefix.to_vec() };
        Self { start, end: end_of_prefix(prefix.to_vec()) }
    }

    /// Returns the range that contains only `key`.
    pub fn from_key(key: &[u8]) -> Self {
        Self { start: key.to_vec(), end: [key, &[0]].concat() }
    }

    /// Returns whether the range has `key`.
    pub fn contains(&self, key: &[u8]) -> bool {
        *self.start <= *key && (self.end == NO_END || *key < *self.end)
    }

    /// Moves the start of the range past `key`.
    pub fn skip_past(&mut self, key: &[u8]) {
        self.start = [key, &[0]].concat();
    }

    /// Returns the keys of the range that have the same first `bits` bits as its start, and the rest if there is any.
    pub fn split(&self, bits: usize) -> (Self, Option<Self>) {
        let mut prefix = self.start.clone();
        prefix.resize(bits.div_ceil(8), 0);
        if let Some(last) = prefix.last_mut()
            && !bits.is_multiple_of(8)
        {
            *last |= u8::MAX >> (bits % 8);
        }

        let middle = end_of_prefix(prefix);
        let covers_all = middle == NO_END || (self.end != NO_END && middle >= self.end);
        if covers_all {
            return (self.clone(), None);
        }

        let head = Self { start: self.start.clone(), end: middle.clone() };
        (head, Some(Self { start: middle, end: self.end.clone() }))
    }
}

/// Returns the first key after those that start with `prefix`.
fn end_of_prefix(mut prefix: Vec<u8>) -> Vec<u8> {
    while prefix.last() == Some(&u8::MAX) {
        prefix.pop();
    }

    match prefix.last_mut() {
        Some(last) => *last += 1,
        None => prefix.extend(NO_END),
    }
    prefix
}

/// A change that applies only if its key has not been written since it was read.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct GuardedChange {
    /// The put or delete.
    pub change: Change,
    /// The revision of the last write to the key, or 0 if the key must not exist.
    pub mod_revision: i64,
}

impl GuardedChange {
    fn condition(&self) -> Compare {
        Compare::mod_revision(self.change.key.clone(), CompareOp::Equal, self.mod_revision)
    }

    fn operation(&self) -> TxnOp {
        let Change { key, value, lease } = self.change.clone();
        match value {
            Some(value) => TxnOp::put(key, value, Some(PutOptions::new().with_lease(lease))),
            None => TxnOp::delete(key, None),
        }
    }
}

impl MemberClient {
    /// Reads the first `limit` keys of a range, as of `revision`, or as they are now if that is 0. Also returns the
    /// cluster's ID and its current revision.
    ///
    /// Only a page of one key is linearizable. Read one before a scan, so that the member has caught up. The thousands of
    /// larger pages then need no round trip to a quorum.
    ///
    /// # Errors
    /// See [`Failure::is_compacted`] and [`Failure::is_too_large`].
    pub async fn page(&self, range: &KeyRange, revision: i64, limit: i64) -> Result<(ClusterId, i64, Page)> {
        let KeyRange { start, end } = range.clone();
        let mut options = GetOptions::new().with_range(end).with_revision(revision).with_limit(limit);
        let mut size = usize::MAX;
        if limit > 1 {
            options = options.with_serializable();
            size = MAX_PAGE_BYTES;
        }

        let call = async move |etcd: Connection| {
            etcd.kv.max_decoding_message_size(size).get(start, Some(options)).await
        };
        let mut response = self.grpc(Call::Scan, call).await?;

        let (cluster, _, current) = self.identity(Call::Scan, response.header())?;
        let entries: Vec<_> = response.take_kvs().into_iter().map(into_entry).collect();
        let unread = response.count().cast_unsigned().saturating_sub(entries.len() as u64);
        let remaining = if response.more() { unread.max(1) } else { 0 };
        Ok((cluster, current, Page { entries, remaining }))
    }

    /// Applies all of the changes in one transaction, or none if any key was written in the meantime. Returns the
    /// cluster's ID and whether they were applied. The conditions make it safe to repeat the call.
    ///
    /// # Errors
    /// See [`Failure::is_too_large`] and [`Failure::is_lease_missing`].
    pub async fn apply_guarded(&self, changes: &[GuardedChange]) -> Result<(ClusterId, bool)> {
        let txn = Txn::new()
            .when(changes.iter().map(GuardedChange::condition).collect::<Vec<_>>())
            .and_then(changes.iter().map(GuardedChange::operation).collect::<Vec<_>>());
        let response = self.grpc(Call::Replay, async move |mut etcd| etcd.kv.txn(txn).await).await?;

        let (cluster, ..) = self.identity(Call::Replay, response.header())?;
        Ok((cluster, response.succeeded()))
    }
}

fn into_entry(pair: KeyValue) -> Entry {
    let lease = pair.lease();
    let mod_revision = pair.mod_revision();
    let (key, value) = pair.into_key_value();
    Entry { key, value, lease, mod_revision }
}

impl Failure {
    /// Returns whether the call asked for a revision that has been compacted.
    pub fn is_compacted(&self) -> bool {
        self.message == "mvcc: required revision has been compacted"
    }

    /// Returns whether the request or its response exceeds a limit, so that a smaller request may succeed.
    pub fn is_too_large(&self) -> bool {
        ["too large", "too many operations", "larger than max"]
            .iter()
            .any(|text| self.message.contains(text))
    }

    /// Returns whether a key was to be attached to a lease that does not exist.
    pub fn is_lease_missing(&self) -> bool {
        self.message == "requested lease not found"
    }
}

#[test]
fn the_range_of_a_prefix_ends_after_its_last_key() {
    let cases: [(&[u8], &[u8], &[u8]); 4] = [
        (b"/a/", b"/a/", b"/a0"),
        (b"a\xff\xff", b"a\xff\xff", b"b"),
        (b"\xff", b"\xff", b"\0"),
        (b"", b"\0", b"\0"),
    ];
    for (prefix, start, end) in cases {
        assert_eq!(KeyRange::from_prefix(prefix), KeyRange { start: start.to_vec(), end: end.to_vec() });
    }
}
