//! The released methods that turn a reconcile pass into Events.

use quorate_engine::compat::Outcome;
use quorate_plan::{compat::Decision, status::ClusterStatus};

use crate::events::{EventDraft, EventRecorder, draft::Reported};

impl EventRecorder {
    /// Records the Events for one pass.
    pub fn record(
        &mut self,
        previous: Option<&ClusterStatus>,
        status: &ClusterStatus,
        decision: &Decision,
        outcomes: &[Outcome],
    ) {
        let (decision, outcomes) = from_released(decision, outcomes);
        self.record_pass(previous, status, &decision, &outcomes);
    }
}

impl Reported {
    /// Returns the Events for one pass.
    pub fn events(
        &mut self,
        previous: Option<&ClusterStatus>,
        status: &ClusterStatus,
        decision: &Decision,
        outcomes: &[Outcome],
    ) -> Vec<EventDraft> {
        let (decision, outcomes) = from_released(decision, outcomes);
        self.drafts(previous, status, &decision, &outcomes)
    }
}

/// The released reconciler appends a failed step's error to the reason. That error gets its own Event.
fn from_released(
    decision: &Decision,
    outcomes: &[Outcome],
) -> (quorate_plan::Decision, Vec<quorate_engine::Outcome>) {
    let mut decision = decision.clone();
    if let Decision::Wait { reason, .. } = &mut decision
        && let Some(error) = outcomes.iter().find_map(|outcome| outcome.error.as_ref())
        && let Some(original) = reason.strip_suffix(&format!("; {error}"))
    {
        *reason = original.to_owned();
    }

    ((&decision).into(), outcomes.iter().map(Into::into).collect())
}
