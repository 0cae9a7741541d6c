//! Chooses the member to take a backup from, and has a second member confirm the hash of its data.
//!
//! A test restore shows only that a backup equals the member that sent it, and that member may be corrupt. A member
//! applies no writes while it computes a hash, so only one member is asked at a time.

use std::{cmp::Reverse, time::Duration};

use quorate_etcd::{Failure, MemberClient};
use quorate_plan::Report;

use crate::{etcd::retry::retry_on_timeout, format::layout::HashKv};

/// How often the hashes are requested while a compaction makes them incomparable.
const ATTEMPTS: usize = 3;
const RETRY_INTERVAL: Duration = Duration::from_millis(500);

/// Orders the healthy voters for a backup: the followers, by their applied index, and then the leader, so that the
/// backup does not slow down writes.
pub fn sources<'m, M>(members: impl IntoIterator<Item = (M, &'m Report)>) -> Vec<M> {
    let mut voters =
        Vec::from_iter(members.into_iter().filter(|(_, report)| report.ready && !report.learner));
    voters.reverse();
    voters.sort_by_key(|(_, report)| Reverse((report.leader != Some(report.id), report.applied_index)));
    voters.into_iter().map(|(member, _)| member).collect()
}

/// The member that sends the snapshot.
pub(crate) struct Sender<'m> {
    pub member: &'m MemberClient,
    pub hash_kv: Option<HashKv>,
    pub confirmed: bool,
}

enum Comparison {
    Same,
    Differs,
    /// The members have compacted their histories to different revisions.
    Incomparable,
    Unreachable,
    /// The request failed, and the member may still be hashing.
    Busy,
}

/// Returns the first member whose hash another member confirms. Returns `first`, unconfirmed, if no other member can
/// compare its data.
///
/// # Errors
/// Returns an error if members have different data and no two of them agree.
pub(crate) async fn choose<'m>(
    first: &'m MemberClient,
    others: &'m [MemberClient],
) -> Result<Sender<'m>, Failure> {
    let mut member = first;
    let mut witnesses = others;
    let mut is_disputed = false;
    let mut attempt = 1;

    loop {
        let hash_kv = current_hash(member).await.ok();
        let mut is_busy = hash_kv.is_none();
        let mut is_incomparable = false;
        if let Some(expected) = hash_kv {
            for witness in witnesses {
                match compare(witness, expected).await {
                    Comparison::Same => return Ok(Sender { member, hash_kv, confirmed: true }),
                    Comparison::Differs => is_disputed = true,
                    Comparison::Incomparable => is_incomparable = true,
                    Comparison::Unreachable => {}
                    Comparison::Busy => {
                        is_busy = true;
                        break;
                    }
                }
            }
        }

        if is_incomparable && !is_busy && attempt < ATTEMPTS {
            attempt += 1;
            tokio::time::sleep(RETRY_INTERVAL).await;
            continue;
        }
        if !is_disputed {
            return Ok(Sender { member, hash_kv, confirmed: false });
        }

        // This member may be the corrupt one, so look for two others that agree.
        match witnesses {
            [next, rest @ ..] if !is_busy && !rest.is_empty() => {
                member = next;
                witnesses = rest;
            }
            _ => return Err(first.disputed_data()),
        }
    }
}

async fn current_hash(member: &MemberClient) -> Result<HashKv, Failure> {
    retry_on_timeout(|| member.read_database()).await?;
    // A linearizable read ensures that the hash covers every write acknowledged so far.
    retry_on_timeout(|| member.revision()).await?;
    let (revision, (hash, compacted)) = member.current_hash_kv().await?;
    Ok(HashKv { revision, hash, compacted })
}

async fn compare(witness: &MemberClient, expected: HashKv) -> Comparison {
    let prepared = async {
        retry_on_timeout(|| witness.revision()).await?;
        retry_on_timeout(|| witness.read_database()).await
    };
    if prepared.await.is_err() {
        return Comparison::Unreachable;
    }

    // The revision of the last compaction cannot be requested by its number.
    let response = if expected.revision == expected.compacted {
        witness.current_hash_kv().await
    } else {
        witness.hash_kv(expected.revision).await.map(|hash| (expected.revision, hash))
    };
    let (revision, (hash, compacted)) = match response {
        Ok(response) => response,
        Err(failure) if failure.is_out_of_range() => return Comparison::Incomparable,
        Err(_) => return Comparison::Busy,
    };

    if revision != expected.revision || compacted != expected.compacted {
        Comparison::Incomparable
    } else if hash == expected.hash {
        Comparison::Same
    } else {
        Comparison::Differs
    }
}
