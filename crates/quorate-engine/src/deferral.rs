//! Tells a step that etcd defers in normal operation from a step that keeps failing.

use std::time::Duration;

use quorate_etcd::{Class, Failure};
use quorate_plan::Step;
use tokio::time::Instant;

use super::act::StepError;

/// How long etcd may defer a step. It defers membership changes for 5 s after each new connection between voters.
pub(super) const LIMIT: Duration = Duration::from_secs(20);

/// The step that etcd deferred last, and when it first did so.
#[derive(Default)]
pub(super) struct Deferred(Option<(Box<Step>, Instant)>);

impl Deferred {
    /// Records a failure. Returns for how long etcd has been deferring the step, or `None` for any other failure.
    pub(super) fn record(&mut self, step: &Step, error: &StepError) -> Option<Duration> {
        // Without a code, the error did not come from etcd.
        let StepError::Etcd(Failure { class: Class::RetryAfter(_), code: Some(_), .. }) = error else {
            return None;
        };

        if let Some((known, since)) = &self.0
            && **known == *step
        {
            return Some(since.elapsed());
        }

        self.0 = Some((Box::new(step.clone()), Instant::now()));
        Some(Duration::ZERO)
    }

    /// Records a success.
    pub(super) fn settle(&mut self, step: &Step) {
        self.0.take_if(|(known, _)| **known == *step);
    }
}

#[cfg(test)]
#[tokio::test(start_paused = true)]
async fn a_deferral_lasts_until_its_own_step_succeeds() {
    let error = |code: Option<i32>| {
        StepError::Etcd(Failure {
            call: quorate_etcd::Call::AddLearner,
            member: String::new(),
            class: Class::RetryAfter(Duration::ZERO),
            code: code.map(Into::into),
            message: String::new(),
            why: "",
        })
    };
    let (mut deferred, step, unavailable) = (Deferred::default(), Step::AdvanceLog, error(Some(14)));
    assert_eq!(deferred.record(&step, &error(None)), None);
    assert_eq!(deferred.record(&step, &unavailable), Some(Duration::ZERO));
    tokio::time::advance(LIMIT).await;
    deferred.settle(&Step::CancelDowngrade);
    assert_eq!(deferred.record(&step, &unavailable), Some(LIMIT));
    deferred.settle(&step);
    assert_eq!(deferred.record(&step, &unavailable), Some(Duration::ZERO));
}
