//! Repairs members that fail with their configuration while no agent can be elected.
//!
//! The first agent that responds asks the planner, and runs only the steps that recreate a stopped member. In a
//! partition, each side has such an agent. That is safe, because these steps keep the member's data and change neither
//! the membership nor a running member. The first order of a new leader fences them.

use std::{convert::Infallible, rc::Rc, sync::Arc, time::Duration};

use jiff::Timestamp;
use quorate_plan::{Blocker, MemberName, Membership, Policy, Process, Step, World};
use quorate_reconciler::{Platform, Reconciler};
use quorate_telemetry::last_error::LastError;
use tracing::{info, warn};

use super::Agent;
use crate::{
    error::{HostsError, Result},
    hosts::{
        client::Agents,
        platform::HostsPlatform,
        stored_state::{Replica, StoredState},
    },
};

const POLL_INTERVAL: Duration = Duration::from_millis(500);

impl Agent {
    /// `agents` must not be the client of the campaign, which takes a host for unreachable after one slow response. A
    /// busy machine would then make two agents repair at the same time.
    pub(super) async fn repair_loop(&self, agents: &Rc<Agents>) -> Infallible {
        let mut last_error = LastError::default();
        loop {
            tokio::time::sleep(POLL_INTERVAL).await;

            match Box::pin(self.repair_if_due(agents)).await {
                Ok(()) => _ = last_error.settle(),
                Err(error) if last_error.is_new(&error.to_string()) => {
                    warn!(%error, "failed to repair a member without a leading agent");
                }
                Err(_) => {}
            }
        }
    }

    async fn repair_if_due(&self, agents: &Rc<Agents>) -> Result<()> {
        let Some(replica) = self.replica() else {
            return Ok(());
        };
        let has_formed = replica.state.cluster.record.cluster_id.is_some();
        let is_leaderless = self.election_error.borrow().is_some() && self.leading.borrow().is_none();
        if !has_formed || !is_leaderless || !self.has_to_repair(agents, &replica.state).await {
            return Ok(());
        }

        let platform = HostsPlatform::new(self.id(), Rc::clone(agents), Replica::clone(&replica), None);
        let result = repair(&platform).await;

        // The other agents fetch the changes from this one.
        if self.replica().is_some() {
            self.merge_state(Replica::clone(&platform.replica()));
        }
        result
    }

    /// Returns whether a member is failing, and this agent is the first among those that campaign.
    async fn has_to_repair(&self, agents: &Agents, state: &StoredState) -> bool {
        let mut first = None;
        let mut has_failing_member = false;
        for (host, response) in state.hosts.iter().zip(agents.reports(state).await) {
            let Ok((report, _)) = response else {
                continue;
            };
            if report.is_down || state.is_drained(&host.spec.name) {
                continue;
            }

            has_failing_member |= report.member.as_ref().is_some_and(|member| is_failing(&member.process));
            if !host.leaving {
                first = first.or(Some(report.instance));
            }
        }

        has_failing_member && first.as_ref() == Some(&self.instance)
    }
}

async fn repair(platform: &HostsPlatform) -> Result<()> {
    let mut reconciler = Reconciler::new(platform, Policy::hosts(), Arc::default(), None);
    let (world, _) = reconciler.observe().await?;
    if !matches!(world.membership, Membership::Unknown { .. }) {
        return Ok(());
    }

    if world.configurations != platform.replica().state.cluster.configurations {
        platform.record_configurations(&world.configurations).await?;
    }

    let decision = quorate_plan::decide(&world, Timestamp::now());
    for step in decision.steps() {
        if let Step::Recreate { name, .. } = step
            && may_recreate(&world, name)
        {
            reconciler
                .execute(&world, step)
                .await
                .map_err(|error| HostsError::Failed(error.to_string()))?;
            info!(member = %name, reason = decision.reason(), "recreated member without a leading agent");
        }
    }
    Ok(())
}

fn may_recreate(world: &World, name: &MemberName) -> bool {
    let member = world.members.iter().find(|member| member.name == *name);
    member.is_some_and(|member| is_failing(&member.process) && member.blocker != Some(Blocker::Stopped))
}

fn is_failing(process: &Process) -> bool {
    matches!(process, Process::Exited { failures: 1.., .. } | Process::Blocked { .. })
}
