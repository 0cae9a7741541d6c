//! Asks the peers of a starting member for their member lists. A peer serves `/members` as soon as it can take part in
//! the initial corruption check, also without a quorum.

use std::time::Duration;

use quorate_etcd::{PeerMember, http::Http};
use quorate_plan::initial_check;

/// Returns the member list of a peer, or `None` if it does not serve one in time.
pub async fn member_list(http: &Http, peer_url: String, timeout: Duration) -> Option<Vec<PeerMember>> {
    let reply = http.get(&format!("{peer_url}/members"), timeout).await.ok()?;
    if reply.status != 200 {
        return None;
    }
    PeerMember::list(&reply.body).ok()
}

/// Returns whether the peers that have served these lists are a quorum.
pub fn are_quorum(lists: &[Vec<PeerMember>]) -> bool {
    let members = lists.iter().map(Vec::len).max().unwrap_or_default();
    initial_check::has_quorum(lists.len(), members)
}
