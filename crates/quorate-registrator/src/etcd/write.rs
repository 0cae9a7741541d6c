//! Writes keys to etcd in guarded transactions.

use std::time::Duration;

use etcd_client::{Compare, CompareOp, DeleteOptions, PutOptions, Txn, TxnOp};

use super::{
    error::CallError,
    read::{KeyStates, MAX_RESPONSE_BYTES, key_states},
    store::Store,
};
use crate::diff::Operation;

/// How long a write without a response is assumed to be still on its way.
pub(super) const MAX_WRITE_DELAY: Duration = Duration::from_secs(300);

/// The result of a transaction.
pub(super) enum Outcome {
    /// The transaction was committed at this revision.
    Done(i64),
    /// A guard failed and nothing was written. Holds the current state of the keys.
    GuardFailed(KeyStates),
}

impl Store {
    /// Commits a batch atomically if all its guards hold. Attaches the written keys to `lease` unless it is
    /// 0.
    pub(super) async fn commit(&mut self, lease: i64, batch: &[Operation]) -> Result<Outcome, CallError> {
        let guards: Vec<Compare> = batch
            .iter()
            .map(|op| Compare::mod_revision(op.key.as_bytes(), CompareOp::Equal, op.expects))
            .collect();
        let operations: Vec<TxnOp> = batch.iter().map(|op| to_txn_op(op, lease)).collect();
        let reads: Vec<TxnOp> = batch.iter().map(|op| TxnOp::get(op.key.as_bytes(), None)).collect();

        let response = self
            .call("write the keys", move |client| async move {
                let mut kv = client.kv_client().max_decoding_message_size(MAX_RESPONSE_BYTES);
                kv.txn(Txn::new().when(guards).and_then(operations).or_else(reads)).await
            })
            .await?;
        if !response.succeeded() {
            let keys = batch.iter().map(|op| op.key.as_ref());
            return Ok(Outcome::GuardFailed(key_states(keys, response.op_responses())));
        }

        let puts = batch.iter().filter(|op| op.value.is_some()).count();
        let deletes = batch.len() - puts;
        self.metrics.wrote(puts, deletes);

        Ok(Outcome::Done(response.header().map_or(0, etcd_client::ResponseHeader::revision)))
    }

    /// Puts or deletes a key if it has the modification revision `expects`. Returns the new revision, or
    /// `None` if the key has changed.
    pub(super) async fn swap(
        &mut self,
        key: &str,
        expects: i64,
        value: Option<&str>,
        lease: i64,
    ) -> Result<Option<i64>, CallError> {
        let operation = Operation { key: key.into(), value: value.map(Into::into), expects };
        Ok(match self.commit(lease, &[operation]).await? {
            Outcome::Done(revision) => Some(revision),
            Outcome::GuardFailed(_) => None,
        })
    }

    /// Deletes a key unconditionally, and returns its previous value.
    pub(super) async fn delete_key(&mut self, key: &str) -> Result<Option<String>, CallError> {
        let key = key.to_owned();
        let response = self
            .call("delete a key", move |client| async move {
                client.kv_client().delete(key, Some(DeleteOptions::new().with_prev_key())).await
            })
            .await?;

        let previous = response.prev_kvs().first();
        Ok(previous.map(|kv| String::from_utf8_lossy(kv.value()).into_owned()))
    }
}

fn to_txn_op(operation: &Operation, lease: i64) -> TxnOp {
    let key = operation.key.as_bytes();
    match &operation.value {
        Some(value) if lease == 0 => TxnOp::put(key, value.as_bytes(), None),
        Some(value) => TxnOp::put(key, value.as_bytes(), Some(PutOptions::new().with_lease(lease))),
        None => TxnOp::delete(key, None),
    }
}
