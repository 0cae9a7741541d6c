//! The interval between reconcile passes.

use std::time::Duration;

use quorate_plan::{Decision, Policy};
use tokio::time::Instant;

/// The first interval of a `Wait`. It grows by 50% with each pass, up to the limit in the decision.
const FIRST_INTERVAL: Duration = Duration::from_millis(150);

/// A back-off that starts short during an operation and grows while nothing changes.
#[derive(Debug, Default)]
pub(super) struct PollInterval {
    waits: u32,
    settled_since: Option<Instant>,
}

impl PollInterval {
    pub(super) fn next(&mut self, decision: &Decision, policy: &Policy) -> Duration {
        match decision {
            Decision::Act { .. } => {
                *self = Self::default();
                Duration::ZERO
            }
            Decision::Wait { requeue_after, .. } => {
                let delay = FIRST_INTERVAL.mul_f64(1.5_f64.powi(self.waits.min(20).cast_signed()));
                *self = Self { waits: self.waits + 1, settled_since: None };
                delay.min(*requeue_after)
            }
            Decision::Settled => {
                self.waits = 0;
                // Back off by elapsed time rather than by count, because events trigger passes in bursts.
                let settled_for = self.settled_since.get_or_insert_with(Instant::now).elapsed();
                settled_for.max(policy.resync_interval).min(policy.max_resync_interval)
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use quorate_plan::{Operation, OperationKind, WaitingOn};

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn the_interval_grows_while_nothing_changes() {
        let policy = Policy::kubernetes();
        let mut interval = PollInterval::default();
        let wait = Decision::Wait {
            on: WaitingOn::Quorum,
            operation: None,
            reason: String::new(),
            requeue_after: Duration::from_secs(1),
        };
        let operation = Operation { kind: OperationKind::ScaleOut, member: None, since: None };
        let act = Decision::Act { steps: Vec::new(), operation, reason: String::new(), gives_up: None };
        let mut intervals = async |decision, passes| {
            let mut intervals = Vec::new();
            for _ in 0..passes {
                let delay = interval.next(decision, &policy);
                tokio::time::advance(delay).await;
                intervals.push(delay.as_millis());
            }
            intervals
        };
        assert_eq!(intervals(&wait, 8).await, [150, 225, 337, 506, 759, 1000, 1000, 1000]);
        assert_eq!(intervals(&Decision::Settled, 5).await, [20_000, 20_000, 40_000, 60_000, 60_000]);
        assert_eq!(intervals(&wait, 2).await, [150, 225]);
        assert_eq!(intervals(&Decision::Settled, 1).await, [20_000]);
        assert_eq!(intervals(&act, 2).await, [0, 0]);
        assert_eq!(intervals(&wait, 1).await, [150]);
    }
}
