//! The conditions of the optional parts that the planner knows nothing about. Each is present only while its part
//! is failing, and none affects `Ready`.

use jiff::Timestamp;
use serde::{Deserialize, Serialize};

use super::{ClusterStatus, ConditionType, Reason, fact::Fact};

/// A part of Quorate that members do not depend on.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum OptionalPart {
    /// Shares credentials with the services on a host, and runs their hooks.
    Hooks,
    /// Serves Quorate's metrics.
    Metrics,
    /// A part that only a later release knows.
    #[serde(other)]
    Unknown,
}

/// Adds one condition for each part that has `failures`, with all of their messages.
pub fn add_failures(
    status: &mut ClusterStatus,
    failures: &[(OptionalPart, String)],
    previous: Option<&ClusterStatus>,
    now: Timestamp,
) {
    let conditions = [
        (OptionalPart::Hooks, ConditionType::HooksReady),
        (OptionalPart::Metrics, ConditionType::MetricsReady),
    ];

    for (part, kind) in conditions {
        let messages: Vec<_> = failures
            .iter()
            .filter(|(failed_part, _)| *failed_part == part)
            .map(|(_, message)| message.as_str())
            .collect();
        if messages.is_empty() {
            continue;
        }

        let fact = Fact::new(kind, false, Reason::Failing, messages.join("; "));
        let condition = fact.into_condition(status.observed_generation, previous, now);
        status.conditions.push(condition);
    }
}
