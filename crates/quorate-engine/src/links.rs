//! Reads the [connections](quorate_plan::links) between members, and renews those that etcd wrongly reports as down.

use futures::future::join_all;
use jiff::Timestamp;
use quorate_etcd::{IdleStream, MemberClient};
use quorate_plan::{World, links};

use super::{observe::Clients, platform::Platform};

/// Asks the followers for their connections, when a decision depends on them.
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

/// Makes the member of `client` dial the serving followers that it has marked as inactive. The next attempt of the
/// membership change reports a lasting failure.
pub(super) async fn reconnect(
    platform: &impl Platform,
    clients: &Clients,
    world: &World,
    client: &MemberClient,
) {
    let report = clients.responding(world).find(|(_, other)| other.endpoint() == client.endpoint());
    let (Some((peer, _)), Ok(active)) = (report, quorate_etcd::active_peers(client).await) else { return };
    join_all(links::marked_inactive(world, peer, &active).into_iter().map(|(member, follower)| async move {
        let Some(client) = clients.get(&member.name) else { return };
        let stream =
            IdleStream { cluster_id: peer.cluster_id, follower, version: member.version, peer: peer.id };
        match platform.reopen_stream(&member.name, client, stream).await {
            Ok(()) => {
                tracing::info!(member = %member.name, "reconnected a member that etcd had marked as inactive")
            }
            Err(error) => tracing::debug!(member = %member.name, %error, "failed to reconnect the member"),
        }
    }))
    .await;
}
