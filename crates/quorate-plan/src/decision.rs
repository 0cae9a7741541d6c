//! The result of planning: steps to run or a reason to wait, and the operation that they belong to.

use std::time::Duration;

use jiff::Timestamp;

use super::{
    name::MemberName,
    named::named_enum,
    step::Step,
    world::{FailedMember, Failure, Member},
};

/// How soon to observe the cluster again while waiting for something that is expected to change.
pub(super) const RECHECK_INTERVAL: Duration = Duration::from_secs(1);
/// The reason of [`Decision::Settled`].
pub(super) const SETTLED: &str = "the cluster matches the spec";

named_enum! {
    /// The kind of operation in progress, as shown in the status.
    pub enum OperationKind {
        /// The initial members are forming the cluster.
        Bootstrap,
        /// A member is being added.
        ScaleOut,
        /// A surplus member is being removed.
        ScaleIn,
        /// A member is being replaced by a new member.
        Replace,
        /// A member is being restarted with an unchanged template.
        Restart,
        /// A rolling update is applying a spec change.
        Roll,
        /// A rolling update is installing a newer etcd version.
        Upgrade,
        /// A rolling update is installing an older etcd version.
        Downgrade,
        /// A member that exited is being restarted.
        Recover,
        /// The cluster is being replaced by a new cluster with restored data.
        Restore,
        /// A member is being defragmented.
        Defragment,
        /// Space is being reclaimed to clear the NOSPACE alarm.
        MakeSpace,
        /// Users or roles are being changed, or authentication is being enabled or disabled.
        Auth,
        /// All members are being stopped for hibernation.
        Sleep,
        /// A migration is waiting for source members or removing them.
        Join,
    }
}

named_enum! {
    /// What ends a wait.
    pub enum WaitingOn {
        /// An edit of the spec, or another manual action.
        Administrator,
        /// Enough healthy voters.
        Quorum,
        /// One member, or its machine, becoming healthy.
        Member,
        /// A known leader, or a voter that can take over as the leader.
        Leader,
        /// A member catching up with the raft log.
        CatchUp,
        /// Clients leaving a member or returning to one.
        Clients,
        /// A place for a member: a node, a host, a volume or etcd's learner slot.
        Room,
        /// An observation that settles an open question, such as a comparison of the members' data.
        Evidence,
        /// Certificates being issued or loaded.
        Certificates,
        /// The operator getting the `root` role.
        Role,
        /// A stage of a minor version change.
        Version,
        /// A defragmentation or a snapshot transfer.
        Maintenance,
        /// A backup being loaded.
        Restore,
        /// Whatever a member or its successor lacks to start, before that member is taken down.
        Preparation,
        /// The cause of a repair that does not help going away, or the next attempt at that repair.
        Backoff,
        /// The next attempt at a step that has failed.
        Retry,
    }
}

/// The operation in progress, which the status shows as `operation`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Operation {
    /// The kind of operation.
    pub kind: OperationKind,
    /// The member that the operation affects.
    pub member: Option<MemberName>,
    /// When the operation started, if that can be observed.
    pub since: Option<Timestamp>,
}

impl Operation {
    /// Returns an operation on the cluster as a whole.
    pub(super) fn on_cluster(kind: OperationKind) -> Self {
        Self { kind, member: None, since: None }
    }

    /// Returns an operation on a member, dated from when the member was drained.
    pub(super) fn on_draining(kind: OperationKind, member: Option<&Member>) -> Self {
        Self {
            kind,
            member: member.map(|member| member.name.clone()),
            since: member.and_then(Member::draining_since),
        }
    }
}

/// The next action for a cluster, and the reason for it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Decision {
    /// Run the steps in order, and stop at the first failure. At most one step is disruptive.
    Act {
        /// The steps to run.
        steps: Vec<Step>,
        /// The operation that the steps belong to.
        operation: Operation,
        /// A human-readable explanation.
        reason: String,
        /// The failed member that the steps give up, which counts as an [attempt](crate::retries).
        gives_up: Option<FailedMember>,
    },
    /// Take no action yet.
    Wait {
        /// What ends the wait.
        on: WaitingOn,
        /// The operation that is waiting, if any.
        operation: Option<Operation>,
        /// A human-readable description of what is being waited for.
        reason: String,
        /// The maximum delay until the next reconcile pass.
        requeue_after: Duration,
    },
    /// The cluster matches the spec.
    Settled,
}

impl Decision {
    /// Returns a decision to run `steps`.
    pub(super) fn act(operation: Operation, steps: Vec<Step>, reason: impl Into<String>) -> Self {
        Self::Act { steps, operation, reason: reason.into(), gives_up: None }
    }

    /// Returns a decision that consists of [`Step::Try`].
    pub(super) fn trials(operation: Operation, steps: Vec<Step>) -> Self {
        Self::act(operation, steps, "trying the change before it reaches a member")
    }

    /// Marks the steps of this decision as giving up a member that has failed.
    pub(super) fn giving_up(mut self, member: &Member, failure: Failure) -> Self {
        if let Self::Act { gives_up, .. } = &mut self {
            *gives_up = Some(FailedMember { name: member.name.clone(), failure });
        }
        self
    }

    /// Returns a decision to wait for something that is expected to change soon.
    pub(super) fn wait(
        on: WaitingOn,
        operation: impl Into<Option<Operation>>,
        reason: impl Into<String>,
    ) -> Self {
        Self::Wait { on, operation: operation.into(), reason: reason.into(), requeue_after: RECHECK_INTERVAL }
    }

    /// Returns the wait that the status shows after a step of this decision has failed, with its `error` if that is
    /// worth showing.
    pub fn after_failure(&self, error: Option<&str>, requeue_after: Duration) -> Self {
        let operation = self.operation().cloned();
        let reason = match error {
            Some(error) => format!("{}; {error}", self.reason()),
            None => self.reason().to_owned(),
        };
        Self::Wait { on: WaitingOn::Retry, operation, reason, requeue_after }
    }

    /// Returns what the decision waits for, if it is a wait.
    pub fn waiting_on(&self) -> Option<WaitingOn> {
        match self {
            Decision::Wait { on, .. } => Some(*on),
            Decision::Act { .. } | Decision::Settled => None,
        }
    }

    /// Returns the steps to run.
    pub fn steps(&self) -> &[Step] {
        match self {
            Decision::Act { steps, .. } => steps,
            Decision::Wait { .. } | Decision::Settled => &[],
        }
    }

    /// Returns the operation in progress.
    pub fn operation(&self) -> Option<&Operation> {
        match self {
            Decision::Act { operation, .. } => Some(operation),
            Decision::Wait { operation, .. } => operation.as_ref(),
            Decision::Settled => None,
        }
    }

    /// Returns the human-readable reason for the decision.
    pub fn reason(&self) -> &str {
        match self {
            Decision::Act { reason, .. } | Decision::Wait { reason, .. } => reason,
            Decision::Settled => SETTLED,
        }
    }
}
