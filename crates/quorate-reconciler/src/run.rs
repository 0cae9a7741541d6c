//! The reconcile loop of `quorate up`, the leading agent and the operator.

use std::{ops::ControlFlow, pin::pin, sync::Arc, time::Duration};

use quorate_plan::{
    ProblemKind, SpecProblem,
    status::{ClusterStatus, MAX_AGE},
};
use quorate_telemetry::last_error::LastError;
use tokio::time::{Instant, sleep_until, timeout};
use tracing::{debug, error};

use super::{Pass, Platform, Reconciler};

/// The parts of the reconcile loop that depend on the process that runs it.
pub trait Driver<P: Platform> {
    /// A value that is held for the duration of a pass, such as a worker slot.
    type Guard;

    /// The time after which a pass is canceled and counts as failed.
    const PASS_TIMEOUT: Duration = Duration::MAX;
    /// The minimum time between the starts of two passes.
    const MIN_INTERVAL: Duration = Duration::ZERO;

    /// Waits until the next pass may start.
    fn begin(&mut self, reconciler: &Reconciler<P>) -> impl Future<Output = PassPermit<Self::Guard>>;

    /// Returns the delay after `failures` consecutive failed passes, or `None` to end the loop without
    /// reporting the error.
    fn retry_after(&mut self, error: &PassError<P::Error>, failures: u32) -> Option<Duration>;

    /// Handles an error in publishing the status of a failed pass. Returns whether to try once more.
    fn unpublished(&mut self, _platform: &P, _error: P::Error) -> bool {
        false
    }

    /// Receives the result of a pass, or the status that reports its failure, and decides whether to
    /// continue.
    fn end(&mut self, platform: &P, result: Result<&Pass, &ClusterStatus>) -> ControlFlow<()>;
}

/// Whether the next reconcile pass runs.
#[derive(Debug)]
pub enum PassPermit<Guard> {
    /// The pass runs.
    Run(Guard),
    /// The pass is skipped, and counts as failed for this reason.
    Fail(String),
    /// The loop ends.
    Stop,
}

/// The reason that a reconcile pass failed.
#[derive(Debug, thiserror::Error)]
pub enum PassError<E> {
    /// The platform could not be observed or updated.
    #[error(transparent)]
    Platform(E),
    /// The pass reached [`Driver::PASS_TIMEOUT`].
    #[error("the reconcile pass timed out after {} s", .0.as_secs())]
    TimedOut(Duration),
    /// The driver returned [`PassPermit::Fail`].
    #[error("{0}")]
    Skipped(String),
}

/// The consecutive failed passes of a reconcile loop.
#[derive(Default)]
pub(crate) struct Retries {
    failures: u32,
    last_error: LastError,
}

impl<P: Platform> Reconciler<P> {
    /// Runs reconcile passes until `driver` ends the loop. A failed pass is logged, published in the status
    /// and retried.
    ///
    /// Dropping the future is as safe as a crash between two steps: the next pass continues the work.
    pub async fn run<D: Driver<P>>(&mut self, driver: &mut D) {
        let mut retries = Retries::default();
        loop {
            let start = Instant::now();
            let turn = driver.begin(self).await;
            if self.iterate(driver, turn, start, &mut retries).await.is_break() {
                return;
            }
        }
    }

    /// Runs one iteration of [`Self::run`], which started at `start`: the pass, and the wait after it.
    pub(crate) async fn iterate<D: Driver<P>>(
        &mut self,
        driver: &mut D,
        turn: PassPermit<D::Guard>,
        start: Instant,
        retries: &mut Retries,
    ) -> ControlFlow<()> {
        // Boxed, so that the future of an idle cluster does not hold the memory of a pass.
        let delay = Box::pin(self.run_pass(driver, turn, retries)).await?;

        if start.elapsed() < D::MIN_INTERVAL {
            sleep_until(start + D::MIN_INTERVAL).await;
        }
        self.wait(delay).await;
        ControlFlow::Continue(())
    }

    /// Runs one pass. If that takes so long that the commands show the status as outdated, the metrics do so too.
    pub(super) async fn pass_with_expiry(&mut self) -> Result<Pass, P::Error> {
        let metrics = Arc::clone(&self.metrics);
        let mut pass = pin!(self.pass());
        if let Ok(result) = timeout(MAX_AGE, &mut pass).await {
            return result;
        }

        metrics.expire();
        pass.await
    }

    /// Runs one pass and reports its result. Returns how long to wait before the next pass.
    async fn run_pass<D: Driver<P>>(
        &mut self,
        driver: &mut D,
        turn: PassPermit<D::Guard>,
        Retries { failures, last_error }: &mut Retries,
    ) -> ControlFlow<(), Duration> {
        // Read first, so that the failure of one spec is never reported for its correction.
        let generation = self.platform.generation();
        let result = match turn {
            PassPermit::Run(_guard) => match timeout(D::PASS_TIMEOUT, self.pass_with_expiry()).await {
                Ok(result) => result.map_err(PassError::Platform),
                Err(_) => Err(PassError::TimedOut(D::PASS_TIMEOUT)),
            },
            PassPermit::Fail(reason) => Err(PassError::Skipped(reason)),
            PassPermit::Stop => return ControlFlow::Break(()),
        };

        let error = match result {
            Ok(pass) => {
                *failures = 0;
                last_error.settle();
                driver.end(&self.platform, Ok(&pass))?;
                return ControlFlow::Continue(pass.requeue_after);
            }
            Err(error) => error,
        };

        // A pass that was canceled or skipped has not reset this.
        self.settled = false;
        *failures = failures.saturating_add(1);
        let Some(delay) = driver.retry_after(&error, *failures) else {
            return ControlFlow::Break(());
        };

        let message = error.to_string();
        if last_error.is_new(&message) {
            error!(error = %message, "reconcile pass failed");
        }

        let kind = match &error {
            PassError::Platform(error) => P::classify(error),
            PassError::TimedOut(_) | PassError::Skipped(_) => ProblemKind::NotApplied,
        };
        let status = self.pass_failed(&SpecProblem { kind, message }, generation);
        if let Err(error) = self.keep_routing(&status).await {
            debug!(%error, "failed to route clients to recreated members");
        }
        if let Err(error) = self.publish(status.clone()).await
            && driver.unpublished(&self.platform, error)
        {
            // The log already has the cause of the failure.
            let _ = self.publish(status.clone()).await;
        }

        driver.end(&self.platform, Err(&status))?;
        ControlFlow::Continue(delay)
    }
}
