//! What happens to the keys of a cluster, one revision after the other: told as it happens, and done again elsewhere.

use std::{collections::HashSet, time::Duration};

use etcd_client::{
    DeleteOptions, EventType, LeaseGrantOptions, PutOptions, Txn, TxnOp, WatchOptions, WatchResponse,
    WatchStream,
};
use tokio::time::{Instant, sleep, timeout_at};

use super::{Call, Class, Failure, MemberClient, client::Result, connection::Connection};

/// How often a member is asked whether it has applied a large revision.
const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// What became of a key. Logs of changes hold it in this form, so its numbers stay what they are.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Change {
    /// The key.
    #[prost(bytes = "vec", tag = "1")]
    pub key: Vec<u8>,
    /// Its value; absent once it is deleted.
    #[prost(bytes = "vec", optional, tag = "2")]
    pub value: Option<Vec<u8>>,
    /// The lease that it is attached to, or 0.
    #[prost(int64, tag = "3")]
    pub lease: i64,
}

/// What a member tells of its keys.
#[derive(Debug, Clone, PartialEq)]
pub enum News {
    /// Changes with their revisions, in order. More of the last revision may follow.
    Changes(Vec<(i64, Change)>),
    /// Nothing else is on its way.
    UpToDate,
}

/// Why the changes come to an end.
#[derive(Debug, thiserror::Error)]
pub enum HistoryError {
    /// The member does not tell them.
    #[error(transparent)]
    Etcd(#[from] Failure),
    /// Some are not known any more.
    #[error("changes up to revision {0} are compacted")]
    Compacted(i64),
}

/// The changes of all keys from a revision on.
pub struct History {
    member: String,
    stream: WatchStream,
    heard: Instant,
}

impl MemberClient {
    /// Begins to follow all keys from a revision on, over a connection of its own.
    ///
    /// # Errors
    /// When the member does not answer.
    pub async fn history(&self, from: i64) -> Result<History> {
        let member = self.inner.endpoint.client_url.clone();
        let failed = |error| Failure::of_client(Call::Watch, &member, &error);
        let connection =
            Connection::logged_in(&member, self.inner.http.credentials()).await.map_err(failed)?;
        // A revision may be as large as the cluster allows, which nobody here knows.
        let mut watch = connection.watch.max_decoding_message_size(usize::MAX);
        let options = WatchOptions::new().with_all_keys().with_start_revision(from).with_fragment();
        let asked = tokio::time::timeout(Call::Watch.deadline(), watch.watch("", Some(options))).await;
        let stream = asked.map_err(|_| Failure::no_answer(Call::Watch, &member))?.map_err(failed)?;
        Ok(History { member, stream, heard: Instant::now() })
    }

    /// The full time of a lease, in seconds; none when it has run out.
    ///
    /// # Errors
    /// When the member does not answer.
    pub async fn lease_time(&self, id: i64) -> Result<Option<i64>> {
        let answer =
            self.grpc(Call::LeaseTime, async move |mut etcd| etcd.lease.time_to_live(id, None).await).await?;
        Ok((answer.ttl() >= 0).then(|| answer.granted_ttl()))
    }

    /// The IDs of all leases.
    ///
    /// # Errors
    /// When the member does not answer.
    pub async fn lease_ids(&self) -> Result<Vec<i64>> {
        let answer = self.grpc(Call::Leases, async move |mut etcd| etcd.lease.leases().await).await?;
        Ok(answer.leases().iter().map(etcd_client::LeaseStatus::id).collect())
    }

    /// Grants a lease with this ID and time in seconds.
    ///
    /// # Errors
    /// By class.
    pub async fn grant(&self, id: i64, time: i64) -> Result<()> {
        let options = LeaseGrantOptions::new().with_id(id);
        self.change(Call::Replay, async move |mut etcd| etcd.lease.grant(time, Some(options)).await).await
    }

    /// Gives a lease its full time again.
    ///
    /// # Errors
    /// By class.
    pub async fn renew(&self, id: i64) -> Result<()> {
        self.change(Call::Replay, async move |mut etcd| etcd.lease.keep_alive(id).await).await
    }

    /// Does again what happened in one revision, and gives the revision that it has here.
    ///
    /// # Errors
    /// By class.
    pub async fn replay(&self, revision: i64, changes: Vec<Change>) -> Result<i64> {
        let deadline = Instant::now() + Call::Replay.deadline();
        let all = transaction(changes);
        // The answer has a dozen bytes for each key, and one revision may delete millions.
        let call = async move |etcd: Connection| etcd.kv.max_decoding_message_size(usize::MAX).txn(all).await;
        match self.grpc(Call::Replay, call).await {
            // etcd stops waiting for a request after seven seconds, and goes on applying it.
            Err(failure) if failure.class == Class::Ambiguous => {
                timeout_at(deadline, self.reached(revision)).await.map_err(|_| failure)
            }
            answer => Ok(self.identity(Call::Replay, answer?.header())?.2),
        }
    }

    /// Waits until the member has a revision, and gives the one that it has then.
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
    /// Has the member say [`News::UpToDate`] once that is true.
    ///
    /// # Errors
    /// When the connection is broken.
    pub async fn ask(&mut self) -> Result<()> {
        let asked = self.stream.request_progress().await;
        asked.map_err(|error| Failure::of_client(Call::Watch, &self.member, &error))
    }

    /// What the member tells next. Nothing is lost when this is given up.
    ///
    /// # Errors
    /// When the member is silent for too long, without a leader or stopped, or the changes are compacted.
    pub async fn next(&mut self) -> std::result::Result<News, HistoryError> {
        loop {
            let silent = self.heard + Call::Watch.deadline();
            let answer = timeout_at(silent, self.stream.message()).await;
            let answer = answer.map_err(|_| Failure::no_answer(Call::Watch, &self.member))?;
            let answer = answer.map_err(|error| Failure::of_client(Call::Watch, &self.member, &error))?;
            self.heard = Instant::now();
            let ended = |why: &str| Failure::nonsense(Call::Watch, &self.member, format!("it ended: {why}"));
            match answer {
                None => return Err(ended("the member stops").into()),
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

/// etcd refuses a transaction that puts and deletes one key (`checkIntervals`), but for two forms that its clients can use too: the
/// delete is of all keys from one on, or it comes later and in a nested transaction.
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
    let wrap = |one| if nested { TxnOp::txn(Txn::new().and_then([one])) } else { one };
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
