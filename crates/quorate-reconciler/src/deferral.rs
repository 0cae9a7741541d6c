//! Tells a step that is deferred in normal operation from a step that keeps failing.

use std::time::Duration;

use quorate_etcd::{Class, Failure};
use quorate_plan::Step;
use tokio::time::Instant;

use super::{act::StepError, platform::Platform};

/// How long a step may be deferred. etcd defers membership changes for 5 s after each new connection between voters.
pub(super) const LIMIT: Duration = Duration::from_secs(20);

/// Returns whether an error only asks for a later attempt.
pub(super) fn is_deferral<P: Platform>(error: &StepError) -> bool {
    match error {
        // Without a code, the error did not come from etcd.
        StepError::Etcd(Failure { class: Class::RetryAfter(_), code: Some(_), .. }) => true,
        StepError::Platform(cause) => cause.downcast_ref::<P::Error>().is_some_and(P::is_stale),
        StepError::Etcd(_) | StepError::NobodyToAsk => false,
    }
}

/// The step that was deferred last, and when that first happened.
#[derive(Default)]
pub(super) struct Deferred(Option<(Box<Step>, Instant)>);

impl Deferred {
    /// Records a deferral. Returns for how long the step has been deferred.
    pub(super) fn record(&mut self, step: &Step) -> Duration {
        if let Some((known, since)) = &self.0
            && **known == *step
        {
            return since.elapsed();
        }

        self.0 = Some((Box::new(step.clone()), Instant::now()));
        Duration::ZERO
    }

    /// Records a success.
    pub(super) fn settle(&mut self, step: &Step) {
        self.0.take_if(|(known, _)| **known == *step);
    }
}

#[cfg(test)]
#[tokio::test(start_paused = true)]
async fn a_deferral_lasts_until_its_own_step_succeeds() {
    let mut deferred = Deferred::default();
    let step = Step::AdvanceLog;
    assert_eq!(deferred.record(&step), Duration::ZERO);

    tokio::time::advance(LIMIT).await;
    deferred.settle(&Step::CancelDowngrade);
    assert_eq!(deferred.record(&step), LIMIT);

    deferred.settle(&step);
    assert_eq!(deferred.record(&step), Duration::ZERO);
}
