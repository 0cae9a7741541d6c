//! Moves leadership to a chosen member, because the course of a change depends on which member is the leader.

use quorate_etcd::{Endpoint, MemberClient, http::Http};
use quorate_plan::MemberId;

use crate::up::Up;

/// Makes the youngest member the leader. A scale-down removes that member first.
pub fn lead_by_youngest(up: &Up) {
    if let Some(name) = by_age(up).pop() {
        lead(up, &name);
    }
}

/// Makes the oldest member the leader. A scale-down removes that member last.
pub fn lead_by_oldest(up: &Up) {
    lead(up, &by_age(up)[0]);
}

/// Returns the member names, oldest first.
fn by_age(up: &Up) -> Vec<String> {
    let mut names = up.names();
    names.sort_by_key(|name| {
        let text = std::fs::read_to_string(up.member_dir(name).join("member.yaml")).unwrap();
        text.lines().find(|line| line.starts_with("created: ")).unwrap().to_owned()
    });
    names
}

/// Transfers leadership to a member and waits until the status reports the new leader.
pub fn lead(up: &Up, name: &str) {
    let leader = up.leader();
    if leader == name {
        return;
    }

    let id = up.member(name).unwrap().id.unwrap();
    let id = MemberId(u64::from_str_radix(&id, 16).unwrap());
    let leader = up.member(&leader).unwrap();
    let endpoint = Endpoint { client_url: leader.client_url, peer_url: leader.peer_url, metrics_url: None };

    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    runtime.block_on(async {
        let client = MemberClient::new(endpoint, Http::new(), None);
        client.move_leader(id).await.unwrap();
    });

    up.wait("the chosen member is the leader", crate::HANG_TIMEOUT, |status| {
        status.leader.as_deref() == Some(name)
    });
}
