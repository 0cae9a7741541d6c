//! Short digests of revisions. Two histories with the same revision numbers are told apart by them.

use std::collections::BTreeMap;

use prost::Message;
use quorate_etcd::Change;
use ring::digest::{Context, SHA256};

/// Digests by revision. A revision without changes, which is the first revision of a cluster, has the digest 0.
pub(crate) type Digests = BTreeMap<i64, u32>;

/// Adds a change to the digest of its revision, which starts at 0.
pub(crate) fn add(digest: u32, change: &Change) -> u32 {
    let mut context = Context::new(&SHA256);
    context.update(&digest.to_be_bytes());
    context.update(&change.encode_to_vec());
    context.finish().as_ref().first_chunk().copied().map_or(0, u32::from_be_bytes)
}

/// Returns the first revision that both have with different digests.
pub(crate) fn first_difference(a: &Digests, b: &Digests) -> Option<i64> {
    a.iter()
        .find(|(revision, digest)| b.get(revision).is_some_and(|other| other != *digest))
        .map(|(revision, _)| *revision)
}
