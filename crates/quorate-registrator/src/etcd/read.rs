//! Reading keys: all under a prefix once, at the start; some of them again when a guard did not hold.

use std::sync::Arc;

use etcd_client::{GetOptions, KeyValue, Txn, TxnOp, TxnOpResponse};

use super::{
    ownership::{Evidence, Ownership},
    store::Store,
    trouble::Trouble,
};
use crate::diff::{MOST_OPERATIONS, Owner};

/// How many keys are read at once, without their values.
const PAGE: i64 = 2_000;

/// The largest answer that is taken, in bytes: 128 values of 64 KiB.
pub(super) const LARGEST_ANSWER: usize = 16 * 1024 * 1024;

/// A key as etcd has it.
#[derive(Debug, Clone)]
pub(super) struct Found {
    pub(super) value: Arc<str>,
    /// The revision it was last written at.
    pub(super) revision: i64,
    /// The lease it is on; 0 without one.
    pub(super) lease: i64,
}

/// Keys that were asked for; nothing beside those that are not there.
pub(super) type Looked = Vec<(Arc<str>, Option<Found>)>;

impl Store {
    /// The keys below a prefix that are this host's, as far as keys and leases tell.
    pub(super) async fn keys(&mut self, ownership: &Ownership, prefix: &str) -> Result<Vec<String>, Trouble> {
        let mut mine = Vec::new();
        let mut from = prefix.as_bytes().to_vec();
        let end = range_end(prefix);
        loop {
            let (start, end) = (from.clone(), end.clone());
            let page = self
                .call("read the keys", move |client| async move {
                    let options = GetOptions::new().with_range(end).with_limit(PAGE).with_keys_only();
                    let mut kv = client.kv_client().max_decoding_message_size(LARGEST_ANSWER);
                    kv.get(start, Some(options)).await
                })
                .await?;
            for one in page.kvs() {
                let key = String::from_utf8_lossy(one.key());
                if ownership.of(&key, one.lease(), Evidence::default()) != Owner::Foreign {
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

    /// Some keys as they are now.
    pub(super) async fn look(&mut self, keys: &[String]) -> Result<Looked, Trouble> {
        let mut found = Vec::new();
        for some in keys.chunks(MOST_OPERATIONS) {
            let gets: Vec<TxnOp> = some.iter().map(|key| TxnOp::get(key.as_str(), None)).collect();
            let answer = self
                .call("read keys", move |client| async move {
                    let mut kv = client.kv_client().max_decoding_message_size(LARGEST_ANSWER);
                    kv.txn(Txn::new().and_then(gets)).await
                })
                .await?;
            found.extend(found_in(some.iter().map(String::as_str), answer.op_responses()));
        }
        Ok(found)
    }
}

/// What the answers to `get`s say of their keys.
pub(super) fn found_in<'a>(keys: impl Iterator<Item = &'a str>, answers: Vec<TxnOpResponse>) -> Looked {
    let found = |one: &KeyValue| Found {
        value: String::from_utf8_lossy(one.value()).into(),
        revision: one.mod_revision(),
        lease: one.lease(),
    };
    keys.zip(answers)
        .filter_map(|(key, answer)| match answer {
            TxnOpResponse::Get(got) => Some((Arc::from(key), got.kvs().first().map(found))),
            _ => None,
        })
        .collect()
}

/// The end of the range of all keys that begin with a prefix.
fn range_end(prefix: &str) -> Vec<u8> {
    let mut end = prefix.as_bytes().to_vec();
    while let Some(last) = end.pop() {
        if last < u8::MAX {
            end.push(last + 1);
            return end;
        }
    }
    // No prefix: all keys there are.
    vec![0]
}
