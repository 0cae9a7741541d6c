//! Finds out whether the other agents can reach the leading agent. If they cannot, neither can most commands.

use std::time::Duration;

use tokio::time::sleep;

use crate::hosts::{
    client::{Agents, socket},
    platform::HostsPlatform,
    protocol::Request,
    stored_state::{AgentId, StoredState},
};

const CHECK_INTERVAL: Duration = Duration::from_secs(5);
/// How many checks in a row must fail. This outlasts lost packets and the restart of the other agents.
const CHECKS: u32 = 3;

/// Resolves once the agent `own_id` has been unreachable for [`CHECKS`] checks.
pub(super) async fn until_unreachable(agents: &Agents, platform: &HostsPlatform, own_id: &AgentId) {
    let mut failures = 0;
    while failures < CHECKS {
        sleep(CHECK_INTERVAL).await;
        if is_reached(agents, &platform.replica().state, own_id).await {
            failures = 0;
        } else {
            failures += 1;
        }
    }
}

/// Returns whether an agent that receives orders can connect back.
async fn is_reached(agents: &Agents, state: &StoredState, own_id: &AgentId) -> bool {
    let Some(own) = state.host_of(own_id) else {
        return true;
    };

    let dial = Request::Dial(vec![socket(&own.spec)]);
    for host in &state.hosts {
        if host.agent == *own_id || agents.is_unresponsive(&host.spec) {
            continue;
        }

        let response = agents.request::<Vec<String>>(&host.spec, &dial).await;
        if matches!(response, Ok(closed) if closed.is_empty()) {
            return true;
        }
    }

    false
}
