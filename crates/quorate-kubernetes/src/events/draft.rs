//! Decides which Events a reconcile pass produces. This is a pure computation on the status before and after
//! the pass, the decision, and the outcomes of its steps.
//!
//! Events report significant steps, failed steps and notable condition changes. Progress is reported only in
//! the status.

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
use quorate_reconciler::Outcome;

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
pub(crate) struct Reported {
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
        if !self.initialized {
            self.initialized = true;
            self.initialize(previous);
        }

        let mut events = Vec::new();
        events.extend(self.operation_event(decision, outcomes));
        events.extend(self.failure_event(outcomes));

        for kind in CONDITIONS {
            let Some(now) = status.get(kind) else {
                continue;
            };
            let before = previous.and_then(|status| status.get(kind));
            let Some(event) = self.condition_event(before, now) else {
                continue;
            };

            // Quorum loss changes three conditions but is reported once.
            if events.iter().all(|other| other.reason != event.reason) {
                events.push(event);
            }
        }

        self.settled |= status.holds(Ready);
        events
    }

    /// Infers from the published status what a previous operator process already reported.
    fn initialize(&mut self, previous: Option<&ClusterStatus>) {
        let Some(status) = previous else {
            return;
        };

        let is_forming = status
            .operation
            .as_ref()
            .is_some_and(|operation| operation.kind() == Some(OperationKind::Bootstrap));
        self.settled = status.cluster_id.is_some();
        self.bootstrap_started = is_forming || self.settled;
        self.degraded = self.settled && status.holds(Degraded);
    }

    fn operation_event(&mut self, decision: &Decision, outcomes: &[Outcome]) -> Option<EventDraft> {
        let operation = decision.operation()?.kind;
        let mut steps: Vec<_> = outcomes
            .iter()
            .filter(|outcome| outcome.error.is_none())
            .map(|outcome| &outcome.step)
            .collect();
        if steps.is_empty() {
            return None;
        }

        let is_bootstrap = operation == OperationKind::Bootstrap;
        let starts_bootstrap = is_bootstrap && !self.bootstrap_started;
        self.bootstrap_started = true;

        steps.retain(|step| is_reported(operation, step));
        if steps.is_empty() && !starts_bootstrap {
            return None;
        }

        let mut note = decision.reason().to_owned();
        if !steps.is_empty() {
            let descriptions: Vec<_> = steps
                .iter()
                .map(|step| format!("{} {}", step.kind(), step.member()).trim_end().to_owned())
                .collect();
            note = format!("{note} ({})", descriptions.join(", "));
        }

        let abandons_bootstrap =
            is_bootstrap && steps.iter().any(|step| matches!(step, Step::Discard { .. }));
        let kind = if abandons_bootstrap {
            Kind::Warning
        } else {
            Kind::Normal
        };

        let action = steps.first().map_or(operation.name(), |step| step.kind());
        Some(EventDraft { kind, reason: operation.name().into(), note, action: action.into() })
    }

    fn failure_event(&mut self, outcomes: &[Outcome]) -> Option<EventDraft> {
        let failure = outcomes
            .iter()
            .filter(|outcome| !outcome.is_deferred)
            .find_map(|outcome| Some((&outcome.step, outcome.error.as_ref()?)));
        let Some((step, error)) = failure else {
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

    fn condition_event(&mut self, before: Option<&Condition>, now: &Condition) -> Option<EventDraft> {
        if before.is_some_and(|old| old.status == now.status && old.reason == now.reason) {
            return None;
        }

        let kind = match (now.kind()?, now.reason()) {
            (Asleep, _) => Kind::Normal,
            (_, Some(Reason::Asleep)) | (Available, Some(Reason::Forming)) => return None,
            (_, Some(Reason::RollingOut | Reason::Replacing | Reason::SpecPaused)) => Kind::Normal,
            (Degraded, _) => self.track_degraded(now)?,
            _ => self.transition_kind(before, now)?,
        };

        Some(EventDraft {
            kind,
            reason: now.reason.clone(),
            note: now.message.clone(),
            action: now.kind.clone(),
        })
    }

    /// Returns the type of the Event for a change of `Degraded`. Its end is reported only if its start was.
    fn track_degraded(&mut self, now: &Condition) -> Option<Kind> {
        let is_degraded = now.status()?;
        if !is_degraded {
            let was_reported = std::mem::take(&mut self.degraded);
            return was_reported.then_some(Kind::Normal);
        }

        if now.reason() == Some(Reason::MembersUnhealthy) && !self.settled {
            return None;
        }
        // Every replacement or restart passes through these states, and has its own Events.
        if matches!(now.reason(), Some(Reason::MissingVoters | Reason::Operation(_))) {
            return None;
        }

        self.degraded = true;
        Some(Kind::Warning)
    }

    /// Returns the type of the Event for a condition's new status, if that deserves one.
    fn transition_kind(&self, before: Option<&Condition>, now: &Condition) -> Option<Kind> {
        let was = |status| before.is_some_and(|old| old.status() == Some(status));
        let was_unobserved = before.is_some_and(|old| old.reason() == Some(Reason::NotObserved));
        let is_outdated = |condition: &Condition| condition.reason() == Some(Reason::Outdated);

        let kind = match (now.kind()?, now.status()) {
            (AuthReady, Some(false))
                if matches!(now.reason(), Some(Reason::NameTaken | Reason::NotEnforced)) =>
            {
                Kind::Warning
            }
            (QuorumLost | AtRisk | MemoryPressure | CpuPressure | Evicted, Some(true)) => Kind::Warning,
            (QuorumLost, Some(false)) if was(true) => Kind::Normal,
            (Available, Some(true)) if !was_unobserved => Kind::Normal,
            (Available, Some(false) | None) if self.settled => Kind::Warning,
            // Users may change all day, and an interim backup follows each time.
            (BackedUp, _) if is_outdated(now) || (now.is_true() && before.is_some_and(is_outdated)) => {
                return None;
            }
            (CertificatesReady | SpecApplied | BackedUp | Recording, Some(false)) => Kind::Warning,
            (CertificatesReady | SpecApplied | BackedUp | Recording, Some(true)) if was(false) => {
                Kind::Normal
            }
            (Paused | Restored, Some(true)) => Kind::Normal,
            (Paused, Some(false)) if was(true) => Kind::Normal,
            _ => return None,
        };
        Some(kind)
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
