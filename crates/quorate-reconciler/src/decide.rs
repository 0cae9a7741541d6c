//! The stages of a reconcile pass up to the planner's decision.

use jiff::Timestamp;
use quorate_plan::{
    Decision, MemberName, ProblemKind, RuleDecision, SpecProblem, World, auth::MAX_PASSWORD_BYTES,
    backlog::Backlog, status::OptionalPart,
};

use super::{Observed, Platform, Reconciler, maintenance::Maintenance, observe_world, trials::Trials};

/// The observed state, with the metadata that the planner does not need.
pub(super) struct Observation {
    pub world: World,
    /// The generation of the observed spec.
    pub generation: Option<i64>,
    /// The members whose first start is not recorded yet.
    pub first_starts: Vec<MemberName>,
    pub backlog: Option<Backlog>,
    pub optional_failures: Vec<(OptionalPart, String)>,
    trusts_kubelet: bool,
}

/// The result of [`Platform::ensure`].
#[derive(Default)]
struct Ensured {
    /// The generation of the spec before that stage began, if the platform knows it.
    generation: Option<i64>,
    unapplied: Vec<SpecProblem>,
}

impl Ensured {
    fn is_outdated(&self, observed: &Observed) -> bool {
        self.generation.is_some() && self.generation != observed.generation
    }
}

/// A decision, with the observation and the time that it is based on.
type Decided = (Observation, Timestamp, RuleDecision);

impl<P: Platform> Reconciler<P> {
    /// Returns the observed state and the generation of the observed spec.
    ///
    /// # Errors
    /// Fails if the platform cannot be observed.
    pub async fn observe(&mut self) -> Result<(World, Option<i64>), P::Error> {
        self.trials.expire();
        self.platform.reuse_reads(false).await;
        let (Observation { world, generation, .. }, ..) = self.decide(&mut Ensured::default()).await?;
        Ok((world, generation))
    }

    /// Runs [`Platform::ensure`], observes the cluster and calls the planner.
    ///
    /// The kubelet's readiness and the platform's earlier reads are enough to confirm that a settled cluster is still
    /// settled. Any other decision is made again without them.
    pub(super) async fn ensure_and_decide(&mut self) -> Result<Decided, P::Error> {
        self.trials.expire();
        let reuses_reads = self.platform.reuse_reads(self.settled).await;
        let mut ensured = self.ensure_generation().await?;

        if let Some((observation, now, ruling)) = self.try_to_decide(self.settled, &mut ensured).await? {
            let is_fresh = !observation.trusts_kubelet && !reuses_reads;
            if ruling.decision == Decision::Settled || is_fresh {
                return Ok((observation, now, ruling));
            }
        }

        if reuses_reads {
            self.platform.reuse_reads(false).await;
            ensured = self.ensure_generation().await?;
        }
        self.decide(&mut ensured).await
    }

    async fn ensure_generation(&self) -> Result<Ensured, P::Error> {
        let generation = self.platform.generation();
        Ok(Ensured { generation, unapplied: self.platform.ensure().await? })
    }

    /// Observes the platform, and adds the problems of the same generation of the spec.
    async fn observe_ensured(&self, ensured: &mut Ensured) -> Result<Observed, P::Error> {
        let mut observed = self.platform.observe().await?;

        // This happens only once, so that a stream of edits cannot hold up a repair.
        if ensured.is_outdated(&observed) {
            self.platform.reuse_reads(false).await;
            *ensured = Box::pin(self.ensure_generation()).await?;
            observed = Box::pin(self.platform.observe()).await?;
        }

        if ensured.is_outdated(&observed) {
            let message = "the spec has changed again while it was being applied";
            observed.desired.report(ProblemKind::NotApplied, [message.to_owned()]);
        } else {
            observed.desired.problems.extend_from_slice(&ensured.unapplied);
        }
        Ok(observed)
    }

    async fn decide(&mut self, ensured: &mut Ensured) -> Result<Decided, P::Error> {
        loop {
            if let Some(decided) = self.try_to_decide(false, ensured).await? {
                return Ok(decided);
            }
        }
    }

    /// Returns `None` if a trial took so long that the observation is outdated.
    async fn try_to_decide(
        &mut self,
        trust_kubelet: bool,
        ensured: &mut Ensured,
    ) -> Result<Option<Decided>, P::Error> {
        let mut observation = self.observe_with(trust_kubelet, ensured).await?;

        let recorded = observation.world.configurations.clone();
        let decided = Box::pin(self.trials.decide(&mut observation.world, &self.platform)).await;
        self.configurations.update(&recorded, &observation.world.configurations);

        let Some((now, ruling)) = decided else {
            return Ok(None);
        };
        self.compare(&observation.world, &ruling.decision, now);
        Ok(Some((observation, now, ruling)))
    }

    async fn observe_with(
        &mut self,
        trust_kubelet: bool,
        ensured: &mut Ensured,
    ) -> Result<Observation, P::Error> {
        let mut observed = self.observe_ensured(ensured).await?;
        self.configurations.complete(&mut observed.configurations);

        // An edit is likely to need a step, for which the cluster would be observed again.
        let trust_kubelet = trust_kubelet && observed.generation == self.generation;
        if !trust_kubelet {
            observed.ready_by_kubelet.clear();
        }

        let generation = observed.generation;
        let first_starts = std::mem::take(&mut observed.first_starts);
        let backlog = observed.backlog;
        let optional_failures = std::mem::take(&mut observed.optional_failures);
        let replaced_exposed_members = observed.replaced_exposed_members;
        self.auth.user_passwords = std::mem::take(&mut observed.user_passwords);

        if self.clients.is_other_cluster(observed.record.cluster_id) {
            // A restore has replaced the data, so the findings about the previous data no longer apply.
            self.divergence = None;
            self.comparing = None;
            self.maintenance = Maintenance::default();
        }

        self.collect_comparison().await;
        self.maintenance.collect().await;

        let mut world =
            observe_world(observed, &mut self.clients, self.policy, self.divergence.clone()).await;
        self.check_password_length(&mut world);
        self.outage.observe(&mut world, Timestamp::now());

        self.maintenance.observe(&mut world, &self.clients).await;
        self.auth.observe(&mut world, &self.clients).await;
        Box::pin(self.auth.check_logins(&mut world, &self.clients)).await;
        self.server_only.apply(&mut world, replaced_exposed_members);

        if self.generation != generation {
            self.generation = generation;
            self.trials = Trials::default();
            self.attempts = None;
        }

        self.delay_drains(&mut world);
        world.attempts.clone_from(&self.attempts);
        Box::pin(self.links.observe(&mut world, &self.clients)).await;
        world.is_comparing = self.comparing.is_some();

        Ok(Observation {
            world,
            generation,
            first_starts,
            backlog,
            optional_failures,
            trusts_kubelet: trust_kubelet,
        })
    }

    fn check_password_length(&self, world: &mut World) {
        if world.desired.needs_password() && self.clients.password().is_some_and(|admin| admin.is_too_long())
        {
            let reason =
                format!("the admin password is longer than the {MAX_PASSWORD_BYTES} bytes that etcd accepts");
            world.desired.report(ProblemKind::NotApplied, [reason]);
        }
    }
}
