//! Asks the followers for their [connections](quorate_plan::links), when a decision depends on them.

use futures::future::join_all;
use jiff::Timestamp;
use quorate_plan::{World, links};

use super::observe::Clients;

pub(super) async fn observe(world: &mut World, clients: &Clients) {
    let due = links::due(world, Timestamp::now());
    let members = world.incarnations.iter_mut().filter(|member| due.contains(&member.name));
    join_all(members.map(|member| async move {
        let Some(client) = clients.get(&member.name) else { return };
        let peers = quorate_etcd::active_peers(client).await.inspect_err(|error| {
            tracing::debug!(member = %member.name, %error, "failed to read the member's connections");
        });
        // An error proves no connection. The other end can still prove one.
        member.active_peers = Some(peers.unwrap_or_default());
    }))
    .await;
}
