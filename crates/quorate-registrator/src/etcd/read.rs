//! Reads keys from etcd: a whole prefix at startup, and individual keys to check them afterwards.

use std::sync::Arc;

use etcd_client::{GetOptions, KeyValue, Txn, TxnOp, TxnOpResponse};

use super::{
    error::CallError,
    ownership::{Evidence, Ownership},
    store::Store,
};
use crate::diff::{MAX_OPERATIONS, Owner};

/// The page size of a keys-only range request.
const PAGE: i64 = 2_000;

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
    /// Lists the keys under `prefix` that belong to this host, judging by their names and leases only.
    pub(super) async fn keys(
        &mut self,
        ownership: &Ownership,
        prefix: &str,
    ) -> Result<Vec<String>, CallError> {
        let mut mine = Vec::new();
        let mut from = prefix.as_bytes().to_vec();
        let end = range_end(prefix);
        loop {
            let (start, end) = (from.clone(), end.clone());
            let page = self
                .call("list the keys", move |client| async move {
                    let options = GetOptions::new().with_range(end).with_limit(PAGE).with_keys_only();
                    let mut kv = client.kv_client().max_decoding_message_size(MAX_RESPONSE_BYTES);
                    kv.get(start, Some(options)).await
                })
                .await?;
            for kv in page.kvs() {
                let key = String::from_utf8_lossy(kv.key());
                if ownership.of(&key, kv.lease(), Evidence::default()) != Owner::Foreign {
                    mine.push(key.into_owned());
                }
            }
            match page.kvs().last() {
                Some(last) if page.more() => {
                    from = last.key().to_vec();
                    from.push(0);
                }
                _ => return Ok(mine),
            }
        }
    }

    /// Reads the current state of the given keys.
    pub(super) async fn get(&mut self, keys: &[String]) -> Result<KeyStates, CallError> {
        let mut found = Vec::new();
        for chunk in keys.chunks(MAX_OPERATIONS) {
            let gets: Vec<TxnOp> = chunk.iter().map(|key| TxnOp::get(key.as_str(), None)).collect();
            let response = self
                .call("read the keys", move |client| async move {
                    let mut kv = client.kv_client().max_decoding_message_size(MAX_RESPONSE_BYTES);
                    kv.txn(Txn::new().and_then(gets)).await
                })
                .await?;
            found.extend(key_states(chunk.iter().map(String::as_str), response.op_responses()));
        }
        Ok(found)
    }
}

/// Pairs each key with the response to its `get` operation.
pub(super) fn key_states<'a>(
    keys: impl Iterator<Item = &'a str>,
    responses: Vec<TxnOpResponse>,
) -> KeyStates {
    let found = |kv: &KeyValue| KeyState {
        value: String::from_utf8_lossy(kv.value()).into(),
        revision: kv.mod_revision(),
        lease: kv.lease(),
    };
    keys.zip(responses)
        .filter_map(|(key, response)| match response {
            TxnOpResponse::Get(got) => Some((Arc::from(key), got.kvs().first().map(found))),
            _ => None,
        })
        .collect()
}

/// Returns the range end that selects all keys with `prefix`.
fn range_end(prefix: &str) -> Vec<u8> {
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
