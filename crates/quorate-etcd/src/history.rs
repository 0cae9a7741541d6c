//! Watches the changes to all keys in revision order, and replays them on another cluster.

use std::{collections::HashSet, time::Duration};

use etcd_client::{
    DeleteOptions, EventType, LeaseGrantOptions, PutOptions, Txn, TxnOp, WatchOptions, WatchResponse,
    WatchStream,
};
use tokio::time::{Instant, sleep, timeout_at};

use super::{Call, Class, Failure, MemberClient, client::Result, connection::Connection};

/// The interval for checking whether a member has applied a large revision.
const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// A put or delete of one key. Change logs store this message, so its field tags must not change.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Change {
    /// The key that changed.
    #[prost(bytes = "vec", tag = "1")]
    pub key: Vec<u8>,
    /// The new value, or `None` if the key was deleted.
    #[prost(bytes = "vec", optional, tag = "2")]
    pub value: Option<Vec<u8>>,
    /// The ID of the key's lease, or 0.
    #[prost(int64, tag = "3")]
    pub lease: i64,
}

/// A message from a [`History`] watch.
#[derive(Debug, Clone, PartialEq)]
pub enum News {
    /// Changes with their revisions, in order. The last revision may continue in the next message.
    Changes(Vec<(i64, Change)>),
    /// The member has sent all changes so far.
    UpToDate,
}

/// The reason why a [`History`] watch ended.
#[derive(Debug, thiserror::Error)]
pub enum HistoryError {
    /// The watch failed.
    #[error(transparent)]
    Etcd(#[from] Failure),
    /// The next changes were compacted before they could be read.
    #[error("the changes up to revision {0} have been compacted")]
    Compacted(i64),
}

/// A watch on all keys.
pub struct History {
    member: String,
    stream: WatchStream,
    last_message: Instant,
}

impl MemberClient {
    /// Starts watching all keys from revision `from`, on a separate connection.
    ///
    /// # Errors
    /// Fails if the watch cannot be created.
    pub async fn history(&self, from: i64) -> Result<History> {
        let member = self.inner.endpoint.client_url.clone();
        let failed = |error| Failure::of_client(Call::Watch, &member, &error);
        let connection =
            Connection::logged_in(&member, self.inner.http.credentials()).await.map_err(failed)?;
        // The size of a revision is limited only by the cluster's settings, which are unknown here.
        let mut watch = connection.watch.max_decoding_message_size(usize::MAX);
        let options = WatchOptions::new().with_all_keys().with_start_revision(from).with_fragment();
        let result = tokio::time::timeout(Call::Watch.deadline(), watch.watch("", Some(options))).await;
        let stream = result.map_err(|_| Failure::no_answer(Call::Watch, &member))?.map_err(failed)?;
        Ok(History { member, stream, last_message: Instant::now() })
    }

    /// Returns the granted TTL of a lease in seconds, or `None` if the lease has expired.
    ///
    /// # Errors
    /// Returns a classified [`Failure`].
    pub async fn lease_time(&self, id: i64) -> Result<Option<i64>> {
        let answer =
            self.grpc(Call::LeaseTime, async move |mut etcd| etcd.lease.time_to_live(id, None).await).await?;
        Ok((answer.ttl() >= 0).then(|| answer.granted_ttl()))
    }

    /// Returns the IDs of all leases.
    ///
    /// # Errors
    /// Returns a classified [`Failure`].
    pub async fn lease_ids(&self) -> Result<Vec<i64>> {
        let answer = self.grpc(Call::Leases, async move |mut etcd| etcd.lease.leases().await).await?;
        Ok(answer.leases().iter().map(etcd_client::LeaseStatus::id).collect())
    }

    /// Grants a lease with this ID and a TTL of `time` seconds.
    ///
    /// # Errors
    /// Returns a classified [`Failure`].
    pub async fn grant(&self, id: i64, time: i64) -> Result<()> {
        let options = LeaseGrantOptions::new().with_id(id);
        self.change(Call::Replay, async move |mut etcd| etcd.lease.grant(time, Some(options)).await).await
    }

    /// Renews a lease during a replay.
    ///
    /// # Errors
    /// Returns a classified [`Failure`].
    pub async fn renew(&self, id: i64) -> Result<()> {
        self.change(Call::Replay, async move |mut etcd| etcd.lease.keep_alive(id).await).await
    }

    /// Applies the changes of one revision in a transaction, and returns the resulting revision.
    ///
    /// # Errors
    /// Returns a classified [`Failure`].
    pub async fn replay(&self, revision: i64, changes: Vec<Change>) -> Result<i64> {
        let deadline = Instant::now() + Call::Replay.deadline();
        let all = transaction(changes);
        // The response has about 12 bytes for each key, and one revision can delete millions of keys.
        let call = async move |etcd: Connection| etcd.kv.max_decoding_message_size(usize::MAX).txn(all).await;
        match self.grpc(Call::Replay, call).await {
            // etcd times out a request after seven seconds but continues to apply it.
            Err(failure) if failure.class == Class::Ambiguous => {
                timeout_at(deadline, self.reached(revision)).await.map_err(|_| failure)
            }
            answer => Ok(self.identity(Call::Replay, answer?.header())?.2),
        }
    }

    /// Waits until the member has reached `revision`, and returns its current revision.
    async fn reached(&self, revision: i64) -> i64 {
        loop {
            match self.report_of_ready().await {
                Ok(report) if report.revision >= revision => return report.revision,
                _ => sleep(POLL_INTERVAL).await,
            }
        }
    }
}

impl History {
    /// Requests a progress notification, which arrives as [`News::UpToDate`].
    ///
    /// # Errors
    /// Fails if the connection is broken.
    pub async fn ask(&mut self) -> Result<()> {
        let result = self.stream.request_progress().await;
        result.map_err(|error| Failure::of_client(Call::Watch, &self.member, &error))
    }

    /// Returns the next message. This method is cancel safe.
    ///
    /// # Errors
    /// Fails if the member times out, has no leader or stops, or if the changes were compacted.
    pub async fn next(&mut self) -> std::result::Result<News, HistoryError> {
        loop {
            let silent = self.last_message + Call::Watch.deadline();
            let answer = timeout_at(silent, self.stream.message()).await;
            let answer = answer.map_err(|_| Failure::no_answer(Call::Watch, &self.member))?;
            let answer = answer.map_err(|error| Failure::of_client(Call::Watch, &self.member, &error))?;
            self.last_message = Instant::now();
            let ended =
                |why: &str| Failure::nonsense(Call::Watch, &self.member, format!("the watch ended: {why}"));
            match answer {
                None => return Err(ended("the member is stopping").into()),
                Some(answer) if answer.compact_revision() > 0 => {
                    return Err(HistoryError::Compacted(answer.compact_revision()));
                }
                Some(answer) if answer.canceled() => return Err(ended(answer.cancel_reason()).into()),
                Some(answer) if answer.created() => {}
                Some(answer) if answer.events().is_empty() => return Ok(News::UpToDate),
                Some(answer) => return Ok(News::Changes(changes(&answer))),
            }
        }
    }
}

/// Builds the transaction that reproduces one revision.
///
/// etcd rejects a transaction that puts and deletes the same key (`checkIntervals`), with two exceptions that
/// clients can also use: the delete has an open-ended range, or it comes later and in a nested transaction.
fn transaction(changes: Vec<Change>) -> Txn {
    let (mut put_later, mut deleted_later) = (HashSet::new(), HashSet::new());
    let (mut operations, mut nested) = (Vec::with_capacity(changes.len()), false);
    for Change { key, value, lease } in changes.iter().rev() {
        operations.push(match value {
            Some(value) => {
                put_later.insert(key);
                nested |= deleted_later.contains(key);
                TxnOp::put(key.clone(), value.clone(), Some(PutOptions::new().with_lease(*lease)))
            }
            None => {
                deleted_later.insert(key);
                TxnOp::delete(
                    key.clone(),
                    put_later.contains(key).then(|| DeleteOptions::new().with_from_key()),
                )
            }
        });
    }
    let wrap = |operation| if nested { TxnOp::txn(Txn::new().and_then([operation])) } else { operation };
    Txn::new().and_then(operations.into_iter().rev().map(wrap).collect::<Vec<_>>())
}

fn changes(answer: &WatchResponse) -> Vec<(i64, Change)> {
    let events = answer.events().iter().filter_map(|event| Some((event.event_type(), event.kv()?)));
    let change = |(kind, pair): (EventType, &etcd_client::KeyValue)| {
        let value = (kind == EventType::Put).then(|| pair.value().to_vec());
        (pair.mod_revision(), Change { key: pair.key().to_vec(), value, lease: pair.lease() })
    };
    events.map(change).collect()
}
