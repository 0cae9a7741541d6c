//! The decision in the status. Rules, steps and waits are stored by name, so that any release can read them.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::{Decision, RuleDecision, WaitingOn};

/// A decision to act or to wait.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct DecisionStatus {
    /// The rule that decided. Absent if the cluster cannot be observed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub rule: Option<String>,
    /// The steps, in order. Absent during a wait.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub steps: Vec<StepStatus>,
    /// What ends the wait, such as `Quorum`, `Member`, `Certificates` or `Administrator`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub waiting_on: Option<String>,
}

impl DecisionStatus {
    /// Returns `None` if the cluster matches the spec.
    pub fn from_ruling(RuleDecision { rule, decision }: &RuleDecision) -> Option<Self> {
        if *decision == Decision::Settled {
            return None;
        }

        let steps = decision
            .steps()
            .iter()
            .map(|step| StepStatus { step: step.kind().into(), member: step.member().into() })
            .collect();
        Some(Self {
            rule: rule.map(|rule| rule.name.to_owned()),
            steps,
            waiting_on: decision.waiting_on().map(|on| on.to_string()),
        })
    }

    /// Returns what ends the wait, if this release knows that cause.
    pub fn waiting_on(&self) -> Option<WaitingOn> {
        WaitingOn::from_name(self.waiting_on.as_ref()?)
    }
}

/// A step of a decision.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct StepStatus {
    /// The kind of step, such as `Promote`.
    pub step: String,
    /// The member that the step applies to. Empty if the step applies to the cluster.
    pub member: String,
}
