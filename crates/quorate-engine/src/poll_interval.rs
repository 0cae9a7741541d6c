//! How long to rest between two passes.

use std::time::Duration;

use quorate_plan::{Decision, Policy};
use tokio::time::Instant;

/// How soon a wait is looked at again at first; each further look takes half as long again, up to what the plan says.
const FIRST_INTERVAL: Duration = Duration::from_millis(150);

/// How long to rest between passes: shortly while something is about to happen, and longer the longer nothing does.
#[derive(Debug, Default)]
pub(super) struct PollInterval {
    waited: u32,
    settled: Option<Instant>,
}

impl PollInterval {
    pub(super) fn rest(&mut self, decision: &Decision, policy: &Policy) -> Duration {
        match decision {
            Decision::Act { .. } => {
                *self = Self::default();
                Duration::ZERO
            }
            Decision::Wait { again, .. } => {
                let rest = FIRST_INTERVAL.mul_f64(1.5_f64.powi(self.waited.min(20).cast_signed()));
                *self = Self { waited: self.waited + 1, settled: None };
                rest.min(*again)
            }
            Decision::Settled => {
                self.waited = 0;
                // By time and not by looks: events wake passes in flurries.
                let calm = self.settled.get_or_insert_with(Instant::now).elapsed();
                calm.max(policy.rest).min(policy.longest_rest)
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use quorate_plan::{Operation, OperationKind};

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn what_stays_as_it_is_is_looked_at_ever_less_often() {
        let policy = Policy::kubernetes();
        let mut interval = PollInterval::default();
        let wait = Decision::Wait { operation: None, reason: String::new(), again: Duration::from_secs(1) };
        let operation = Operation { kind: OperationKind::ScaleOut, member: None, since: None };
        let act = Decision::Act { steps: Vec::new(), operation, reason: String::new() };
        let mut rests = async |decision, looks| {
            let mut rests = Vec::new();
            for _ in 0..looks {
                let rest = interval.rest(decision, &policy);
                tokio::time::advance(rest).await;
                rests.push(rest.as_millis());
            }
            rests
        };
        assert_eq!(rests(&wait, 8).await, [150, 225, 337, 506, 759, 1000, 1000, 1000]);
        assert_eq!(rests(&Decision::Settled, 5).await, [20_000, 20_000, 40_000, 60_000, 60_000]);
        assert_eq!(rests(&wait, 2).await, [150, 225]);
        assert_eq!(rests(&Decision::Settled, 1).await, [20_000]);
        assert_eq!(rests(&act, 2).await, [0, 0]);
        assert_eq!(rests(&wait, 1).await, [150]);
    }
}
