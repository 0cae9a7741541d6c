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
    let applying = stream::iter(batches(writes)).map(async |batch| {
        let batch = batch?;
        apply_batch(members, &batch).await.map(|outcomes| (batch, outcomes))
    });
    let mut applied = std::pin::pin!(applying.buffered(CONCURRENCY));
    while let Some((batch, outcomes)) = applied.try_next().await? {
        batch
            .iter()
            .zip(outcomes)
            .for_each(|(write, outcome)| on_write(&write.change.key, outcome));
    }
    Ok(())
}

/// Applies a batch. A transaction that fails is halved until the keys that cause the failure are found, which also
/// adapts to a cluster with lower limits than etcd's defaults.
async fn apply_batch(members: &Members, batch: &[GuardedChange]) -> Result<Vec<Written>, KeysError> {
    let (mut outcomes, mut pending) = (Vec::with_capacity(batch.len()), vec![batch]);
    while let Some(part) = pending.pop() {
        let outcome = match members.call(async |client| client.apply_guarded(part).await).await {
            Ok((id, applied)) => {
                members.check(id)?;
                if applied { Written::Done } else { Written::Changed }
            }
            Err(KeysError::Etcd(failure)) if failure.is_too_large() => Written::TooLarge,
            Err(KeysError::Etcd(failure)) if failure.is_lease_missing() => Written::LeaseExpired,
            Err(error) => return Err(error),
        };
        match (outcome, part) {
            (Written::Done, _) => outcomes.extend(part.iter().map(|_| Written::Done)),
            // The other writer may have been an earlier attempt whose response was lost.
            (Written::Changed, [write]) if is_applied(members, &write.change).await? => {
                outcomes.push(Written::Done)
            }
            (_, [_]) => outcomes.push(outcome),
            _ => {
                let (first, second) = part.split_at(part.len() / 2);
                pending.extend([second, first]);
            }
        }
    }
    Ok(outcomes)
}

/// Returns whether a key is as a change would leave it.
async fn is_applied(members: &Members, Change { key, value, lease }: &Change) -> Result<bool, KeysError> {
    let (_, page) = members.page(&KeyRange::of_key(key), 0, 1).await?;
    let found = page.entries.first().map(|entry| (&entry.value, entry.lease));
    Ok(found == value.as_ref().map(|value| (value, *lease)))
}
