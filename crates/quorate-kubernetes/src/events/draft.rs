//! Decides which Events a reconcile pass produces. This is a pure computation on the status before and after
//! the pass, the decision, and the outcomes of its steps.
//!
//! Events report significant steps, failed steps and notable condition changes. Progress is reported only in
//! the status.

use quorate_engine::Outcome;
use quorate_plan::{
    Decision, OperationKind, Step,
    auth::AuthChange,
    status::{
        ClusterStatus, Condition,
        ConditionType::{
            self, Asleep, AtRisk, AuthReady, Available, BackedUp, CertificatesReady, CpuPressure, Degraded,
            Evicted, MemoryPressure, Paused, QuorumLost, Ready, Recording, Restored, SpecApplied,
        },
        Reason,
    },
};

/// The conditions whose changes produce Events.
const CONDITIONS: [ConditionType; 15] = [
    QuorumLost,
    Available,
    Degraded,
    CertificatesReady,
    SpecApplied,
    Paused,
    BackedUp,
    Recording,
    Restored,
    Asleep,
    AtRisk,
    AuthReady,
    MemoryPressure,
    CpuPressure,
    Evicted,
];

/// The `type` of an Event.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Kind {
    /// Informational.
    Normal,
    /// May require action.
    Warning,
}

impl Kind {
    /// Returns the value of the Event's `type` field.
    pub fn name(self) -> &'static str {
        match self {
            Kind::Normal => "Normal",
            Kind::Warning => "Warning",
        }
    }
}

/// The content of an Event.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct EventDraft {
    /// The Event's type.
    pub kind: Kind,
    /// A stable, machine-readable reason.
    pub reason: String,
    /// A human-readable message.
    pub note: String,
    /// The step or condition that the Event is about.
    pub action: String,
}

/// The state that prevents duplicate Events for one cluster. It affects only Events, never decisions.
#[derive(Debug, Default)]
pub struct Reported {
    initialized: bool,
    /// Whether the start of the bootstrap was reported.
    bootstrap_started: bool,
    /// Whether all members have been ready at least once. Until then, unhealthy members are not reported.
    settled: bool,
    degraded: bool,
    failure: Option<String>,
}

impl Reported {
    /// Returns the Events for a pass that changed the status from `previous` to `status`. `outcomes` holds
    /// the steps that were attempted.
    pub(crate) fn drafts(
        &mut self,
        previous: Option<&ClusterStatus>,
        status: &ClusterStatus,
        decision: &Decision,
        outcomes: &[Outcome],
    ) -> Vec<EventDraft> {
        if !std::mem::replace(&mut self.initialized, true) {
            self.remember(previous);
        }
        let mut events: Vec<_> = self.act(decision, outcomes).into_iter().collect();
        events.extend(self.failure(outcomes));
        for kind in CONDITIONS {
            let before = previous.and_then(|status| status.get(kind));
            let reported = status.get(kind).and_then(|now| self.condition(before, now));
            // Quorum loss changes three conditions but is reported once.
            events.extend(
                reported.filter(|condition| events.iter().all(|other| other.reason != condition.reason)),
            );
        }
        self.settled |= status.holds(Ready);
        events
    }

    /// Infers from the published status what a previous operator process already reported.
    fn remember(&mut self, previous: Option<&ClusterStatus>) {
        let Some(status) = previous else {
            return;
        };
        let forming = status
            .operation
            .as_ref()
            .is_some_and(|item| item.kind() == Some(OperationKind::Bootstrap));
        self.settled = status.cluster_id.is_some();
        self.bootstrap_started = forming || self.settled;
        self.degraded = self.settled && status.holds(Degraded);
    }

    fn act(&mut self, decision: &Decision, outcomes: &[Outcome]) -> Option<EventDraft> {
        let operation = decision.operation()?.kind;
        let mut steps = outcomes
            .iter()
            .filter(|outcome| outcome.error.is_none())
            .map(|outcome| &outcome.step)
            .peekable();
        steps.peek()?;
        let reported: Vec<_> = steps.filter(|step| is_reported(operation, step)).collect();
        let first =
            !std::mem::replace(&mut self.bootstrap_started, true) && operation == OperationKind::Bootstrap;
        if reported.is_empty() && !first {
            return None;
        }
        let mut note = decision.reason().to_owned();
        if !reported.is_empty() {
            let steps: Vec<_> = reported
                .iter()
                .map(|step| format!("{} {}", step.kind(), step.member()).trim_end().to_owned())
                .collect();
            note = format!("{note} ({})", steps.join(", "));
        }
        let kind = match operation {
            // A bootstrap attempt was abandoned.
            OperationKind::Bootstrap if reported.iter().any(|step| matches!(step, Step::Discard { .. })) => {
                Kind::Warning
            }
            _ => Kind::Normal,
        };
        let action = reported.first().map_or(operation.name(), |step| step.kind());
        Some(EventDraft { kind, reason: operation.name().into(), note, action: action.into() })
    }

    fn failure(&mut self, outcomes: &[Outcome]) -> Option<EventDraft> {
        let Some((step, error)) = outcomes
            .iter()
            .filter(|outcome| !outcome.is_deferred)
            .find_map(|outcome| Some((&outcome.step, outcome.error.as_ref()?)))
        else {
            if !outcomes.is_empty() {
                self.failure = None;
            }
            return None;
        };
        let note = format!("{} {}: {error}", step.kind(), step.member());
        if self.failure.as_ref() == Some(&note) {
            return None;
        }
        self.failure = Some(note.clone());
        let reason = format!("{}Failed", step.kind());
        Some(EventDraft { kind: Kind::Warning, reason, note, action: step.kind().into() })
    }

    fn condition(&mut self, before: Option<&Condition>, now: &Condition) -> Option<EventDraft> {
        if before.is_some_and(|old| old.status == now.status && old.reason == now.reason) {
            return None;
        }
        let previous = |status| before.is_some_and(|old| old.status() == Some(status));
        let was_unobserved = before.is_some_and(|old| old.reason() == Some(Reason::NotObserved));
        let kind = match (now.kind()?, now.status()) {
            (Asleep, _) => Kind::Normal,
            _ if now.reason() == Some(Reason::Asleep) => return None,
            (Available, _) if now.reason() == Some(Reason::Forming) => return None,
            _ if matches!(
                now.reason(),
                Some(Reason::RollingOut | Reason::Replacing | Reason::SpecPaused)
            ) =>
            {
                Kind::Normal
            }
            (AuthReady, Some(false)) if now.reason() == Some(Reason::NameTaken) => Kind::Warning,
            (QuorumLost | AtRisk | MemoryPressure | CpuPressure | Evicted, Some(true)) => Kind::Warning,
            (QuorumLost, Some(false)) if previous(true) => Kind::Normal,
            (Available, Some(true)) if !was_unobserved => Kind::Normal,
            (Available, Some(false) | None) if self.settled => Kind::Warning,
            (Degraded, Some(true)) => {
                if now.reason() == Some(Reason::MembersUnhealthy) && !self.settled {
                    return None;
                }
                // Every replacement or restart passes through these states, and has its own Events.
                if matches!(now.reason(), Some(Reason::MissingVoters | Reason::Operation(_))) {
                    return None;
                }
                self.degraded = true;
                Kind::Warning
            }
            (Degraded, Some(false)) if std::mem::take(&mut self.degraded) => Kind::Normal,
            (CertificatesReady | SpecApplied | BackedUp | Recording, Some(false)) => Kind::Warning,
            (CertificatesReady | SpecApplied | BackedUp | Recording, Some(true)) if previous(false) => {
                Kind::Normal
            }
            (Paused | Restored, Some(true)) => Kind::Normal,
            (Paused, Some(false)) if previous(true) => Kind::Normal,
            _ => return None,
        };
        let (reason, note, action) = (now.reason.clone(), now.message.clone(), now.kind.clone());
        Some(EventDraft { kind, reason, note, action })
    }
}

/// Returns whether a step deserves an Event. Steps that only prepare another step do not.
fn is_reported(operation: OperationKind, step: &Step) -> bool {
    match step {
        Step::AddLearner { .. }
        | Step::Promote { .. }
        | Step::MoveLeader { .. }
        | Step::Remove { .. }
        | Step::Stop { .. }
        | Step::Recreate { .. }
        | Step::UpdateInPlace { .. }
        | Step::Reconnect { .. }
        | Step::Snapshot { .. }
        | Step::EnableDowngrade { .. }
        | Step::CancelDowngrade
        | Step::AddAuthority { .. }
        | Step::UseAuthority { .. }
        | Step::DropAuthority { .. }
        | Step::UpdatePeerUrl { .. }
        | Step::Defragment { .. }
        | Step::Compact { .. }
        | Step::DisarmNospace
        | Step::RecordJoin(_)
        | Step::Retire { .. }
        | Step::Auth(AuthChange::Switch(_))
        | Step::WithdrawRestore(_)
        | Step::Adopt { .. }
        | Step::Discard { .. } => true,
        Step::Start { .. } => matches!(operation, OperationKind::Recover | OperationKind::Restart),
        Step::Reserve { .. }
        | Step::Auth(_)
        | Step::ReleaseClaim
        | Step::Try { .. }
        | Step::AdvanceLog
        | Step::Admit { .. }
        | Step::RecordFormed { .. }
        | Step::Drain { .. }
        | Step::Undrain { .. } => false,
    }
}
