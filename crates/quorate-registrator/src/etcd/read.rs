//! Reads keys from etcd: a whole prefix at startup, and individual keys to check them afterwards.

use std::sync::Arc;

use etcd_client::{GetOptions, KeyValue, Txn, TxnOp, TxnOpResponse};

use super::{
    error::CallError,
    ownership::{Evidence, Ownership},
    store::Store,
};
use crate::diff::{MAX_OPERATIONS, Owner};

/// The page size of a range request.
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
        self.scan(prefix, range_end(prefix), GetOptions::new().with_keys_only(), |key, state| {
            if ownership.of(key, state.lease, Evidence::default()) != Owner::Foreign {
                mine.push(key.to_owned());
            }
        })
        .await?;
        Ok(mine)
    }

    /// Visits the keys from `start` up to, but not including, `end`.
    pub(super) async fn scan(
        &mut self,
        start: &str,
        end: Vec<u8>,
        options: GetOptions,
        mut visit: impl FnMut(&str, KeyState),
    ) -> Result<(), CallError> {
        let mut from = start.as_bytes().to_vec();
        let options = options.with_range(end).with_limit(PAGE);
        loop {
            let (start, options) = (from.clone(), options.clone());
            let page = self
                .call("list the keys", move |client| async move {
                    let mut kv = client.kv_client().max_decoding_message_size(MAX_RESPONSE_BYTES);
                    kv.get(start, Some(options)).await
                })
                .await?;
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
        Ok(self.get(&[key.to_owned()]).await?.into_iter().find_map(|(_, found)| found))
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
            TxnOpResponse::Get(got) => Some((Arc::from(key), got.kvs().first().map(key_state))),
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
