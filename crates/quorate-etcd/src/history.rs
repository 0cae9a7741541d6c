//! Watches the changes to all keys in revision order.

mod split;

use etcd_client::{Channel, Client, EventType, GetOptions, WatchOptions, WatchResponse, WatchStream};
use quorate_plan::ClusterId;
use tokio::time::{Instant, timeout_at};
use tower::{ServiceExt, util::BoxCloneSyncService};

use super::{Call, Failure, MemberClient, client::Result, connection::Connection};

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
pub enum WatchEvent {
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

/// A watch on all keys. Its memory does not depend on how many changes etcd sends at once.
pub struct History {
    member: String,
    stream: WatchStream,
    last_message: Instant,
    revision: i64,
}

impl MemberClient {
    /// Starts watching all keys from revision `from`, on a separate connection.
    ///
    /// # Errors
    /// Fails if the watch cannot be created.
    pub async fn history(&self, from: i64) -> Result<History> {
        let member = self.inner.endpoint.client_url.clone();
        let to_failure = |error| Failure::from_client_error(Call::Watch, &member, &error);
        let connection = Connection::logged_in(&member, self.inner.http.credentials())
            .await
            .map_err(to_failure)?;
        let channel = (*connection.raw).map_response(split::into_small_messages);
        let channel = Channel::Custom(BoxCloneSyncService::new(channel));
        let client = Client::from_channel(channel, None).await.map_err(to_failure)?;

        // The size of a value is limited only by the cluster's settings, which are unknown here.
        let mut watch = client.watch_client().max_decoding_message_size(usize::MAX);
        // No fragments: etcd cuts them in quadratic time, and takes minutes for the deletion of 100,000 keys.
        let options = WatchOptions::new().with_all_keys().with_start_revision(from);
        let result = tokio::time::timeout(Call::Watch.deadline(), watch.watch("", Some(options))).await;
        let stream = result
            .map_err(|_| Failure::timed_out(Call::Watch, &member))?
            .map_err(to_failure)?;
        Ok(History { member, stream, last_message: Instant::now(), revision: 0 })
    }

    /// Returns the cluster ID and the current revision, with a linearizable read.
    ///
    /// # Errors
    /// Returns a classified [`Failure`].
    pub async fn revision(&self) -> Result<(ClusterId, i64)> {
        let options = GetOptions::new().with_count_only();
        let response = self
            .grpc(Call::Get, async move |mut etcd| etcd.kv.get("/", Some(options)).await)
            .await?;

        let Some(header) = response.header() else {
            let member = &self.inner.endpoint.client_url;
            return Err(Failure::unexpected_response(
                Call::Get,
                member,
                "the response has no header".to_owned(),
            ));
        };
        Ok((ClusterId(header.cluster_id()), header.revision()))
    }
}

impl History {
    /// Returns the member's revision as of the last message.
    pub fn revision(&self) -> i64 {
        self.revision
    }

    /// Requests a progress notification, which arrives as [`WatchEvent::UpToDate`].
    ///
    /// # Errors
    /// Fails if the connection is broken.
    pub async fn request_progress(&mut self) -> Result<()> {
        let result = self.stream.request_progress().await;
        result.map_err(|error| Failure::from_client_error(Call::Watch, &self.member, &error))
    }

    /// Returns the next message. This method is cancel safe.
    ///
    /// # Errors
    /// Fails if the member times out, has no leader or stops, or if the changes were compacted.
    pub async fn next(&mut self) -> std::result::Result<WatchEvent, HistoryError> {
        loop {
            let deadline = self.last_message + Call::Watch.deadline();
            let response = timeout_at(deadline, self.stream.message()).await;
            let response = response.map_err(|_| Failure::timed_out(Call::Watch, &self.member))?;
            let response =
                response.map_err(|error| Failure::from_client_error(Call::Watch, &self.member, &error))?;

            self.last_message = Instant::now();
            let Some(response) = response else {
                return Err(self.ended("the member is stopping"));
            };
            if let Some(header) = response.header() {
                self.revision = header.revision();
            }

            if response.compact_revision() > 0 {
                return Err(HistoryError::Compacted(response.compact_revision()));
            }
            if response.canceled() {
                return Err(self.ended(response.cancel_reason()));
            }

            let is_end_of_split_message = response.events().is_empty() && response.header().is_none();
            if response.created() || is_end_of_split_message {
                continue;
            }

            if response.events().is_empty() {
                return Ok(WatchEvent::UpToDate);
            }
            return Ok(WatchEvent::Changes(changes(&response)));
        }
    }

    fn ended(&self, reason: &str) -> HistoryError {
        Failure::unexpected_response(Call::Watch, &self.member, format!("the watch ended: {reason}")).into()
    }
}

fn changes(response: &WatchResponse) -> Vec<(i64, Change)> {
    response
        .events()
        .iter()
        .filter_map(|event| {
            let pair = event.kv()?;
            let value = match event.event_type() {
                EventType::Put => Some(pair.value().to_vec()),
                EventType::Delete => None,
            };
            Some((pair.mod_revision(), Change { key: pair.key().to_vec(), value, lease: pair.lease() }))
        })
        .collect()
}
