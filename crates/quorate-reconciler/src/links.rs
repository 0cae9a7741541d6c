//! Reads the [connections](quorate_plan::links) between members, when a decision depends on them.

use std::time::Duration;

use futures::future::join_all;
use jiff::Timestamp;
use quorate_etcd::{Class, Failure};
use quorate_plan::{Deferral, MemberId, Step, World, links};
use tokio::time::Instant;

use super::{
    act::StepError,
    observe::{Clients, preferred_client},
};

/// How long a reconnection is attempted before the membership change is attempted again.
const RECONNECT_PERIOD: Duration = Duration::from_secs(10);

/// Remembers which member last deferred a membership change, and when.
#[derive(Default)]
pub(super) struct Links(Option<(MemberId, Instant)>);

impl Links {
    /// Takes the result of a step into account.
    pub(super) fn record(
        &mut self,
        world: &World,
        clients: &Clients,
        step: &Step,
        result: &Result<(), StepError>,
    ) {
        let removed = match step {
            Step::AddLearner { .. } => None,
            Step::Remove { id, .. } | Step::Retire { id, .. } => Some(*id),
            Step::Reconnect { .. } if result.is_ok() => None,
            _ => return,
        };

        let is_deferred = matches!(result, Err(StepError::Etcd(Failure { class: Class::RetryAfter(_), .. })));
        self.0 = if is_deferred {
            recipient(world, clients, removed).map(|id| (id, Instant::now()))
        } else {
            None
        };
    }

    /// Adds the connections to the observation.
    pub(super) async fn observe(&self, world: &mut World, clients: &Clients) {
        world.deferral = self.deferral(world, clients).await;

        let due = links::due(world, Timestamp::now());
        let members = world.members.iter_mut().filter(|member| due.contains(&member.name));
        join_all(members.map(|member| async move {
            let Some(client) = clients.get(&member.name) else {
                return;
            };

            let peers = client.active_peers().await.inspect_err(|error| {
                tracing::debug!(member = %member.name, %error, "failed to read the member's connections");
            });
            // An error proves no connection. The other end can still prove one.
            member.active_peers = Some(peers.unwrap_or_default());
        }))
        .await;
    }

    async fn deferral(&self, world: &World, clients: &Clients) -> Option<Deferral> {
        let (by, at) = self.0?;
        if at.elapsed() >= RECONNECT_PERIOD {
            return None;
        }

        let (_, client) = clients.responding(world).find(|(report, _)| report.id == by)?;
        Some(Deferral { by, active_peers: client.active_peers().await.ok()? })
    }
}

/// Returns the member that a membership change is sent to.
fn recipient(world: &World, clients: &Clients, removed: Option<MemberId>) -> Option<MemberId> {
    let endpoint = preferred_client(clients, world, removed)?.endpoint();
    let (report, _) = clients.responding(world).find(|(_, client)| client.endpoint() == endpoint)?;
    Some(report.id)
}
