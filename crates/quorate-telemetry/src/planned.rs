//! Tells a planned change from a fault, so that the alerts can ignore a member that restarts on purpose.

use jiff::{SignedDuration, Timestamp};
use quorate_plan::status::{ClusterStatus, ConditionType, Reason};

/// The longest time for which a change that is stuck can delay an alert.
const LIMIT: SignedDuration = SignedDuration::from_mins(10);

/// Why a cluster is not ready, as far as the sequence of its statuses shows.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum Disruption {
    #[default]
    None,
    /// An operation began at this time, while the cluster was healthy.
    Planned(Timestamp),
    Fault,
}

impl Disruption {
    pub(crate) fn after(self, status: &ClusterStatus, now: Timestamp) -> Self {
        if status.holds(ConditionType::Ready) || status.holds(ConditionType::Asleep) {
            return Self::None;
        }

        let is_stalled = matches!(
            status.reason(ConditionType::Progressing),
            Some(Reason::RolloutStopped | Reason::NotObserved)
        );
        if is_stalled || status.holds(ConditionType::QuorumLost) {
            return Self::Fault;
        }

        let is_healthy_operation = status.operation.is_some() && !status.holds(ConditionType::Degraded);
        match self {
            Self::None if is_healthy_operation => Self::Planned(now),
            Self::None => Self::Fault,
            Self::Planned(_) | Self::Fault => self,
        }
    }

    pub(crate) fn is_planned(self, now: Timestamp) -> bool {
        matches!(self, Self::Planned(since) if now.duration_since(since).abs() < LIMIT)
    }
}

#[cfg(test)]
mod tests {
    use quorate_plan::status::Condition;

    use super::*;

    fn status(holds: &str) -> ClusterStatus {
        let condition = |kind: &str| Condition {
            kind: kind.into(),
            status: "True".into(),
            reason: String::new(),
            message: String::new(),
            last_transition_time: Default::default(),
            observed_generation: None,
        };
        ClusterStatus {
            operation: holds.contains("Progressing").then(Default::default),
            conditions: holds.split(' ').map(condition).collect(),
            ..ClusterStatus::default()
        }
    }

    #[test]
    fn only_a_change_that_began_in_good_health_is_planned_and_not_for_long() {
        let now = Timestamp::UNIX_EPOCH;
        for (statuses, expected) in [
            (["Ready", "Progressing", "Progressing Degraded"], true),
            (["Ready", "Progressing Degraded", "Progressing"], false),
            (["Progressing", "QuorumLost", "Progressing"], false),
            (["Degraded", "Ready", "Progressing"], true),
            (["Ready", "Progressing", "Ready"], false),
        ] {
            let last = statuses
                .iter()
                .fold(Disruption::None, |before, holds| before.after(&status(holds), now));
            assert_eq!(
                (last.is_planned(now), last.is_planned(now + LIMIT)),
                (expected, false),
                "{statuses:?}"
            );
        }
    }
}
