//! Waits for the users' files on the hosts, so that a service can start right after `quorate up`.

use futures::future::join_all;
use quorate_plan::status::{ClusterStatus, ConditionType};
use tokio::time::{Instant, sleep};

use super::{Admin, LEADER_TIMEOUT, POLL_INTERVAL};
use crate::hosts::{
    protocol::{Order, Request},
    stored_state::{HostEntry, Replica},
};

impl Admin {
    /// Has every agent write the files of the users that are ready. Returns a warning for each host that did not confirm it.
    pub async fn write_credentials_on_hosts(
        &self,
        mut replica: Replica,
        status: &ClusterStatus,
    ) -> Vec<String> {
        if replica.state.cluster.users.is_empty() {
            return Vec::new();
        }

        // The cluster state lags one reconcile pass behind the status.
        let expects_users = status.holds(ConditionType::AuthReady) && !status.holds(ConditionType::Paused);
        let deadline = Instant::now() + LEADER_TIMEOUT;
        while expects_users && replica.has_pending_users() && Instant::now() < deadline {
            sleep(POLL_INTERVAL).await;
            if let Ok(survey) = self.survey().await {
                replica = survey.replica;
            }
        }

        let write = async |host: &HostEntry| {
            let order =
                Request::Order(host.agent.clone(), Box::new(replica.clone()), Order::WriteCredentials);
            let error = self.agents.call_for_report(&host.spec, &order).await.err()?;
            Some(format!("{} may not have the users' credentials yet: {error}", host.spec.name))
        };
        let warnings = join_all(replica.state.hosts.iter().map(write)).await;
        warnings.into_iter().flatten().collect()
    }
}
