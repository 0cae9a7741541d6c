//! Repairs members that fail with their configuration while no agent can be elected.
//!
//! The first agent that responds asks the planner, and runs only the steps that recreate a member. In a partition, each
//! side has such an agent. That is safe, because these steps keep the member's data and the membership, and restart a running
//! member only if a majority of the members says that it does not serve. The first order of a new leader fences them.

use std::{convert::Infallible, rc::Rc, sync::Arc, time::Duration};

use jiff::Timestamp;
use quorate_plan::{Blocker, MemberName, Membership, Policy, Process, Step, World, outage::OutageClock};
use quorate_reconciler::{Platform, Reconciler};
use quorate_telemetry::last_error::LastError;
use tokio::time::Instant;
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
/// How long an election may take before the running members are observed.
const USUAL_ELECTION: Duration = Duration::from_secs(10);

/// A period in which this agent finds no leading agent.
struct Leaderless {
    since: Instant,
    clock: OutageClock,
}

impl Agent {
    /// `agents` must not be the client of the campaign, which takes a host for unreachable after one slow response. A
    /// busy machine would then make two agents repair at the same time.
    pub(super) async fn repair_loop(&self, agents: &Rc<Agents>) -> Infallible {
        let mut last_error = LastError::default();
        let mut leaderless = None;
        loop {
            tokio::time::sleep(POLL_INTERVAL).await;

            match Box::pin(self.repair_if_due(agents, &mut leaderless)).await {
                Ok(()) => _ = last_error.settle(),
                Err(error) if last_error.is_new(&error.to_string()) => {
                    warn!(%error, "failed to repair a member without a leading agent");
                }
                Err(_) => {}
            }
        }
    }

    async fn repair_if_due(&self, agents: &Rc<Agents>, leaderless: &mut Option<Leaderless>) -> Result<()> {
        if self.election_error.borrow().is_none() || self.leading.borrow().is_some() {
            *leaderless = None;
            return Ok(());
        }
        let Leaderless { since, clock } = leaderless
            .get_or_insert_with(|| Leaderless { since: Instant::now(), clock: OutageClock::default() });

        let Some(replica) = self.replica() else {
            return Ok(());
        };
        let has_formed = replica.state.cluster.record.cluster_id.is_some();
        if !has_formed || !self.has_to_repair(agents, &replica.state, since.elapsed()).await {
            // The members may serve while they are not observed.
            *clock = OutageClock::default();
            return Ok(());
        }

        let platform = HostsPlatform::new(self.id(), Rc::clone(agents), Replica::clone(&replica), None);
        let result = repair(&platform, clock).await;

        // The other agents fetch the changes from this one.
        if self.replica().is_some() {
            self.merge_state(Replica::clone(&platform.replica()));
        }
        result
    }

    /// Returns whether a member is failing or the election is overdue, and this agent is the first among those that campaign.
    async fn has_to_repair(&self, agents: &Agents, state: &StoredState, without_leader: Duration) -> bool {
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

        let is_overdue = without_leader >= USUAL_ELECTION;
        (has_failing_member || is_overdue) && first.as_ref() == Some(&self.instance)
    }
}

async fn repair(platform: &HostsPlatform, clock: &mut OutageClock) -> Result<()> {
    let mut reconciler = Reconciler::new(platform, Policy::hosts(), Arc::default(), None);
    let (mut world, _) = reconciler.observe().await?;
    clock.observe(&mut world, Timestamp::now());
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
    let Some(member) = world.members.iter().find(|member| member.name == *name) else {
        return false;
    };

    let is_out_of_service =
        is_failing(&member.process) || (member.running() && member.unready_since.is_some());
    is_out_of_service && member.blocker != Some(Blocker::Stopped)
}

fn is_failing(process: &Process) -> bool {
    matches!(process, Process::Exited { failures: 1.., .. } | Process::Blocked { .. })
}
