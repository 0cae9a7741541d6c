//! The reconciler. Each [`Reconciler::pass`] observes a cluster, gets steps from the planner, runs them and
//! publishes the status.
//!
//! A [`Platform`] reports its members, and [`observe_world`] adds the status that each member reports. The reconciler
//! makes no decisions, and keeps no state that the safety of a step depends on.
//!
//! ```
//! use quorate_api::{EtcdClusterSpec, validate};
//! use quorate_reconciler::{Clients, Observed, observe_world};
//! use quorate_plan::{PlatformKind, Policy, decide};
//!
//! # #[tokio::main(flavor = "current_thread")]
//! # async fn main() -> Result<(), Box<dyn std::error::Error>> {
//! // What a platform observes before the first member exists.
//! let desired = validate::check("demo", &EtcdClusterSpec::new(3)).map_err(|_| "invalid spec")?;
//! let observed = Observed::new(PlatformKind::Local, "demo".into(), "1".into(), desired);
//!
//! let world = observe_world(observed, &mut Clients::new(Default::default()), Policy::default(), None).await;
//! assert!(!decide(&world, jiff::Timestamp::now()).steps().is_empty());
//! # Ok(())
//! # }
//! ```

mod act;
mod auth;
mod bootstrap;
mod compare;
mod configurations;
mod connection_limit;
mod decide;
mod deferral;
mod links;
mod logins;
mod maintenance;
mod observe;
mod platform;
mod poll_interval;
mod routing;
mod run;
mod server_only;
mod source_members;
mod step_log;
#[cfg(test)]
mod tests;
mod trials;

use std::{sync::Arc, time::Duration};

use jiff::Timestamp;
use tokio::{task::JoinHandle, time::Instant};
use tracing::{Instrument, info_span, warn};

pub use self::{
    act::StepError,
    connection_limit::ConnectionLimit,
    observe::{Clients, observe_world},
    platform::{Observed, Platform},
    run::{Driver, PassError, PassPermit},
};
use quorate_plan::{
    self as plan, Attempts, Decision, Desired, MemberName, Policy, SpecProblem, Step, World,
    divergence::Divergence, outage::OutageClock, status::ClusterStatus,
};
use quorate_telemetry::{last_error::LastError, metrics::Metrics};

use self::{
    auth::AuthCache, configurations::Configurations, connection_limit::Connections, decide::Observation,
    deferral::Deferred, links::Links, maintenance::Maintenance, poll_interval::PollInterval,
    server_only::ServerOnlyGate, trials::Trials,
};

/// The reconciler of one cluster.
pub struct Reconciler<P> {
    platform: P,
    policy: Policy,
    metrics: Arc<Metrics>,
    clients: Clients,
    connections: Connections,
    divergence: Option<Divergence>,
    comparing: Option<JoinHandle<Divergence>>,
    auth: AuthCache,
    server_only: ServerOnlyGate,
    maintenance: Maintenance,
    /// The generation of the spec that `trials` and `attempts` belong to.
    generation: Option<i64>,
    trials: Trials,
    configurations: Configurations,
    links: Links,
    outage: OutageClock,
    attempts: Option<Attempts>,
    published: Option<ClusterStatus>,
    settled: bool,
    /// Whether the last pass has withheld the members from clients until authentication is enabled.
    awaits_authentication: bool,
    published_at: Option<Instant>,
    /// When clients could first learn of the latest drain.
    drain_published: Option<Timestamp>,
    poll_interval: PollInterval,
    last_error: LastError,
    deferred: Deferred,
}

/// The result of an attempted step.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Outcome {
    /// The step that was attempted.
    pub step: Step,
    /// The error message, if the step failed.
    pub error: Option<String>,
    /// Whether the error only asks for a later attempt, which happens in normal operation.
    pub is_deferred: bool,
}

/// The result of a reconcile pass.
#[derive(Debug)]
pub struct Pass {
    /// The computed status. [`Reconciler::publish`] may delay publishing a minor change.
    pub status: ClusterStatus,
    /// The planner's decision.
    pub decision: Decision,
    /// The attempted steps, in order. Only the last one can have failed.
    pub outcomes: Vec<Outcome>,
    /// How long to wait before the next reconcile pass, unless something changes.
    pub requeue_after: Duration,
}

/// Returns the decision as the status shows it: a wait, if a step failed. A deferral is normal, and shows no error.
fn decision_for_status(decision: &Decision, outcomes: &[Outcome], delay: Duration) -> Decision {
    match outcomes.last() {
        Some(Outcome { is_deferred: true, .. }) => decision.after_failure(None, delay),
        Some(Outcome { error: Some(error), .. }) => decision.after_failure(Some(error), delay),
        _ => decision.clone(),
    }
}

/// Returns the desired state without the options of a rejected edit.
fn desired_in_effect(world: &World) -> Desired {
    Desired { options: plan::configuration::options_in_effect(world), ..world.desired.clone() }
}

impl<P: Platform> Reconciler<P> {
    /// Creates a reconciler. `published` is the last published status, if known. It preserves the transition
    /// times of conditions and never affects a decision.
    pub fn new(platform: P, policy: Policy, metrics: Arc<Metrics>, published: Option<ClusterStatus>) -> Self {
        Self {
            platform,
            policy,
            clients: Clients::new(Arc::clone(&metrics)),
            connections: Connections::default(),
            metrics,
            divergence: None,
            comparing: None,
            auth: AuthCache::default(),
            server_only: ServerOnlyGate::default(),
            maintenance: Maintenance::default(),
            generation: None,
            trials: Trials::default(),
            configurations: Configurations::default(),
            links: Links::default(),
            outage: OutageClock::default(),
            attempts: None,
            published,
            settled: false,
            awaits_authentication: false,
            published_at: None,
            drain_published: None,
            poll_interval: PollInterval::default(),
            last_error: LastError::default(),
            deferred: Deferred::default(),
        }
    }

    /// Shares a connection limit with the reconcilers of other clusters. A reconciler without a permit
    /// reconnects to its members in every reconcile pass.
    pub fn sharing(mut self, limit: ConnectionLimit) -> Self {
        self.connections = Connections::sharing(limit);
        self
    }

    /// Returns the platform that runs the cluster.
    pub fn platform(&self) -> &P {
        &self.platform
    }

    /// Returns the last published status.
    pub fn status(&self) -> Option<&ClusterStatus> {
        self.published.as_ref()
    }

    /// Runs one reconcile pass: observes the cluster, decides, runs the steps and publishes the status.
    ///
    /// # Errors
    /// Fails if the platform cannot be observed or updated, or the status cannot be published. A failed step
    /// is not an error: the status reports it, and the next reconcile pass decides again.
    pub async fn pass(&mut self) -> Result<Pass, P::Error> {
        let span = info_span!("reconcile");
        let pass = self.pass_in_span().instrument(span).await;

        self.settled = pass.as_ref().is_ok_and(|pass| pass.decision == Decision::Settled);
        if !self.connections.keep_open(self.settled) {
            self.clients.disconnect();
        }

        pass
    }

    /// Waits for `delay`, or until the cluster changes.
    pub async fn wait(&self, delay: Duration) {
        tokio::select! {
            () = self.until_due(delay) => {}
            () = self.platform.changed() => {}
        }
    }

    /// Sleeps for `delay`, or until a settled cluster changes its leader or raises an alarm. The leader is
    /// polled, because no watch reports an election.
    async fn until_due(&self, delay: Duration) {
        let due = Instant::now() + delay;
        while self.settled && Instant::now() + self.policy.leader_check_interval < due {
            tokio::time::sleep(self.policy.leader_check_interval).await;
            // Boxed, so that the future of an idle cluster does not reserve memory for the call.
            if !Box::pin(self.leader_unchanged()).await {
                return;
            }
        }

        tokio::time::sleep_until(due).await;
    }

    /// Returns whether the leader in the published status is still the leader and reports no alarm. Returns
    /// `true` without a query if the connection to the leader was closed.
    async fn leader_unchanged(&self) -> bool {
        let leader = self.published.as_ref().and_then(|status| status.leader.clone());
        let Some(client) = leader.and_then(|name| self.clients.get(&MemberName(name))) else {
            return true;
        };

        let report = client.report_of_ready().await;
        report.is_ok_and(|report| report.leader == Some(report.id) && report.alarms.is_empty())
    }

    async fn pass_in_span(&mut self) -> Result<Pass, P::Error> {
        let started = Instant::now();
        let (observation, now, ruling) = self.ensure_and_decide().await?;
        let Observation { mut world, generation, first_starts, backlog, optional_failures, .. } = observation;

        self.record_starts(&first_starts).await;
        Box::pin(self.configurations.store(&self.platform)).await;
        self.attempts = plan::retries::after(&world, &ruling.decision, now);

        let (outcomes, idle_time) = self.act(&world, &ruling.decision).await;
        let has_drained = routing::add_drains(&mut world, &outcomes, now);

        let shown = decision_for_status(&ruling.decision, &outcomes, idle_time);
        let previous = self.status();
        let mut status = plan::status::describe(&world, &shown, generation, previous, now);
        plan::status::add_failures(&mut status, &optional_failures, previous, now);
        status.add_ruling(&world, &ruling, now);

        self.route(&world, &status).await?;
        if let Some(store) = &world.auth
            && !plan::creations::has_outdated_password(&world)
        {
            self.platform.distribute_credentials(store, &world);
        }

        self.metrics.record(started.elapsed(), &desired_in_effect(&world), &status);
        self.metrics.record_backlog(backlog);

        self.platform.complete_status(&world, &mut status).await;
        let visible = match &self.published {
            Some(published) if self.until_publishable(&status) != Some(Duration::ZERO) => published.clone(),
            _ => status.clone(),
        };
        self.platform.end_pass(&world, &visible).await;
        self.publish(visible).await?;
        if has_drained {
            self.drain_published = Some(Timestamp::now());
        }

        let delay = self.until_publishable(&status).map_or(idle_time, |delay| delay.min(idle_time));
        Ok(Pass { status, decision: ruling.decision, outcomes, requeue_after: delay })
    }

    /// Runs [`Platform::ensure`], the first stage of a reconcile pass. Returns the parts of the spec that
    /// could not be applied.
    ///
    /// # Errors
    /// Returns the platform's error.
    pub async fn ensure(&self) -> Result<Vec<SpecProblem>, P::Error> {
        self.platform.ensure().await
    }

    /// Records first starts before any step runs, so that they survive a crash of the operator.
    async fn record_starts(&self, members: &[MemberName]) {
        if !members.is_empty()
            && let Err(error) = self.platform.record_starts(members).await
        {
            warn!(%error, "failed to record the first start of members; retrying in the next reconcile pass");
        }
    }

    /// Runs the steps of a decision, and stops at the first failure. Returns the delay until the next pass too.
    async fn act(&mut self, world: &World, decision: &Decision) -> (Vec<Outcome>, Duration) {
        let mut outcomes = Vec::new();
        for step in decision.steps() {
            if let Err(error) = self.execute(world, step).await {
                outcomes.push(self.record_failure(step, &error));
                return (outcomes, error.pause());
            }
            outcomes.push(self.record_success(step, decision.reason()));
        }

        if *decision == Decision::Settled {
            self.maintenance.scan_if_full(world, &self.clients);
        }
        (outcomes, self.poll_interval.next(decision, &self.policy))
    }

    /// Runs one step.
    ///
    /// # Errors
    /// Fails if the step was rejected or its response was lost. The step is not retried: the next
    /// observation shows whether it took effect.
    pub async fn execute(&mut self, world: &World, step: &Step) -> Result<(), StepError> {
        let result =
            act::run_step(&self.platform, &self.clients, &mut self.auth, &mut self.maintenance, world, step)
                .await;
        self.links.record(world, &self.clients, step, &result);
        result
    }

    fn record_success(&mut self, step: &Step, reason: &str) -> Outcome {
        step_log::success(step, reason);
        self.metrics.step(step.kind(), "done");
        self.last_error.settle();
        self.deferred.settle(step);

        Outcome { step: step.clone(), error: None, is_deferred: false }
    }

    fn record_failure(&mut self, step: &Step, error: &StepError) -> Outcome {
        let is_rejected = match error {
            StepError::Platform(cause) => cause.downcast_ref::<P::Error>().is_some_and(P::rejects_authority),
            StepError::Etcd(_) | StepError::NobodyToAsk => false,
        };
        self.trials.record_failure(step, error.to_string(), is_rejected);
        self.metrics.step(step.kind(), error.result());

        self.report_failure(step, error)
    }

    /// Logs a failed step. Consecutive failures with the same error produce only one warning.
    fn report_failure(&mut self, step: &Step, error: &StepError) -> Outcome {
        let mut message = error.to_string();
        let deferred_for = deferral::is_deferral::<P>(error).then(|| self.deferred.record(step));
        let is_deferred = deferred_for.is_some_and(|time| time < deferral::LIMIT);
        if deferred_for.is_some() && !is_deferred {
            message += &format!("; this has lasted more than {} s", deferral::LIMIT.as_secs());
        }

        let is_new = self.last_error.is_new(&message);
        if is_new && is_deferred {
            step_log::deferral(step, &message);
        } else {
            step_log::failure(step, &message, !is_new);
        }

        Outcome { step: step.clone(), error: Some(message), is_deferred }
    }

    /// Counts a failed reconcile pass and returns a status that reports the failure. The previous status
    /// could wrongly show a healthy cluster.
    pub(crate) fn pass_failed(&self, failure: &SpecProblem, generation: Option<i64>) -> ClusterStatus {
        let status = plan::status::after_failed_pass(self.status(), failure, generation, Timestamp::now());

        self.metrics.failed_pass();
        self.metrics.unobserved(&status);
        status
    }

    /// Publishes a status if it has changed. A minor change may be delayed until a later reconcile pass.
    ///
    /// # Errors
    /// Returns the platform's error.
    pub async fn publish(&mut self, status: ClusterStatus) -> Result<(), P::Error> {
        if self.until_publishable(&status) != Some(Duration::ZERO) {
            return Ok(());
        }

        self.platform.publish(&status).await?;
        self.published = Some(status);
        self.published_at = Some(Instant::now());
        Ok(())
    }

    /// Returns how long `status` must wait before it is published, or `None` if it is already published.
    fn until_publishable(&self, status: &ClusterStatus) -> Option<Duration> {
        let Some(published) = &self.published else {
            return Some(Duration::ZERO);
        };
        if published == status {
            return None;
        }

        let due = plan::status::rate_limit::delay(published, status, &self.policy);
        let waited = self.published_at.map_or(Duration::MAX, |at| at.elapsed());
        Some(due.saturating_sub(waited))
    }

    /// Stores the result of a finished data comparison.
    async fn collect_comparison(&mut self) {
        let Some(task) = self.comparing.take_if(|task| task.is_finished()) else {
            return;
        };

        if let Ok(result) = task.await {
            compare::log(self.divergence.as_ref(), &result);
            self.divergence = Some(result.after(self.divergence.as_ref()));
        }
    }

    /// Starts a data comparison if one is due. It runs in the background, because hashing a large database
    /// takes seconds.
    fn compare(&mut self, world: &World, decision: &Decision, now: Timestamp) {
        if let Some(comparison) = plan::comparison::next(world, decision, now) {
            self.comparing = compare::start(comparison, &self.clients);
        }
    }
}
