//! What to do now: the steps or the wait, the work that they belong to, and the reason.

use std::time::Duration;

use jiff::Timestamp;

use super::{name::MemberName, step::Step, world::Incarnation};

/// How soon to look again at something that is about to change by itself.
pub(super) const RECHECK_INTERVAL: Duration = Duration::from_secs(1);

/// What a person would call the work in progress.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum OperationKind {
    /// The first members form the cluster.
    Bootstrap,
    /// A member joins.
    ScaleOut,
    /// A member leaves because fewer are wanted.
    ScaleIn,
    /// A member leaves so that another can take its place.
    Replace,
    /// A member is restarted because a person asked for it.
    Restart,
    /// Members are changed one by one, because the spec changed.
    Roll,
    /// Members get a newer version one by one.
    Upgrade,
    /// Members get an older version one by one.
    Downgrade,
    /// A member that ended is started again.
    Recover,
    /// Another cluster takes the place of this one, with other data.
    Restore,
    /// A member gives the free pages of its database back.
    Defragment,
    /// The alarm NOSPACE is ended.
    MakeSpace,
    /// Users or roles change, or authentication goes on or off.
    Auth,
    /// All members are stopped.
    Sleep,
    /// The members of a cluster that was joined are waited for, or retired.
    Join,
}

impl OperationKind {
    /// Its name in the status.
    pub fn name(self) -> &'static str {
        match self {
            OperationKind::Bootstrap => "Bootstrap",
            OperationKind::ScaleOut => "ScaleOut",
            OperationKind::ScaleIn => "ScaleIn",
            OperationKind::Replace => "Replace",
            OperationKind::Restart => "Restart",
            OperationKind::Roll => "Roll",
            OperationKind::Upgrade => "Upgrade",
            OperationKind::Downgrade => "Downgrade",
            OperationKind::Recover => "Recover",
            OperationKind::Restore => "Restore",
            OperationKind::Defragment => "Defragment",
            OperationKind::MakeSpace => "MakeSpace",
            OperationKind::Auth => "Auth",
            OperationKind::Sleep => "Sleep",
            OperationKind::Join => "Join",
        }
    }
}

/// The work in progress: what the status shows as `operation`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Operation {
    /// What kind of work.
    pub kind: OperationKind,
    /// The member it is about.
    pub member: Option<MemberName>,
    /// Since when, as far as it can be observed.
    pub since: Option<Timestamp>,
}

impl Operation {
    /// Work on the cluster as a whole.
    pub(super) fn on_cluster(kind: OperationKind) -> Self {
        Self { kind, member: None, since: None }
    }

    /// Work on a member, since clients were told to leave it.
    pub(super) fn on_draining(kind: OperationKind, member: Option<&Incarnation>) -> Self {
        Self {
            kind,
            member: member.map(|one| one.name.clone()),
            since: member.and_then(Incarnation::draining_since),
        }
    }
}

/// What to do now, and why.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Decision {
    /// Carry these steps out, in order, and stop at the first that fails. At most one of them disrupts.
    Act {
        /// The steps.
        steps: Vec<Step>,
        /// The work they belong to.
        operation: Operation,
        /// Why, in words.
        reason: String,
    },
    /// Do nothing now.
    Wait {
        /// The work that waits, if any is in progress.
        operation: Option<Operation>,
        /// What it waits for, in words.
        reason: String,
        /// When to look again at the latest.
        again: Duration,
    },
    /// Everything is as wanted.
    Settled,
}

impl Decision {
    /// Carries steps out.
    pub(super) fn act(operation: Operation, steps: Vec<Step>, reason: impl Into<String>) -> Self {
        Self::Act { steps, operation, reason: reason.into() }
    }

    /// Waits for something that is about to change by itself.
    pub(super) fn wait(operation: impl Into<Option<Operation>>, reason: impl Into<String>) -> Self {
        Self::Wait { operation: operation.into(), reason: reason.into(), again: RECHECK_INTERVAL }
    }

    /// The steps to carry out.
    pub fn steps(&self) -> &[Step] {
        match self {
            Decision::Act { steps, .. } => steps,
            Decision::Wait { .. } | Decision::Settled => &[],
        }
    }

    /// The work in progress.
    pub fn operation(&self) -> Option<&Operation> {
        match self {
            Decision::Act { operation, .. } => Some(operation),
            Decision::Wait { operation, .. } => operation.as_ref(),
            Decision::Settled => None,
        }
    }

    /// Why, in words.
    pub fn reason(&self) -> &str {
        match self {
            Decision::Act { reason, .. } | Decision::Wait { reason, .. } => reason,
            Decision::Settled => "everything is as wanted",
        }
    }
}
