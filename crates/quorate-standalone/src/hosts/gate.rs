//! Asks the planner's quorum check before a request or a command takes members down without a step.

#![deny(clippy::disallowed_methods)]

use std::sync::Arc;

use jiff::Timestamp;
use quorate_etcd::OperatorCredentials;
use quorate_plan::{MemberName, Policy, World, may_take_down};
use quorate_reconciler::{Clients, Observed, observe_world};

use super::{
    changes::misses_new_address,
    client::Agents,
    extras::drain_notice,
    observe,
    stored_state::{HostEntry, Replica, StoredState},
};
use crate::error::{HostsError, Result};

/// Observes the hosts once without changing anything on them.
pub(super) async fn probe(agents: &Agents, replica: &Replica) -> Result<Observed> {
    let reports = agents.reports(&replica.state).await;
    let credentials = observe::credentials(replica, &OperatorCredentials::default())?;
    observe::observed(replica, &reports, credentials, Timestamp::now())
}

/// Like [`probe`], but also queries the etcd members.
pub(super) async fn world(agents: &Agents, replica: &Replica) -> Result<World> {
    let observed = probe(agents, replica).await?;
    let mut clients = Clients::new(Arc::default());
    Ok(observe_world(observed, &mut clients, Policy::hosts(), None).await)
}

/// Returns the members that stop serving when `after` replaces `before`: those that are dropped, drained, or expected at
/// an address on which they do not listen.
pub(super) fn taken_down(before: &StoredState, after: &StoredState) -> Vec<MemberName> {
    before
        .placed()
        .filter(|(member, host)| is_taken_down(&member.name, host, before, after))
        .map(|(member, _)| member.name.clone())
        .collect()
}

fn is_taken_down(name: &MemberName, old_host: &HostEntry, before: &StoredState, after: &StoredState) -> bool {
    let Some((_, new_host)) = after.placed().find(|(member, _)| member.name == *name) else {
        return true;
    };

    let is_newly_drained = after.is_drained(&new_host.spec.name) && !before.is_drained(&old_host.spec.name);
    is_newly_drained || misses_new_address(&old_host.spec, &new_host.spec)
}

/// Checks with the current health that the cluster keeps its quorum without `members`. The members of drained hosts
/// count as down, even if they still run.
pub(super) async fn check(agents: &Agents, replica: &Replica, members: &[MemberName]) -> Result<()> {
    let state = &replica.state;
    if members.is_empty() || state.cluster.record.cluster_id.is_none() {
        return Ok(());
    }

    let mut down = members.to_vec();
    let mut drains = String::new();
    let mut descriptions = Vec::new();
    for (member, host) in state.placed() {
        if members.contains(&member.name) {
            descriptions.push(format!("{} on {}", member.name, host.spec.name));
        } else if state.is_drained(&host.spec.name) {
            down.push(member.name.clone());
            drains += &format!("; {}", drain_notice(&host.spec.name));
        }
    }

    let world = Box::pin(world(agents, replica)).await?;
    may_take_down(&world, &down, Timestamp::now()).map_err(|reason| {
        HostsError::Refused(format!(
            "the cluster would lose quorum without {}: {reason}{drains}",
            descriptions.join(", ")
        ))
    })
}
