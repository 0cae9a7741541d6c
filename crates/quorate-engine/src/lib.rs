//! The reconciler. [`Engine::pass`] observes a cluster, asks the planner for steps, runs them and publishes the status.
//!
//! A [`Platform`] reports its members, and [`look`] adds what each member says about itself. The engine makes no decisions,
//! and keeps no state that the safety of a step depends on.
//!
//! ```
//! use quorate_api::{EtcdClusterSpec, validate};
//! use quorate_engine::{Clients, Observed, look};
//! use quorate_plan::{Policy, decide};
//!
//! # #[tokio::main(flavor = "current_thread")]
//! # async fn main() -> Result<(), Box<dyn std::error::Error>> {
//! // What a platform observes before the first member exists.
//! let observed = Observed {
//!     cluster: "demo".into(),
//!     desired: validate::check("demo", &EtcdClusterSpec::new(3)).map_err(|_| "invalid spec")?,
//!     incarnations: Vec::new(),
//!     // ...
//! #   uid: "1".into(), generation: None, record: Default::default(), certificates: Default::default(),
//! #   snapshots: Vec::new(), orphaned_volumes: Vec::new(), successor: None, backups: None, restored: None,
//! #   domain: None, hosts: Vec::new(), credentials: Default::default(), endpoints: Default::default(),
//! #   ready_by_kubelet: Default::default(), first_starts: Vec::new(),
//! };
//! let world = look(observed, &mut Clients::new(Default::default()), Policy::default(), None).await;
//! assert!(!decide(&world, jiff::Timestamp::now()).steps().is_empty());
//! # Ok(())
//! # }
//! ```

mod act;
mod auth;
mod compare;
mod connection_limit;
mod maintenance;
mod observe;
mod old;
mod platform;
mod poll_interval;
#[cfg(test)]
mod tests;

use std::{sync::Arc, time::Duration};

use jiff::Timestamp;
use tokio::{task::JoinHandle, time::Instant};
use tracing::{Instrument, debug, info, info_span, warn};

pub use self::{
    act::StepError,
    connection_limit::ConnectionLimit,
    observe::{Clients, look},
    platform::{Observed, Platform},
};
use quorate_plan::{
    self as plan, Decision, MemberName, Policy, Step, World, divergence::Divergence, status::ClusterStatus,
};
use quorate_telemetry::{complaint::Complaint, metrics::Metrics};

use self::{
    auth::AuthCache, connection_limit::Connections, maintenance::Caretaker, poll_interval::PollInterval,
};

/// Looks after one cluster.
pub struct Engine<P> {
    platform: P,
    policy: Policy,
    metrics: Arc<Metrics>,
    clients: Clients,
    connections: Connections,
    divergence: Option<Divergence>,
    comparing: Option<JoinHandle<Divergence>>,
    auth: AuthCache,
    caretaker: Caretaker,
    published: Option<ClusterStatus>,
    at_rest: bool,
    shown_at: Option<Instant>,
    poll_interval: PollInterval,
    complaint: Complaint,
}

/// What became of a step.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Outcome {
    /// The step.
    pub step: Step,
    /// Why it was not carried out.
    pub error: Option<String>,
}

/// What a pass came to.
#[derive(Debug)]
pub struct Pass {
    /// The status that was published.
    pub status: ClusterStatus,
    /// What was decided.
    pub decision: Decision,
    /// The steps that were tried.
    pub outcomes: Vec<Outcome>,
    /// How long to rest before the next pass, if nothing changes.
    pub rest: Duration,
}

/// What a look shows.
struct Look {
    world: World,
    /// The generation of the spec that was looked at.
    generation: Option<i64>,
    /// The members that were started for the first time.
    first_starts: Vec<MemberName>,
}

/// What became of a decision.
struct Acted {
    /// The same, or a wait for the step that failed.
    decision: Decision,
    outcomes: Vec<Outcome>,
    rest: Duration,
}

impl<P: Platform> Engine<P> {
    /// Takes a platform. `published` is the status that was shown last, if it is known: it only keeps the times at
    /// which conditions changed.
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
            caretaker: Caretaker::default(),
            published,
            at_rest: false,
            shown_at: None,
            poll_interval: PollInterval::default(),
            complaint: Complaint::default(),
        }
    }

    /// Shares the right to keep connections with engines of other clusters: those that get no permit make them anew in
    /// every pass.
    pub fn sharing(mut self, limit: ConnectionLimit) -> Self {
        self.connections = Connections::sharing(limit);
        self
    }

    /// The platform it looks after.
    pub fn platform(&self) -> &P {
        &self.platform
    }

    /// The status that was published last.
    pub fn status(&self) -> Option<&ClusterStatus> {
        self.published.as_ref()
    }

    /// Looks, decides, carries the decision out and publishes the status.
    ///
    /// # Errors
    /// When the platform can't be looked at, or the status can't be published. A step that failed is no error: it is
    /// shown in the status, and the next pass looks again.
    pub async fn pass(&mut self) -> Result<Pass, P::Error> {
        let span = info_span!("pass");
        let pass = self.pass_in_span().instrument(span).await;
        self.at_rest = pass.as_ref().is_ok_and(|pass| pass.decision == Decision::Settled);
        if !self.connections.goes_on(self.at_rest) {
            self.clients.hang_up();
        }
        pass
    }

    /// Waits until the next pass is due or something changed.
    pub async fn rest(&self, rest: Duration) {
        tokio::select! {
            () = self.until_due(rest) => {}
            () = self.platform.changed() => {}
        }
    }

    /// Meanwhile the leader of a cluster at rest is asked now and then whether it still leads: no watch tells whom etcd elects.
    async fn until_due(&self, rest: Duration) {
        let due = Instant::now() + rest;
        while self.at_rest && Instant::now() + self.policy.glance < due {
            tokio::time::sleep(self.policy.glance).await;
            // In a box, so that a cluster at rest does not take the room of a call.
            if !Box::pin(self.leads_on()).await {
                return;
            }
        }
        tokio::time::sleep_until(due).await;
    }

    /// Whether the member that was shown to lead still does, and knows of no alarm. It is not asked if its connection was not
    /// kept.
    async fn leads_on(&self) -> bool {
        let leader = self.published.as_ref().and_then(|status| status.leader.clone());
        let Some(client) = leader.and_then(|name| self.clients.get(&MemberName(name))) else { return true };
        let report = client.report_of_ready().await;
        report.is_ok_and(|report| report.leader == Some(report.id) && report.alarms.is_empty())
    }

    async fn pass_in_span(&mut self) -> Result<Pass, P::Error> {
        let started = Instant::now();
        let unapplied = self.platform.ensure().await?;
        let (look, now, decision) = self.observe_and_decide(&unapplied).await?;
        let Look { world, generation, first_starts } = look;
        self.record_starts(&first_starts).await;
        let Acted { decision, outcomes, rest } = self.act(&world, decision).await;
        let status = plan::status::describe(&world, &decision, generation, self.published.as_ref(), now);
        self.serve(&world).await?;
        if let Some(store) = &world.auth {
            self.platform.hand_out(store, &world);
        }
        self.metrics.pass(started.elapsed(), &world.desired, &status);
        self.publish(status.clone()).await?;
        Ok(Pass { status, decision, outcomes, rest })
    }

    /// Puts right what the cluster has once, as a pass does before it looks. Answers what had to be left as it is, in words.
    ///
    /// # Errors
    /// When the platform can't.
    pub async fn ensure(&self) -> Result<Vec<String>, P::Error> {
        self.platform.ensure().await
    }

    /// One look at everything a decision needs, and the generation of the spec it saw.
    ///
    /// # Errors
    /// When the platform can't be looked at.
    pub async fn observe(&mut self) -> Result<(World, Option<i64>), P::Error> {
        let Look { world, generation, .. } = self.observe_with(false, &[]).await?;
        Ok((world, generation))
    }

    /// While a cluster is at rest the kubelet's word is good enough to see that it still is; whatever is to be done is decided
    /// on what the members say themselves.
    async fn observe_and_decide(
        &mut self,
        unapplied: &[String],
    ) -> Result<(Look, Timestamp, Decision), P::Error> {
        let mut trusting = self.at_rest;
        loop {
            let look = self.observe_with(trusting, unapplied).await?;
            let now = Timestamp::now();
            let decision = plan::decide(&look.world, now);
            if !trusting || decision == Decision::Settled {
                return Ok((look, now, decision));
            }
            trusting = false;
        }
    }

    async fn observe_with(&mut self, trusting: bool, unapplied: &[String]) -> Result<Look, P::Error> {
        let mut observed = self.platform.observe().await?;
        observed.desired.not_applied.extend(unapplied.iter().cloned());
        if !trusting {
            observed.ready_by_kubelet.clear();
        }
        let generation = observed.generation;
        let first_starts = std::mem::take(&mut observed.first_starts);
        self.collect_comparison().await;
        self.caretaker.collect().await;
        let mut world = look(observed, &mut self.clients, self.policy, self.divergence.clone()).await;
        self.caretaker.look(&mut world, &self.clients).await;
        self.auth.look(&mut world, &self.clients).await;
        self.compare(&world);
        Ok(Look { world, generation, first_starts })
    }

    /// Before anything is done: the next operator has to know of them, whatever becomes of this one.
    async fn record_starts(&self, members: &[MemberName]) {
        if !members.is_empty()
            && let Err(error) = self.platform.record_starts(members).await
        {
            warn!(%error, "it is recorded at the next look");
        }
    }

    /// Carries the steps of a decision out, up to the first one that fails: the next pass looks again.
    async fn act(&mut self, world: &World, decision: Decision) -> Acted {
        let mut outcomes = Vec::new();
        for step in decision.steps() {
            let Err(error) = self.carry_out(world, step).await else {
                info!(step = step.kind(), member = step.member(), reason = decision.reason(), "done");
                self.metrics.step(step.kind(), "done");
                self.complaint.settle();
                outcomes.push(Outcome { step: step.clone(), error: None });
                continue;
            };
            self.complain(step, &error);
            self.metrics.step(step.kind(), error.result());
            outcomes.push(Outcome { step: step.clone(), error: Some(error.to_string()) });
            // A step that failed is something to wait for; the status says what it met.
            let rest = error.pause();
            let reason = format!("{}; {error}", decision.reason());
            let operation = decision.operation().cloned();
            return Acted { decision: Decision::Wait { operation, reason, again: rest }, outcomes, rest };
        }
        if decision == Decision::Settled {
            self.caretaker.scan_if_full(world, &self.clients);
        }
        let rest = self.poll_interval.rest(&decision, &self.policy);
        Acted { decision, outcomes, rest }
    }

    /// Lets clients reach the members that they may use, and no others.
    async fn serve(&self, world: &World) -> Result<(), P::Error> {
        let Some(open) = plan::status::in_service(world) else { return Ok(()) };
        let names = world.incarnations.iter().map(|one| one.name.clone());
        // Only those that were looked at: a member that came since is the next look's concern.
        let closed: Vec<_> = names.filter(|name| !open.contains(name)).collect();
        self.platform.serve(&open, &closed).await
    }

    /// Carries one step out.
    ///
    /// # Errors
    /// When it was refused, or its answer got lost. It is never retried here: the next look tells what became of it.
    pub async fn carry_out(&mut self, world: &World, step: &Step) -> Result<(), StepError> {
        act::carry_out(&self.platform, &self.clients, &mut self.auth, &mut self.caretaker, world, step).await
    }

    /// A step that is refused again and again for the same reason is told once.
    fn complain(&mut self, step: &Step, error: &StepError) {
        let words = error.to_string();
        if self.complaint.is_new(&words) {
            warn!(step = step.kind(), member = step.member(), error = words, "not done");
        } else {
            debug!(step = step.kind(), member = step.member(), error = words, "still not done");
        }
    }

    /// Counts a pass that failed, and gives the status that says so: people look at it, and an old one would tell them that all
    /// is well.
    pub fn pass_failed(&self, why: &str) -> ClusterStatus {
        self.metrics.failed_pass();
        plan::status::blind(self.status(), why, Timestamp::now())
    }

    /// Shows a status, on difference only; one that says little that is new may have to wait for a later pass.
    ///
    /// # Errors
    /// When the platform can't.
    pub async fn publish(&mut self, status: ClusterStatus) -> Result<(), P::Error> {
        if let Some(shown) = &self.published {
            let due = plan::status::notable::due_after(shown, &status, &self.policy);
            let waited = self.shown_at.map_or(Duration::MAX, |at| at.elapsed());
            if *shown == status || waited < due {
                return Ok(());
            }
        }
        self.platform.publish(&status).await?;
        self.published = Some(status);
        self.shown_at = Some(Instant::now());
        Ok(())
    }

    /// Takes the result of a finished comparison.
    async fn collect_comparison(&mut self) {
        if let Some(task) = self.comparing.take_if(|task| task.is_finished())
            && let Ok(result) = task.await
        {
            compare::log(self.divergence.as_ref(), &result);
            self.divergence = Some(result.after(self.divergence.as_ref()));
        }
    }

    /// Begins a comparison when it is due. It runs beside the passes, since hashing a large database takes seconds.
    fn compare(&mut self, world: &World) {
        if self.comparing.is_none()
            && let Some(question) = plan::comparison::due(world, Timestamp::now())
        {
            self.comparing = compare::begin(question, &self.clients);
        }
    }
}
