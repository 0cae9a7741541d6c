//! Reads leases, and replays recorded changes on another cluster.

mod pipeline;
mod window;

use std::{collections::HashSet, time::Duration};

use etcd_client::{CompactionOptions, Compare, DeleteOptions, LeaseGrantOptions, PutOptions, Txn, TxnOp};
use tokio::time::{sleep, timeout};
use tonic::Code;

pub use self::pipeline::{Pipeline, PipelineError};
use super::{Call, Change, Class, MemberClient, client::Result, connection::Connection};

/// The interval for checking whether a member has applied a large revision.
const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// The maximum number of times that a revision is sent.
const MAX_ATTEMPTS: usize = 3;

impl MemberClient {
    /// Returns the granted TTL of a lease in seconds, or `None` if the lease has expired.
    ///
    /// # Errors
    /// Returns a classified [`Failure`](super::Failure).
    pub async fn lease_time(&self, id: i64) -> Result<Option<i64>> {
        let response = self
            .grpc(Call::LeaseTime, async move |mut etcd| etcd.lease.time_to_live(id, None).await)
            .await?;
        Ok((response.ttl() >= 0).then(|| response.granted_ttl()))
    }

    /// Returns the IDs of all leases.
    ///
    /// # Errors
    /// Returns a classified [`Failure`](super::Failure).
    pub async fn lease_ids(&self) -> Result<Vec<i64>> {
        let response = self.grpc(Call::Leases, async move |mut etcd| etcd.lease.leases().await).await?;
        Ok(response.leases().iter().map(etcd_client::LeaseStatus::id).collect())
    }

    /// Grants a lease with this ID and a TTL of `time` seconds.
    ///
    /// # Errors
    /// Returns a classified [`Failure`](super::Failure).
    pub async fn grant(&self, id: i64, time: i64) -> Result<()> {
        let options = LeaseGrantOptions::new().with_id(id);
        self.change(Call::Replay, async move |mut etcd| etcd.lease.grant(time, Some(options)).await)
            .await
    }

    /// Like [`Self::grant`], but succeeds if the lease exists, so that the call can be repeated.
    ///
    /// # Errors
    /// Returns a classified [`Failure`](super::Failure).
    pub async fn ensure_lease(&self, id: i64, time: i64) -> Result<()> {
        ignore_code(Code::FailedPrecondition, self.grant(id, time).await)
    }

    /// Revokes a lease, unless it does not exist. This adds a revision only if the lease has keys.
    ///
    /// # Errors
    /// Returns a classified [`Failure`](super::Failure).
    pub async fn forget_lease(&self, id: i64) -> Result<()> {
        let result = self
            .change(Call::Replay, async move |mut etcd| etcd.lease.revoke(id).await)
            .await;
        ignore_code(Code::NotFound, result)
    }

    /// Compacts the history before `revision`, unless that was done already, in preparation for a
    /// defragmentation. Unlike [`Self::compact`], it waits as long as a defragmentation may take.
    ///
    /// # Errors
    /// Returns a classified [`Failure`](super::Failure).
    pub async fn drop_history(&self, revision: i64) -> Result<()> {
        let options = CompactionOptions::new().with_physical();
        let call = async move |mut etcd: Connection| etcd.kv.compact(revision, Some(options)).await;
        ignore_code(Code::OutOfRange, self.change(Call::Defragment, call).await)
    }

    /// Renews a lease.
    ///
    /// # Errors
    /// Returns a classified [`Failure`](super::Failure).
    pub async fn renew(&self, id: i64) -> Result<()> {
        self.change(Call::Replay, async move |mut etcd| etcd.lease.keep_alive(id).await)
            .await
    }

    /// Applies the changes of one revision in a transaction, and returns the resulting revision.
    ///
    /// # Errors
    /// Returns a classified [`Failure`](super::Failure).
    pub async fn replay(&self, revision: i64, changes: Vec<Change>) -> Result<i64> {
        let txn = transaction(&changes, Vec::new());
        drop(changes);
        // The response has about 12 bytes for each key, and one revision can delete millions of keys.
        let call = async move |etcd: Connection| etcd.kv.max_decoding_message_size(usize::MAX).txn(txn).await;

        let mut attempt = 1;
        loop {
            let failure = match self.grpc(Call::Replay, call.clone()).await {
                Ok(response) => {
                    let (.., current) = self.identity(Call::Replay, response.header())?;
                    return Ok(current);
                }
                Err(failure) if failure.class == Class::Ambiguous => failure,
                Err(failure) => return Err(failure),
            };

            // etcd times out a request after seven seconds but continues to apply it.
            match timeout(Call::Replay.deadline(), self.wait_for_revision(revision)).await {
                Ok(current) => return Ok(current),
                // The request was lost, for example because this process was suspended before it was sent.
                // If it is applied twice after all, the caller sees a higher revision.
                Err(_) if attempt < MAX_ATTEMPTS => attempt += 1,
                Err(_) => return Err(failure),
            }
        }
    }

    /// Waits until the member has reached `revision`, and returns its current revision.
    async fn wait_for_revision(&self, revision: i64) -> i64 {
        loop {
            match self.report_of_ready().await {
                Ok(report) if report.revision >= revision => return report.revision,
                _ => sleep(POLL_INTERVAL).await,
            }
        }
    }
}

/// Treats a failure with this code as success.
fn ignore_code(code: Code, result: Result<()>) -> Result<()> {
    match result {
        Err(failure) if failure.code == Some(code) => Ok(()),
        result => result,
    }
}

/// Builds the transaction that reproduces one revision if a condition holds.
///
/// etcd rejects a transaction that puts and deletes the same key (`checkIntervals`), with two exceptions that
/// clients can also use: the delete has an open-ended range, or it comes later and in a nested transaction.
fn transaction(changes: &[Change], condition: Vec<Compare>) -> Txn {
    let mut put_later = HashSet::new();
    let mut deleted_later = HashSet::new();
    let mut operations = Vec::with_capacity(changes.len());
    let mut needs_nesting = false;

    for Change { key, value, lease } in changes.iter().rev() {
        if let Some(value) = value {
            put_later.insert(key);
            needs_nesting |= deleted_later.contains(key);
            let options = PutOptions::new().with_lease(*lease);
            operations.push(TxnOp::put(key.clone(), value.clone(), Some(options)));
        } else {
            deleted_later.insert(key);
            let options = put_later.contains(key).then(|| DeleteOptions::new().with_from_key());
            operations.push(TxnOp::delete(key.clone(), options));
        }
    }
    operations.reverse();

    if needs_nesting {
        operations = operations
            .into_iter()
            .map(|operation| TxnOp::txn(Txn::new().and_then([operation])))
            .collect();
    }
    Txn::new().when(condition).and_then(operations)
}
