//! Makes a member dial a peer again, without a restart of either.
//!
//! If a message to a peer's previous address fails after the peer has connected, etcd marks that peer as inactive until the
//! next connection (etcd#14523). Both members keep serving, but membership changes fail with `unhealthy cluster`.
//!
//! etcd has no API that clears the mark, so this module uses the peer protocol: a member keeps one stream of log entries for each
//! peer, and ends that stream when the same stream is requested again. The peer then dials at once. A peer that cannot connect
//! keeps its mark, so etcd's safety check still applies.

use std::time::Duration;

use http_body_util::Full;
use hyper::Request;
use quorate_plan::{ClusterId, MemberId, Side, version::EtcdVersion};
use serde::{Deserialize, Serialize};

use crate::{MemberClient, http::HttpError};

/// Allows for two connections between continents, and ends before a request to a guard times out.
const DEADLINE: Duration = Duration::from_secs(3);

/// The stream on which a follower would send log entries to a peer. Only a leader sends entries, so the stream is idle.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct IdleStream {
    /// The cluster of both members.
    pub cluster_id: ClusterId,
    /// The member that serves the stream.
    pub follower: MemberId,
    /// The follower's version.
    pub version: EtcdVersion,
    /// The member that dials the follower.
    pub peer: MemberId,
}

/// The reason why a stream may not have been reopened.
#[derive(Debug, thiserror::Error)]
pub enum ReopenError {
    /// The follower was not reached, or the peer did not dial in time.
    #[error(transparent)]
    Http(#[from] HttpError),
    /// The follower rejected the request.
    #[error("the peer URL responded with HTTP status {0}")]
    Rejected(u16),
}

impl IdleStream {
    /// Ends the stream, and returns once the peer has opened it again, which in turn ends the response to this request.
    ///
    /// # Errors
    /// Fails if the follower rejects the request, or the peer does not dial in time.
    pub async fn reopen(&self, follower: &MemberClient) -> Result<(), ReopenError> {
        let base_url = follower.endpoint().peer_url.trim_end_matches('/');
        let url = format!("{base_url}/raft/stream/msgapp/{}", self.peer);
        let request = Request::get(&url)
            .header("X-Etcd-Cluster-ID", self.cluster_id.to_string())
            .header("X-Raft-To", self.follower.to_string())
            .header("X-Server-Version", self.version.to_string())
            .body(Full::default())
            .map_err(|_| HttpError::Url(url))?;

        let reply = follower.inner.http.send_with_deadline(Side::Peer, request, DEADLINE).await?;
        match reply.status {
            200 => Ok(()),
            status => Err(ReopenError::Rejected(status)),
        }
    }
}
