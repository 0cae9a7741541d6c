//! The released shapes of [`crate::Decision`] and [`crate::Ruling`].

use std::time::Duration;

use jiff::Timestamp;

use super::{Step, World, step};
use crate::{
    Operation, RULES, Rule, WaitingOn,
    decision::{RECHECK_INTERVAL, SETTLED},
    rules,
};

/// The next action for a cluster, and the reason for it.
#[derive(Debug, Clone, PartialEq, Eq)]
#[expect(missing_docs, reason = "the current type documents the variants")]
pub enum Decision {
    Act { steps: Vec<Step>, operation: Operation, reason: String },
    Wait { operation: Option<Operation>, reason: String, again: Duration },
    Settled,
}

/// A decision, and the rule that made it.
#[derive(Debug)]
pub struct Ruling {
    /// The rule that applied, or `None` if the cluster matches the spec.
    pub rule: Option<&'static Rule>,
    /// The next action.
    pub decision: Decision,
}

/// Evaluates the rules and returns the decision with the rule that made it.
pub fn apply_rules(world: &World, now: Timestamp) -> Ruling {
    // The caller withdraws a refused request itself, and expects a decision about the existing members.
    let rules = RULES.iter().filter(|rule| rule.name != "withdraw-restore");
    let crate::Ruling { rule, decision } = rules::apply(rules, &world.into(), now);
    Ruling { rule, decision: (&decision).into() }
}

/// A decision with a step that was added later becomes a wait.
impl From<&crate::Decision> for Decision {
    fn from(decision: &crate::Decision) -> Self {
        match decision.clone() {
            crate::Decision::Act { steps, operation, reason, .. } => match steps.iter().map(step).collect() {
                Some(steps) => Self::Act { steps, operation, reason },
                None => Self::Wait { operation: Some(operation), reason, again: RECHECK_INTERVAL },
            },
            crate::Decision::Wait { operation, reason, again, .. } => Self::Wait { operation, reason, again },
            crate::Decision::Settled => Self::Settled,
        }
    }
}

impl From<&Decision> for crate::Decision {
    fn from(decision: &Decision) -> Self {
        match decision.clone() {
            Decision::Act { steps, operation, reason } => {
                Self::act(operation, steps.iter().map(Into::into).collect(), reason)
            }
            Decision::Wait { operation, reason, again } => {
                Self::Wait { on: WaitingOn::Evidence, operation, reason, again }
            }
            Decision::Settled => Self::Settled,
        }
    }
}

impl Decision {
    /// Returns the steps to run.
    pub fn steps(&self) -> &[Step] {
        if let Self::Act { steps, .. } = self { steps } else { &[] }
    }

    /// Returns the operation in progress.
    pub fn operation(&self) -> Option<&Operation> {
        match self {
            Self::Act { operation, .. } => Some(operation),
            Self::Wait { operation, .. } => operation.as_ref(),
            Self::Settled => None,
        }
    }

    /// Returns the human-readable reason for the decision.
    pub fn reason(&self) -> &str {
        match self {
            Self::Act { reason, .. } | Self::Wait { reason, .. } => reason,
            Self::Settled => SETTLED,
        }
    }
}
