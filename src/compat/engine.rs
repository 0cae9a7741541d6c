//! The released reconciler, which runs the current one on a released [`Platform`].

use std::{ops::ControlFlow, sync::Arc, time::Duration};

use quorate_engine::{
    self as engine, Clients, ConnectionLimit, PassError, Retries, StepError, Turn,
    compat::{Observed, Pass},
};
use quorate_plan::{
    Policy,
    compat::{Step, World},
    divergence::Divergence,
    status::ClusterStatus,
};
use quorate_telemetry::metrics::Metrics;
use tokio::time::Instant;

use super::platform::Adapter;
pub use super::platform::Platform;

/// Queries the members, and returns the planner's input.
pub async fn look(
    observed: Observed,
    clients: &mut Clients,
    policy: Policy,
    divergence: Option<Divergence>,
) -> World {
    (&engine::observe_world((&observed).into(), clients, policy, divergence).await).into()
}

/// The reconciler of one cluster.
pub struct Engine<P>(engine::Engine<Adapter<P>>);

impl<P: Platform> Engine<P> {
    /// Creates a reconciler. `published` is the last published status, if known.
    pub fn new(platform: P, policy: Policy, metrics: Arc<Metrics>, published: Option<ClusterStatus>) -> Self {
        Self(engine::Engine::new(Adapter(platform), policy, metrics, published.map(Into::into)))
    }

    /// Shares a connection limit with the reconcilers of other clusters.
    pub fn sharing(self, limit: ConnectionLimit) -> Self {
        Self(self.0.sharing(limit))
    }

    /// Returns the platform that runs the cluster.
    pub fn platform(&self) -> &P {
        &self.0.platform().0
    }

    /// Returns the last published status.
    pub fn status(&self) -> Option<&ClusterStatus> {
        self.0.status()
    }

    /// Runs reconcile passes until `driver` ends the loop.
    pub async fn run<D: Driver<P>>(&mut self, driver: &mut D) {
        let mut retries = Retries::default();
        loop {
            let start = Instant::now();
            let turn = driver.begin(self).await;
            let flow = self.0.iterate(&mut DriverAdapter(driver), turn, start, &mut retries).await;
            if flow.is_break() {
                return;
            }
        }
    }

    /// Runs one reconcile pass: observes the cluster, decides, runs the steps and publishes the status.
    ///
    /// # Errors
    /// Fails if the platform cannot be observed or updated, or the status cannot be published.
    pub async fn pass(&mut self) -> Result<Pass, P::Error> {
        Ok((&self.0.pass().await?).into())
    }

    /// Waits for `delay`, or until the cluster changes.
    pub async fn rest(&self, delay: Duration) {
        self.0.wait(delay).await;
    }

    /// Runs [`Platform::ensure`].
    ///
    /// # Errors
    /// Returns the platform's error.
    pub async fn ensure(&self) -> Result<Vec<String>, P::Error> {
        self.0.ensure().await
    }

    /// Returns the observed state and the generation of the observed spec.
    ///
    /// # Errors
    /// Fails if the platform cannot be observed.
    pub async fn observe(&mut self) -> Result<(World, Option<i64>), P::Error> {
        let (world, generation) = self.0.observe().await?;
        Ok(((&world).into(), generation))
    }

    /// Runs one step.
    ///
    /// # Errors
    /// Fails if the step was rejected or its response was lost.
    pub async fn carry_out(&mut self, world: &World, step: &Step) -> Result<(), StepError> {
        let world = quorate_plan::World::from(world);
        let user_passwords = self.0.platform().user_passwords(&world.desired);
        engine::compat::execute(&mut self.0, world, user_passwords, step).await
    }

    /// Counts a failed reconcile pass and returns a status that reports the failure.
    pub fn pass_failed(&self, reason: &str) -> ClusterStatus {
        self.0.pass_failed(reason).released
    }

    /// Publishes a status if it has changed.
    ///
    /// # Errors
    /// Returns the platform's error.
    pub async fn publish(&mut self, status: ClusterStatus) -> Result<(), P::Error> {
        self.0.publish(status.into()).await
    }
}

/// The parts of the reconcile loop that depend on the process that runs it.
pub trait Driver<P: Platform> {
    /// A value that is held for the duration of a pass, such as a worker slot.
    type Guard;

    /// The time after which a pass is canceled and counts as failed.
    const PASS_TIMEOUT: Duration = Duration::MAX;
    /// The minimum time between the starts of two passes.
    const MIN_INTERVAL: Duration = Duration::ZERO;

    /// Waits until the next pass may start.
    fn begin(&mut self, engine: &Engine<P>) -> impl Future<Output = Turn<Self::Guard>>;

    /// Returns the delay after `failures` consecutive failed passes, or `None` to end the loop.
    fn retry_after(&mut self, error: &PassError<P::Error>, failures: u32) -> Option<Duration>;

    /// Handles an error in publishing the status of a failed pass. Returns whether to try once more.
    fn unpublished(&mut self, _platform: &P, _error: P::Error) -> bool {
        false
    }

    /// Receives the result of a pass, or the status that reports its failure, and decides whether to continue.
    fn end(&mut self, platform: &P, result: Result<&Pass, &ClusterStatus>) -> ControlFlow<()>;
}

struct DriverAdapter<'a, D>(&'a mut D);

impl<P: Platform, D: Driver<P>> engine::Driver<Adapter<P>> for DriverAdapter<'_, D> {
    type Guard = D::Guard;

    const PASS_TIMEOUT: Duration = D::PASS_TIMEOUT;
    const MIN_INTERVAL: Duration = D::MIN_INTERVAL;

    /// Not called: [`Engine::run`] begins each pass, because only it has the released engine.
    async fn begin(&mut self, _: &engine::Engine<Adapter<P>>) -> Turn<D::Guard> {
        Turn::Stop
    }

    fn retry_after(&mut self, error: &PassError<P::Error>, failures: u32) -> Option<Duration> {
        self.0.retry_after(error, failures)
    }

    fn unpublished(&mut self, platform: &Adapter<P>, error: P::Error) -> bool {
        self.0.unpublished(&platform.0, error)
    }

    fn end(
        &mut self,
        platform: &Adapter<P>,
        result: Result<&engine::Pass, &ClusterStatus>,
    ) -> ControlFlow<()> {
        match result {
            Ok(pass) => self.0.end(&platform.0, Ok(&Pass::from(pass))),
            Err(status) => self.0.end(&platform.0, Err(status)),
        }
    }
}
