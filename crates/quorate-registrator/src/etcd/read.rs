//! Reads keys from etcd: a whole prefix at startup, and individual keys to check them afterwards.

use std::sync::Arc;

use etcd_client::{GetOptions, KeyValue, Txn, TxnOp, TxnOpResponse};

use super::{
    error::{CallError, Kind},
    store::Store,
};
use crate::diff::MAX_OPERATIONS;

/// The largest page of a range request.
const PAGE: i64 = 512;

/// The maximum response size in bytes. It must fit 128 values of 64 KiB.
pub(super) const MAX_RESPONSE_BYTES: usize = 16 * 1024 * 1024;

/// The state of a key in etcd.
#[derive(Debug, Clone)]
pub(super) struct KeyState {
    pub(super) value: Arc<str>,
    /// The modification revision.
    pub(super) revision: i64,
    /// The lease ID, or 0 if the key has no lease.
    pub(super) lease: i64,
}

/// The requested keys, each with its state, or `None` if the key does not exist.
pub(super) type KeyStates = Vec<(Arc<str>, Option<KeyState>)>;

impl Store {
    /// Visits the keys under a prefix.
    pub(super) async fn scan_prefix(
        &mut self,
        prefix: &str,
        visit: impl FnMut(&str, KeyState),
    ) -> Result<(), CallError> {
        // etcd rejects an empty key.
        let start = if prefix.is_empty() { "\0" } else { prefix };
        self.scan(start, range_end(prefix), visit).await
    }

    /// Visits the keys from `start` up to, but not including, `end`. Always reads the values, because etcd 3.7
    /// otherwise omits the leases.
    pub(super) async fn scan(
        &mut self,
        start: &str,
        end: Vec<u8>,
        mut visit: impl FnMut(&str, KeyState),
    ) -> Result<(), CallError> {
        let mut from = start.as_bytes().to_vec();
        let mut limit = PAGE;

        loop {
            let start = from.clone();
            let options = GetOptions::new().with_range(end.clone()).with_limit(limit);
            let page = self
                .call("list the keys", move |client| async move {
                    let mut kv = client.kv_client().max_decoding_message_size(MAX_RESPONSE_BYTES);
                    kv.get(start, Some(options)).await
                })
                .await;

            let page = match page {
                // Other writers' values can have any size.
                Err(error) if error.kind == Kind::Refused && limit > 1 => {
                    limit = (limit / 8).max(1);
                    continue;
                }
                page => page?,
            };
            limit = PAGE.min(limit * 2);

            for kv in page.kvs() {
                visit(&String::from_utf8_lossy(kv.key()), key_state(kv));
            }

            match page.kvs().last() {
                Some(last) if page.more() => {
                    from = last.key().to_vec();
                    from.push(0);
                }
                _ => return Ok(()),
            }
        }
    }

    /// Reads the current state of one key.
    pub(super) async fn get_one(&mut self, key: &str) -> Result<Option<KeyState>, CallError> {
        let responses = self.apply_each("read a key", &[TxnOp::get(key, None)]).await?;
        let responses = responses.into_iter().collect::<Result<_, _>>()?;

        let states = key_states([key].into_iter(), responses);
        Ok(states.into_iter().find_map(|(_, state)| state))
    }

    /// Reads the current state of the given keys. Omits a key that etcd refuses to read.
    pub(super) async fn get(&mut self, keys: Vec<Arc<str>>) -> Result<KeyStates, CallError> {
        let mut states = Vec::new();
        for chunk in keys.chunks(MAX_OPERATIONS) {
            let gets: Vec<TxnOp> = chunk.iter().map(|key| TxnOp::get(&**key, None)).collect();
            let responses = self.apply_each("read the keys", &gets).await?;
            for (key, response) in chunk.iter().zip(responses) {
                if let Ok(TxnOpResponse::Get(response)) = response {
                    states.push((key.clone(), response.kvs().first().map(key_state)));
                }
            }
        }

        Ok(states)
    }

    /// Applies independent operations in as few transactions as etcd accepts, and returns the result of each.
    pub(super) async fn apply_each(
        &mut self,
        description: &'static str,
        operations: &[TxnOp],
    ) -> Result<Vec<Result<TxnOpResponse, CallError>>, CallError> {
        let mut parts = Vec::from_iter(operations.rchunks(MAX_OPERATIONS));
        let mut results = Vec::new();

        while let Some(part) = parts.pop() {
            let txn = Txn::new().and_then(part);
            let response = self.call(description, move |client| async move {
                client.kv_client().max_decoding_message_size(MAX_RESPONSE_BYTES).txn(txn).await
            });

            match response.await {
                Ok(response) => results.extend(response.op_responses().into_iter().map(Ok)),
                Err(error) if !error.kind.is_rejection() => return Err(error),
                Err(error) if part.len() == 1 => results.push(Err(error)),
                Err(_) => parts.extend(part.rchunks(part.len().div_ceil(2))),
            }
        }

        Ok(results)
    }
}

fn key_state(kv: &KeyValue) -> KeyState {
    KeyState {
        value: String::from_utf8_lossy(kv.value()).into(),
        revision: kv.mod_revision(),
        lease: kv.lease(),
    }
}

/// Pairs each key with the response to its `get` operation.
pub(super) fn key_states<'a>(
    keys: impl Iterator<Item = &'a str>,
    responses: Vec<TxnOpResponse>,
) -> KeyStates {
    keys.zip(responses)
        .filter_map(|(key, response)| match response {
            TxnOpResponse::Get(response) => Some((Arc::from(key), response.kvs().first().map(key_state))),
            _ => None,
        })
        .collect()
}

/// Returns the range end that selects all keys with `prefix`.
pub(super) fn range_end(prefix: &str) -> Vec<u8> {
    let mut end = prefix.as_bytes().to_vec();
    while let Some(last) = end.pop() {
        if last < u8::MAX {
            end.push(last + 1);
            return end;
        }
    }

    // An empty prefix selects all keys.
    vec![0]
}
