//! Applies the writes of a partial restore.

use futures::{StreamExt, TryStreamExt, stream};
use quorate_etcd::{Change, GuardedChange, KeyRange};

use crate::{error::KeysError, members::Members, plan::batches};

/// The number of transactions in flight. They share disk writes, and leave room for the cluster's clients.
const CONCURRENCY: usize = 4;

/// The outcome of one write.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Written {
    /// The key has the restored state.
    Done,
    /// Another client changed the key after it was read, so it was left alone.
    Changed,
    /// The key's lease has expired since it was read.
    LeaseExpired,
    /// The write with its condition exceeds `--max-request-bytes`.
    TooLarge,
}

/// Applies writes in transactions, and calls `on_write` with each key and its outcome.
///
/// # Errors
/// Fails if the cluster stops accepting writes. The transactions in flight may or may not have been applied.
pub async fn apply(
    members: &Members,
    writes: impl Iterator<Item = Result<GuardedChange, KeysError>>,
    mut on_write: impl FnMut(&[u8], Written),
) -> Result<(), KeysError> {
    let requests = stream::iter(batches(writes)).map(async |batch| {
        let batch = batch?;
        apply_batch(members, &batch).await.map(|outcomes| (batch, outcomes))
    });
    let mut results = std::pin::pin!(requests.buffered(CONCURRENCY));

    while let Some((batch, outcomes)) = results.try_next().await? {
        for (write, outcome) in batch.iter().zip(outcomes) {
            on_write(&write.change.key, outcome);
        }
    }
    Ok(())
}

/// Applies a batch. A transaction that fails is halved until the keys that cause the failure are found, which also
/// adapts to a cluster with lower limits than etcd's defaults.
async fn apply_batch(members: &Members, batch: &[GuardedChange]) -> Result<Vec<Written>, KeysError> {
    let mut outcomes = Vec::with_capacity(batch.len());
    let mut pending = vec![batch];

    while let Some(part) = pending.pop() {
        let outcome = apply_transaction(members, part).await?;
        if outcome == Written::Done {
            outcomes.extend(std::iter::repeat_n(Written::Done, part.len()));
        } else if let [write] = part {
            // The other writer may have been an earlier attempt whose response was lost.
            let is_done = outcome == Written::Changed && is_applied(members, &write.change).await?;
            outcomes.push(if is_done { Written::Done } else { outcome });
        } else {
            let (first, second) = part.split_at(part.len() / 2);
            pending.extend([second, first]);
        }
    }

    Ok(outcomes)
}

async fn apply_transaction(members: &Members, writes: &[GuardedChange]) -> Result<Written, KeysError> {
    match members.call(async |client| client.apply_guarded(writes).await).await {
        Ok((id, has_succeeded)) => {
            members.check_cluster_id(id)?;
            Ok(if has_succeeded { Written::Done } else { Written::Changed })
        }
        Err(KeysError::Etcd(failure)) if failure.is_too_large() => Ok(Written::TooLarge),
        Err(KeysError::Etcd(failure)) if failure.is_lease_missing() => Ok(Written::LeaseExpired),
        Err(error) => Err(error),
    }
}

/// Returns whether a key is as a change would leave it.
async fn is_applied(members: &Members, Change { key, value, lease }: &Change) -> Result<bool, KeysError> {
    let (_, page) = members.page(&KeyRange::from_key(key), 0, 1).await?;
    let actual = page.entries.first().map(|entry| (&entry.value, entry.lease));
    let expected = value.as_ref().map(|value| (value, *lease));
    Ok(actual == expected)
}
