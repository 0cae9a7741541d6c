//! The member list at `/members` of a peer URL. It needs no quorum and no etcd user, and may be stale.

use quorate_plan::{MemberId, MemberListEntry};
use serde::Deserialize;

/// An entry of the member list that a peer URL serves.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct PeerMember {
    /// The ID that etcd assigned to the member.
    pub id: u64,
    /// The member's name. An initial member always has one. For an added member it is empty until it starts.
    #[serde(default)]
    pub name: String,
    /// The advertised peer URLs.
    #[serde(default, rename = "peerURLs")]
    pub peer_urls: Vec<String>,
    /// The client URLs, which the member publishes when it starts. Empty before its first start.
    #[serde(default, rename = "clientURLs")]
    pub client_urls: Vec<String>,
    /// Whether the member is a non-voting learner.
    #[serde(default)]
    pub is_learner: bool,
}

impl PeerMember {
    /// Parses the body of a `/members` response.
    ///
    /// # Errors
    /// Fails if the body is not a JSON member list.
    pub fn list(body: &[u8]) -> serde_json::Result<Vec<Self>> {
        serde_json::from_slice(body)
    }
}

impl From<PeerMember> for MemberListEntry {
    fn from(member: PeerMember) -> Self {
        Self {
            id: MemberId(member.id),
            name: member.name,
            peer_urls: member.peer_urls,
            learner: member.is_learner,
        }
    }
}
