//! `quorate explain`: prints the reconciler's next decision, its reason and each member's etcd flags.
//!
//! The command is read-only.

use std::{
    collections::BTreeSet,
    io::{IsTerminal, stdout},
    sync::Arc,
    time::Duration,
};

use jiff::Timestamp;
use quorate_plan as plan;
use quorate_plan::{
    Policy, RULES, WaitingOn,
    divergence::{Divergence, Outcome},
    status::{ClusterStatus, ConditionType, DecisionStatus, StepStatus},
};
use quorate_reconciler::{Clients, observe_world};
use quorate_telemetry::metrics::Metrics;
use serde::Serialize;
use serde_json::json;

use crate::cli::{
    ExplainOutput,
    client::direct::Direct,
    ui::{
        exit::{self, CommandError},
        layout::Layout,
    },
};

pub(crate) async fn run(cluster: &impl Direct, output: ExplainOutput) -> Result<(), CommandError> {
    let explanation = observe(cluster).await?;
    if let Some(reason) = cluster.missing_reconciler().await {
        exit::warn(&reason);
    }
    explanation.print(output)
}

/// Observes a cluster and explains the decision that follows.
pub(crate) async fn observe(cluster: &impl Direct) -> Result<Explanation, CommandError> {
    let (observed, reported) = cluster.observed_and_shown().await?;
    let comparison = reported.as_ref().map(last_comparison);
    let generation = observed.generation;

    let mut clients = Clients::new(Arc::new(Metrics::default()));
    let mut world = observe_world(observed, &mut clients, Policy::default(), comparison).await;
    world.trials = plan::Trials::waived();
    plan::server_only::restrict(&mut world);

    let mut members = Vec::new();
    for member in &world.members {
        let flags = cluster.flags_of(member).await?;
        members.push(Member { name: member.name.0.clone(), version: member.version.to_string(), flags });
    }

    let name = world.cluster.clone();
    if let Some(status) = reported
        && status.observed_generation == generation
        && is_held(&status)
        && cluster.missing_reconciler().await.is_none()
    {
        return Ok(Explanation::new(name, &status, status.decision.clone(), members));
    }

    let now = Timestamp::now();
    let ruling = plan::apply_rules(&world, now);
    let status = plan::status::describe(&world, &ruling.decision, None, None, now);
    let explanation = Explanation::new(name, &status, DecisionStatus::from_ruling(&ruling), members);

    // Having nothing to do does not mean that the spec is applied, which only the status tells.
    if ruling.decision == plan::Decision::Settled {
        return Ok(explanation);
    }
    Ok(Explanation { reason: ruling.decision.reason().to_owned(), ..explanation })
}

/// Returns whether the decision follows from a failed trial or step, which an observation does not show.
fn is_held(status: &ClusterStatus) -> bool {
    status.decision.as_ref().is_some_and(|decision| {
        decision.rule.as_deref() == Some(plan::links::RECONNECT)
            || matches!(decision.waiting_on(), Some(WaitingOn::Preparation | WaitingOn::Backoff))
    })
}

/// Reconstructs the result of the last data comparison from the status that the reconciler published.
fn last_comparison(reported: &ClusterStatus) -> Divergence {
    // The status of a stopped cluster has only the condition.
    let outcome = if reported.data_diverged || reported.data_differ() {
        Outcome::Differ(Vec::new())
    } else {
        Outcome::Agree
    };
    Divergence { at: Timestamp::now(), took: Duration::ZERO, voters: BTreeSet::new(), outcome }
}

/// The reconciler's next decision and its reason, on any platform.
pub(crate) struct Explanation {
    pub cluster: String,
    /// When the operator observed this state. `None` if this command observed the cluster itself.
    pub as_of: Option<String>,
    /// `Act`, `Wait` or `Settled`.
    pub decision: &'static str,
    /// The kind of the operation in progress.
    pub operation: Option<String>,
    pub reason: String,
    /// The rule that decided. `None` if the cluster matches the spec, or cannot be observed.
    pub rule: Option<DecidingRule>,
    pub steps: Vec<StepStatus>,
    /// The parts of the spec that are not applied.
    pub not_applied: Vec<String>,
    pub members: Vec<Member>,
}

/// The rule that made a decision.
#[derive(Serialize)]
pub(crate) struct DecidingRule {
    name: String,
    #[serde(rename = "why")]
    reason: &'static str,
}

impl DecidingRule {
    fn named(name: &str) -> Self {
        let reason = RULES.iter().find(|rule| rule.name == name).map(|rule| rule.reason);
        Self {
            name: name.to_owned(),
            reason: reason.unwrap_or("this rule is only known to the operator's version of Quorate"),
        }
    }
}

/// A member and the etcd flags that it would start with.
#[derive(Serialize)]
pub(crate) struct Member {
    pub name: String,
    /// The etcd version that the member was created with.
    pub version: String,
    /// Flags in the form `--name=value`. `None` if the member is not admitted yet or cannot be read.
    pub flags: Option<Vec<String>>,
}

impl Explanation {
    /// Explains the decision that belongs to `status`. `decision` is `None` if the cluster matches the spec.
    pub(crate) fn new(
        cluster: String,
        status: &ClusterStatus,
        decision: Option<DecisionStatus>,
        members: Vec<Member>,
    ) -> Self {
        let verb = match &decision {
            None => "Settled",
            Some(decision) if !decision.steps.is_empty() => "Act",
            Some(_) => "Wait",
        };
        let reason = match (&status.operation, status.get(ConditionType::Progressing)) {
            (Some(operation), _) => &operation.reason,
            (None, Some(condition)) => &condition.message,
            (None, None) => "the operator has not reported a decision yet",
        };

        let DecisionStatus { rule, steps, .. } = decision.unwrap_or_default();
        let not_applied = match status.get(ConditionType::SpecApplied) {
            Some(condition) if condition.is_false() => vec![condition.message.clone()],
            _ => Vec::new(),
        };

        Self {
            cluster,
            as_of: None,
            decision: verb,
            operation: status.operation.as_ref().map(|operation| operation.kind.clone()),
            reason: reason.to_owned(),
            rule: rule.as_deref().map(DecidingRule::named),
            steps,
            not_applied,
            members,
        }
    }

    /// Prints the explanation. A terminal gets no flags, because they would scroll the decision away.
    pub(crate) fn print(&self, output: ExplainOutput) -> Result<(), CommandError> {
        if output == ExplainOutput::Text && stdout().is_terminal() {
            let hint = "To see each member's etcd flags, add `| less` or `-o json`.";
            let layout = Layout::for_stdout();
            let decision =
                String::from_iter(self.decision_text(false).lines().map(|line| layout.paragraph("", line)));
            return exit::print(&format!("{decision}\n{hint}\n"));
        }

        exit::print(&self.text(output))
    }

    /// Formats the whole explanation.
    pub(crate) fn text(&self, output: ExplainOutput) -> String {
        match output {
            ExplainOutput::Json => self.as_json(),
            ExplainOutput::Text => self.as_text(),
        }
    }

    fn as_json(&self) -> String {
        let mut value = json!({
            "decision": self.decision,
            "operation": self.operation,
            "reason": self.reason,
            "steps": self.steps,
            "members": self.members,
        });

        if let Some(fields) = value.as_object_mut() {
            if let Some(rule) = &self.rule {
                fields.insert("rule".into(), json!(rule));
            }
            // Only on Kubernetes: a direct observation is current, and the spec is available locally.
            if let Some(as_of) = &self.as_of {
                fields.insert("asOf".into(), json!(as_of));
                fields.insert("notApplied".into(), json!(self.not_applied));
            }
        }

        format!("{value:#}\n")
    }

    /// Formats the decision. What is not applied is often also its reason, and is repeated only with `repeats`.
    fn decision_text(&self, repeats: bool) -> String {
        let mut text = format!("cluster {}: {}\n", self.cluster, self.reason);
        if let Some(as_of) = &self.as_of {
            text.push_str(&format!("{as_of}\n"));
        }
        if let Some(DecidingRule { name, reason }) = &self.rule {
            text.push_str(&format!("rule {name}: {reason}\n"));
        }
        for (n, StepStatus { step, member }) in self.steps.iter().enumerate() {
            text.push_str(&format!("  {}. {step} {member}\n", n + 1));
        }
        for reason in &self.not_applied {
            if repeats || !self.reason.contains(reason) {
                text.push_str(&format!("not applied: {reason}\n"));
            }
        }
        text
    }

    fn as_text(&self) -> String {
        let mut text = self.decision_text(true);
        for Member { name, version, flags } in &self.members {
            let flags = match flags {
                Some(flags) => format!("\n  etcd {}", flags.join(" \\\n    ")),
                None => " flags unavailable (the member is not admitted yet or cannot be read)".to_owned(),
            };
            text.push_str(&format!("\n{name}, etcd {version}:{flags}\n"));
        }

        // A pipe often ends on a screen, as with `ssh HOST quorate explain`.
        if !self.members.is_empty() {
            text.push_str(&format!("\ndecision: {}\n", self.reason));
        }
        text
    }
}
