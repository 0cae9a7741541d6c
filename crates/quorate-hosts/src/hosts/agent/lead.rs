//! Campaigns for leadership, and runs the reconciler while this agent leads.

use std::{
    convert::Infallible, future::poll_fn, ops::ControlFlow, rc::Rc, sync::Arc, task::Poll, time::Duration,
};

use quorate_engine::{ConnectionLimit, Driver, Engine, Pass, PassError, Turn};
use quorate_etcd::OperatorCredentials;
use quorate_plan::{Policy, join::LEADER, status::ClusterStatus};
use quorate_telemetry::metrics::Metrics;
use quorate_util::files;
use tokio::{
    sync::watch,
    time::{Instant, sleep},
};
use tracing::{info, warn};

use super::{Agent, BackgroundTask, USUAL_WAIT, reachability};
use crate::hosts::{
    backups::policy,
    client::Agents,
    election::{Campaign, Election},
    error::{HostsError, Result},
    observe,
    platform::HostsPlatform,
    protocol::Request,
    stored_state::{HostEntry, Replica, StoredState},
};

/// How often an agent tries to acquire the leader key while it receives no orders from a leading agent.
const CAMPAIGN_INTERVAL: Duration = Duration::from_millis(500);
/// How long an agent must have received no orders before it becomes a stand-in leader. A stand-in has no
/// lease that would show that it is merely busy.
const STAND_IN_AFTER: Duration = Duration::from_secs(15);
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
    pub(super) async fn campaign_loop(
        &self,
        agents: &Rc<Agents>,
        background_task: &impl BackgroundTask,
    ) -> Infallible {
        let credentials = OperatorCredentials::default();
        let mut warn_at = None;
        loop {
            let mut failure = None;
            if !self.has_live_leader() && !self.has_yielded_within(YIELD_DURATION) {
                // A removed host gets no more orders, so it has to fetch the cluster state to learn of its
                // removal.
                let (elected, ()) =
                    tokio::join!(Box::pin(self.campaign(agents, &credentials)), self.catch_up(agents));
                let led = match elected {
                    Ok(Some(platform)) => Box::pin(self.lead(platform, agents, background_task)).await,
                    other => other.map(drop),
                };
                failure = led.err().map(|error| error.to_string());
            }
            match (self.election_error.replace(failure.clone()), failure) {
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
                return self.yielded_at.set(Some(Instant::now()));
            }
        }
    }

    /// Returns whether this agent may lead. The agent of a host that is leaving, drained or down never leads.
    /// Until the cluster has formed, only the agent of the first host leads.
    fn may_lead(&self, state: &StoredState, elected: bool) -> bool {
        let stays = |host: &&HostEntry| !host.leaving && !state.is_drained(&host.spec.name);
        let candidates = state.hosts.iter().take(if elected { usize::MAX } else { 1 });
        elected == state.cluster.record.cluster_id.is_some()
            && candidates.filter(stays).any(|host| host.agent == self.id())
            && !matches!(files::exists(&self.dir.down_request()), Ok(true))
    }

    async fn campaign(
        &self,
        agents: &Rc<Agents>,
        credentials: &OperatorCredentials,
    ) -> Result<Option<HostsPlatform>> {
        let Some(replica) = self.replica() else {
            return Ok(None);
        };
        let (state, own_id) = (&replica.register, self.id());
        let cluster = state.cluster.record.cluster_id;
        let Some(host) = state.host_of(&own_id).filter(|_| self.may_lead(state, cluster.is_some())) else {
            return Ok(None);
        };
        // Commands must be able to reach the leading agent at the address in the cluster state.
        agents.request_report(host, &Request::Report).await?;
        self.check_address(state)?;
        let mut elected = None;
        if let Some(election) = cluster.map(Election::new) {
            election.follow(state, &own_id, observe::credentials(&replica, credentials)?);
            let lease = match (election.campaign(&host.spec.name).await, state.member_on(host)) {
                (Ok(Campaign::Won(lease)), _) => Some(lease),
                (Ok(Campaign::Lost), _) => None,
                (Ok(Campaign::Foreign { lease, ttl }), _) => {
                    return self.evict_when_due(&election, lease, ttl).await.map(|()| None);
                }
                (Err(error), Some(member))
                    if self.last_order_at.get().is_none_or(|at| at.elapsed() > STAND_IN_AFTER) =>
                {
                    let own = state.site(&host.spec).endpoint(&member.recipe.transport);
                    Some(election.stand_in(&own).await.ok_or(error)?)
                }
                (Err(error), _) => return Err(error),
            };
            let Some(lease) = lease else {
                return Ok(None);
            };
            elected = Some((election, lease));
        }
        Ok(Some(HostsPlatform::new(own_id, Rc::clone(agents), Replica::clone(&replica), elected)))
    }

    /// Deletes a leader key whose holder has sent no order for [`EVICT_AFTER`]. Fails with the reason until then.
    async fn evict_when_due(&self, election: &Election, lease: i64, ttl: i64) -> Result<()> {
        let is_current =
            |(known, since): &(i64, Instant)| *known == lease && self.last_order_at.get() < Some(*since);
        let (_, since) = self.foreign_lease.get().filter(is_current).unwrap_or((lease, Instant::now()));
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
    async fn lead(
        &self,
        platform: HostsPlatform,
        agents: &Agents,
        background_task: &impl BackgroundTask,
    ) -> Result<()> {
        let platform = Rc::new(platform);
        let (serves, mut generation) = watch::channel(None);
        let work = async {
            platform.take_over().await?;
            info!("became the leading agent");
            self.leading.replace(Some(Rc::clone(&platform)));
            self.passes(&platform, serves).await;
            Ok(())
        };
        let held = async {
            match &platform.elected {
                Some((election, lease)) => election.hold(lease).await,
                None => std::future::pending().await,
            }
        };
        let led = async {
            let led = tokio::select! {
                // On every wakeup, check the lease against the clock before the reconciler continues.
                biased;
                () = poll_fn(|_| if platform.is_leader() { Poll::Pending } else { Poll::Ready(()) }) => Ok(()),
                () = held => Ok(()),
                () = self.yield_if_unreachable(agents, &platform) => Ok(()),
                led = work => led,
            };
            self.resign().await;
            led
        };
        // The backups outlast the leadership for a moment, to flush the change log when the members are stopped.
        let mut stopped = generation.clone();
        let backups = async {
            if generation.changed().await.is_ok() {
                generation.mark_changed();
                tokio::select! {
                    () = Box::pin(background_task(generation, &platform.recording)) => {}
                    () = async {
                        while stopped.changed().await.is_ok() {}
                        sleep(FLUSH_TIMEOUT).await;
                    } => {}
                }
            }
        };
        tokio::join!(Box::pin(led), backups).0
    }

    /// Gives up leadership if this agent leads. Call this only when no reconcile pass is running.
    pub async fn resign(&self) {
        let Some(platform) = self.leading.take() else {
            return;
        };
        info!("stepped down as the leading agent");
        *self.metrics.lock() = Arc::new(Metrics::of_agent(false));
        self.last_order_at.take();
        if let Some((election, lease)) = &platform.elected {
            election.resign(lease).await;
        }
    }

    async fn passes(&self, platform: &HostsPlatform, serves: watch::Sender<Option<i64>>) {
        let metrics = Metrics::of_agent(true).of_cluster("", &platform.replica().register.cluster.name);
        *self.metrics.lock() = Arc::clone(&metrics);
        let connections = ConnectionLimit::new(1);
        connections.settled(true);
        let timers = crate::test_timers::apply(Policy::hosts());
        let mut engine = Engine::new(platform, timers, metrics, None).sharing(connections);
        engine.run(&mut LeaderDriver { agent: self, serves }).await;
        // No pass has delivered to this agent the cluster state that ended its leadership.
        if self.replica().is_some() {
            self.merge_state(Replica::clone(&platform.replica()));
        }
    }
}

struct LeaderDriver<'a> {
    agent: &'a Agent,
    serves: watch::Sender<Option<i64>>,
}

impl<'p> Driver<&'p HostsPlatform> for LeaderDriver<'_> {
    type Guard = ();

    /// Three times the deadline of the slowest order.
    const PASS_TIMEOUT: Duration = Duration::from_secs(90);

    async fn begin(&mut self, engine: &Engine<&'p HostsPlatform>) -> Turn<()> {
        let platform = engine.platform();
        let may_lead = self.agent.may_lead(&platform.replica().register, platform.elected.is_some());
        if may_lead { Turn::Run(()) } else { Turn::Stop }
    }

    fn retry_after(&mut self, error: &PassError<HostsError>, _: u32) -> Option<Duration> {
        if let PassError::TimedOut(_) = error {
            warn!(%error, "leaving the lead to another agent");
            self.agent.yielded_at.set(Some(Instant::now()));
            return None;
        }
        // A restore or another agent has taken over, which is no failure.
        (!matches!(error, PassError::Platform(HostsError::NotLeading))).then_some(RETRY_INTERVAL)
    }

    fn end(
        &mut self,
        platform: &&'p HostsPlatform,
        result: std::result::Result<&Pass, &ClusterStatus>,
    ) -> ControlFlow<()> {
        platform.passed_at.set(Instant::now());
        if let Ok(pass) = result {
            policy::notify(&self.serves, &pass.status);
        }
        ControlFlow::Continue(())
    }
}
