//! Campaigns for leadership, and runs the reconciler while this agent leads.

use std::{
    convert::Infallible, future::poll_fn, ops::ControlFlow, rc::Rc, sync::Arc, task::Poll, time::Duration,
};

use quorate_etcd::OperatorCredentials;
use quorate_plan::{Policy, join::LEADER, status::ClusterStatus};
use quorate_reconciler::{ConnectionLimit, Driver, Pass, PassError, PassPermit, Reconciler};
use quorate_telemetry::metrics::Metrics;
use tokio::{
    sync::watch,
    time::{Instant, sleep},
};
use tracing::{info, warn};

use super::{Agent, USUAL_WAIT, reachability};
use crate::{
    backups::policy,
    error::{HostsError, Result},
    hosts::{
        client::Agents,
        election::{Campaign, Election, Lease},
        observe,
        platform::HostsPlatform,
        protocol::Request,
        stored_state::{HostEntry, Replica, StoredState},
    },
};

/// How often an agent tries to acquire the leader key while it receives no orders from a leading agent.
const CAMPAIGN_INTERVAL: Duration = Duration::from_millis(500);
/// How long an agent must have received no orders before it becomes a fallback leader. A fallback leader has no
/// lease that would show that it is merely busy.
const FALLBACK_AFTER: Duration = Duration::from_secs(15);
/// How long a leader key with a foreign lease is left alone. An agent that held it would send orders in that time.
const EVICT_AFTER: Duration = Duration::from_secs(15);
/// How long a former leading agent may flush the change log before it campaigns again.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(5);
/// How long to wait after a failed reconcile pass.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);
/// How long an agent that has yielded leaves the election to the others. They campaign after three seconds without orders.
const YIELD_DURATION: Duration = Duration::from_secs(10);
/// The minimum time between two yields of an unreachable agent. If all agents are unreachable, one of them keeps the lead
/// for long enough to take backups.
const YIELD_INTERVAL: Duration = Duration::from_secs(600);

impl Agent {
    pub(super) async fn campaign_loop(&self, agents: &Rc<Agents>) -> Infallible {
        let credentials = OperatorCredentials::default();
        let mut warn_at = None;

        loop {
            let mut failure = None;
            if !self.has_live_leader() && !self.has_yielded_within(YIELD_DURATION) {
                // A removed host gets no more orders, so it has to fetch the cluster state to learn of its
                // removal.
                let (elected, ()) =
                    tokio::join!(Box::pin(self.campaign(agents, &credentials)), self.catch_up(agents));
                let result = match elected {
                    Ok(Some(platform)) => Box::pin(self.lead(platform, agents)).await,
                    other => other.map(drop),
                };
                failure = result.err().map(|error| error.to_string());
            }

            let previous_failure = self.election_error.replace(failure.clone());
            match (previous_failure, failure) {
                (None, Some(reason)) => {
                    info!(%reason, "waiting for a leading agent");
                    warn_at = Some(Instant::now() + USUAL_WAIT);
                }
                (_, Some(reason)) if warn_at.is_some_and(|at: Instant| at <= Instant::now()) => {
                    warn!(error = %reason, "no leading agent is reachable, and this agent cannot take over");
                    warn_at = None;
                }
                _ => {}
            }

            sleep(CAMPAIGN_INTERVAL).await;
        }
    }

    fn has_yielded_within(&self, time: Duration) -> bool {
        self.yielded_at.get().is_some_and(|at| at.elapsed() < time)
    }

    /// Resolves when another agent should lead, because none can reach this one.
    async fn yield_if_unreachable(&self, agents: &Agents, platform: &HostsPlatform) {
        loop {
            reachability::until_unreachable(agents, platform, &self.id()).await;
            if platform.elected.is_some() && !self.has_yielded_within(YIELD_INTERVAL) {
                warn!("no other agent can reach this agent; check the firewall and the MTU");
                self.yielded_at.set(Some(Instant::now()));
                return;
            }
        }
    }

    /// Returns whether this agent may lead. The agent of a host that is leaving, drained or down never leads.
    /// Until the cluster has formed, only the agent of the first host leads.
    fn may_lead(&self, state: &StoredState, is_elected: bool) -> bool {
        let has_formed = state.cluster.record.cluster_id.is_some();
        if is_elected != has_formed {
            return false;
        }

        let is_own_and_active =
            |host: &HostEntry| host.agent == self.id() && !host.leaving && !state.is_drained(&host.spec.name);
        let is_candidate = if has_formed {
            state.hosts.iter().any(is_own_and_active)
        } else {
            state.hosts.first().is_some_and(is_own_and_active)
        };

        is_candidate && !self.is_down()
    }

    async fn campaign(
        &self,
        agents: &Rc<Agents>,
        credentials: &OperatorCredentials,
    ) -> Result<Option<HostsPlatform>> {
        let Some(replica) = self.replica() else {
            return Ok(None);
        };
        let state = &replica.state;
        let own_id = self.id();
        let cluster = state.cluster.record.cluster_id;

        let Some(host) = state.host_of(&own_id) else {
            return Ok(None);
        };
        if !self.may_lead(state, cluster.is_some()) {
            return Ok(None);
        }

        // Commands must be able to reach the leading agent at the address in the cluster state.
        agents.request_report(host, &Request::Report).await?;
        self.check_address(state)?;

        let mut elected = None;
        if let Some(election) = cluster.map(Election::new) {
            election.follow(state, &own_id, observe::credentials(&replica, credentials)?);
            let Some(lease) = self.acquire_lease(&election, state, host).await? else {
                return Ok(None);
            };
            elected = Some((election, lease));
        }

        Ok(Some(HostsPlatform::new(own_id, Rc::clone(agents), Replica::clone(&replica), elected)))
    }

    /// Tries to win the election, or else to become a fallback leader. Returns `None` if the leader key was taken.
    async fn acquire_lease(
        &self,
        election: &Election,
        state: &StoredState,
        host: &HostEntry,
    ) -> Result<Option<Lease>> {
        let error = match election.campaign(&host.spec.name).await {
            Ok(Campaign::Won(lease)) => return Ok(Some(lease)),
            Ok(Campaign::Lost) => return Ok(None),
            Ok(Campaign::Foreign { lease, ttl }) => {
                self.evict_when_due(election, lease, ttl).await?;
                return Ok(None);
            }
            Err(error) => error,
        };

        let Some(member) = state.member_on(host) else {
            return Err(error);
        };
        let has_recent_order = self.last_order_at.get().is_some_and(|at| at.elapsed() <= FALLBACK_AFTER);
        if has_recent_order {
            return Err(error);
        }

        let endpoint = state.site(&host.spec).endpoint(&member.template.transport);
        let lease = election.become_fallback_leader(&endpoint).await.ok_or(error)?;
        Ok(Some(lease))
    }

    /// Deletes a leader key whose holder has sent no order for [`EVICT_AFTER`]. Fails with the reason until then.
    async fn evict_when_due(&self, election: &Election, lease: i64, ttl: i64) -> Result<()> {
        let since = match self.foreign_lease.get() {
            Some((known, since)) if known == lease && self.last_order_at.get() < Some(since) => since,
            _ => Instant::now(),
        };
        self.foreign_lease.set(Some((lease, since)));

        if since.elapsed() < EVICT_AFTER {
            return Err(HostsError::Failed(format!(
                "another client has written the key {LEADER} with a lease of {ttl} s, and the agents delete it after \
                 {} s; keep clients out of /quorate/",
                EVICT_AFTER.as_secs()
            )));
        }

        election.evict(lease).await?;
        warn!(key = LEADER, ttl, "deleted a leader key that no agent holds");
        Ok(())
    }

    /// Runs the reconciler until leadership is lost. Stopping in the middle of a pass is equivalent to a
    /// crash between two steps: the next leading agent continues.
    async fn lead(&self, platform: HostsPlatform, agents: &Agents) -> Result<()> {
        let platform = Rc::new(platform);
        let (backup_generation, mut generation) = watch::channel(policy::Settled::default());

        let work = async {
            platform.take_over().await?;
            info!("became the leading agent");
            self.leading.replace(Some(Rc::clone(&platform)));
            self.run_reconciler(&platform, backup_generation).await;
            Ok(())
        };
        let lease_renewal = async {
            match &platform.elected {
                Some((election, lease)) => election.hold(lease).await,
                None => std::future::pending().await,
            }
        };

        let leadership = async {
            let result = tokio::select! {
                // On every wakeup, check the lease against the clock before the reconciler continues.
                biased;
                () = poll_fn(|_| if platform.is_leader() { Poll::Pending } else { Poll::Ready(()) }) => Ok(()),
                () = lease_renewal => Ok(()),
                () = self.yield_if_unreachable(agents, &platform) => Ok(()),
                result = work => result,
            };
            self.resign().await;
            result
        };

        // The backups outlast the leadership for a moment, to flush the change log when the members are stopped.
        let mut stopped = generation.clone();
        let backups = async {
            if generation.changed().await.is_ok() {
                generation.mark_changed();
                tokio::select! {
                    () = Box::pin(self.run_backups(generation)) => {}
                    () = async {
                        while stopped.changed().await.is_ok() {}
                        sleep(FLUSH_TIMEOUT).await;
                    } => {}
                }
            }
        };

        let (result, ()) = tokio::join!(Box::pin(leadership), backups);
        result
    }

    /// Gives up leadership if this agent leads. Call this only when no reconcile pass is running.
    pub async fn resign(&self) {
        let Some(platform) = self.leading.take() else {
            return;
        };

        info!("stepped down as the leading agent");
        *self.metrics.lock() = Arc::new(Metrics::for_agent(false));
        self.last_order_at.take();

        if let Some((election, lease)) = &platform.elected {
            election.resign(lease).await;
        }
    }

    async fn run_reconciler(
        &self,
        platform: &HostsPlatform,
        backup_generation: watch::Sender<policy::Settled>,
    ) {
        let metrics = Metrics::for_agent(true).for_cluster("", &platform.replica().state.cluster.name);
        *self.metrics.lock() = Arc::clone(&metrics);

        let connections = ConnectionLimit::new(1);
        connections.settled(true);
        let timers = crate::test_timers::apply(Policy::hosts());
        let mut reconciler = Reconciler::new(platform, timers, metrics, None).sharing(connections);
        reconciler.run(&mut LeaderDriver { agent: self, backup_generation }).await;

        // No pass has delivered to this agent the cluster state that ended its leadership.
        if self.replica().is_some() {
            self.merge_state(Replica::clone(&platform.replica()));
        }
    }
}

struct LeaderDriver<'a> {
    agent: &'a Agent,
    backup_generation: watch::Sender<policy::Settled>,
}

impl<'p> Driver<&'p HostsPlatform> for LeaderDriver<'_> {
    type Guard = ();

    /// Three times the deadline of the slowest order.
    const PASS_TIMEOUT: Duration = Duration::from_secs(90);

    async fn begin(&mut self, reconciler: &Reconciler<&'p HostsPlatform>) -> PassPermit<()> {
        let platform = reconciler.platform();
        let may_lead = self.agent.may_lead(&platform.replica().state, platform.elected.is_some());
        if may_lead {
            PassPermit::Run(())
        } else {
            PassPermit::Stop
        }
    }

    fn retry_after(&mut self, error: &PassError<HostsError>, _: u32) -> Option<Duration> {
        if let PassError::TimedOut(_) = error {
            warn!(%error, "leaving the lead to another agent");
            self.agent.yielded_at.set(Some(Instant::now()));
            return None;
        }

        // A restore or another agent has taken over, which is no failure.
        if let PassError::Platform(HostsError::NotLeading) = error {
            return None;
        }

        Some(RETRY_INTERVAL)
    }

    fn end(
        &mut self,
        platform: &&'p HostsPlatform,
        result: std::result::Result<&Pass, &ClusterStatus>,
    ) -> ControlFlow<()> {
        platform.passed_at.set(Instant::now());
        if let Ok(pass) = result {
            policy::notify(&self.backup_generation, &pass.status);
        }
        ControlFlow::Continue(())
    }
}
