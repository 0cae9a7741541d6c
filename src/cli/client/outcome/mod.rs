//! Decides when a wait ends, by the rule in `docs/reference/scripting.md`. Performs no I/O.

#[cfg(test)]
mod tests;

use quorate_plan::{
    OperationKind, Side,
    join::JoinRequest,
    status::{
        ClusterStatus, Condition, ConditionType, MemberStatus, Reason, Role,
        rejections::{Rejection, RejectionKind},
    },
};

use super::{Poll, Receipt, Request, Reversal, certificates, spec_size};
use crate::cli::ui::exit::{CommandError, ExitCode};

/// What one poll says about a command's own change.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Outcome {
    /// The change is in effect.
    Done,
    /// The change is in effect, but something else keeps the cluster from being ready.
    DoneDespiteFault,
    /// The change is in progress, or its outcome is unknown.
    Pending,
    /// The change does not proceed until an administrator acts, for this reason.
    Blocked(String),
}

impl From<bool> for Outcome {
    fn from(done: bool) -> Self {
        if done { Self::Done } else { Self::Pending }
    }
}

/// What a command knows about the cluster apart from its change.
#[derive(Debug, Default)]
pub(crate) struct Baseline {
    /// The size in the spec, or zero if it is unknown.
    pub size: i64,
    /// The members that are down for another reason.
    pub down: Vec<String>,
}

impl Baseline {
    /// Returns the baseline from the status before a request.
    pub(crate) fn new(size: i64, status: &ClusterStatus) -> Self {
        let down = status.members.iter().filter(|member| !member.ready);
        Self { size, down: down.map(|member| member.name.clone()).collect() }
    }

    /// Returns the outcome of a change of the members that the status already shows.
    fn outcome(&self, size: i64, status: &ClusterStatus) -> Outcome {
        if status.members_are_ready() {
            Outcome::Done
        } else if self.is_regained(size, status) {
            Outcome::DoneDespiteFault
        } else {
            Outcome::Pending
        }
    }

    /// Returns whether the cluster has `size` voters, and waits for nothing but the members that were down anyway.
    fn is_regained(&self, size: i64, status: &ClusterStatus) -> bool {
        status.holds(ConditionType::Available)
            && status.size == size
            && is_idle(status)
            && status
                .members
                .iter()
                .all(|member| member.ready || self.is_known_down_voter(member))
    }

    fn is_known_down_voter(&self, member: &MemberStatus) -> bool {
        member.role() == Some(Role::Voter) && self.down.contains(&member.name)
    }
}

/// The change that a command waits for.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Goal<'a> {
    Request(&'a Request, &'a Receipt),
    /// The spec that `quorate up` has applied on hosts.
    Spec {
        baseline: &'a Baseline,
        /// Whether `NotApplied` is expected even with all members updated, as for a field that only Kubernetes has.
        is_partial: bool,
        /// A drained host, which holds up every change of a member.
        drained: Option<&'a str>,
    },
    /// The users that `quorate up` has applied on hosts.
    Users,
    /// The removal of a host, which is [pending](Poll::pending) while the cluster state lists the host.
    HostRemoval(&'a Baseline),
    /// The start of the member on this host, which is no longer drained.
    Undrain(&'a str),
}

impl Goal<'_> {
    /// Returns what `poll` says about the change. Fails if it is too late for the change, or it was taken back.
    pub(crate) fn outcome(self, poll: &Poll) -> Result<Outcome, CommandError> {
        // The end of a migration is final, and an abandoned cluster may have no reconciler left.
        if let Self::Request(Request::Join(request), _) = self
            && has_finished(&poll.status, *request)?
        {
            return Ok(Outcome::Done);
        }
        if let Some(Reversal::Size(size)) = poll.reversal {
            return Err(CommandError::failed(format!(
                "the change was reverted: someone else has set spec.size to {size}\nif a GitOps tool or a script \
                 manages the cluster, change the size in its manifest"
            )));
        }
        if !poll.current {
            return Ok(Outcome::Pending);
        }

        let outcome = self.outcome_in_status(poll);
        if !poll.pending && outcome != Outcome::Pending {
            return Ok(outcome);
        }

        // A step that has begun is finished without the annotation, and may be the last one.
        if let Some(Reversal::Annotation(key)) = poll.reversal
            && is_idle(&poll.status)
            && !is_rotating(&poll.status)
        {
            return Err(CommandError::failed(format!(
                "the request was withdrawn before it was complete: someone else has removed the annotation {key}"
            )));
        }

        let obstacle = self.rejection(poll).or_else(|| self.hold(&poll.status));
        Ok(obstacle.map_or(Outcome::Pending, Outcome::Blocked))
    }

    /// Returns what a current status says about the change, unless it is a migration that has ended.
    fn outcome_in_status(self, poll: &Poll) -> Outcome {
        let status = &poll.status;
        match self {
            Self::Request(request, receipt) => request_outcome(request, receipt, status),
            Self::HostRemoval(baseline) => baseline.outcome(baseline.size, status),
            Self::Undrain(host) => {
                status.members.iter().all(|member| member.node != host || member.ready).into()
            }
            Self::Spec { .. } if status.holds(ConditionType::Ready) => Outcome::Done,
            Self::Spec { baseline, is_partial, .. } => {
                let are_all_updated = status.updated_members >= baseline.size;
                let is_applied = status.holds(ConditionType::SpecApplied)
                    || (is_partial && are_all_updated && self.rejection(poll).is_none());
                let is_sized = status.size == baseline.size || status.joining().is_some();
                if !is_applied || !is_sized || changes_access(status) {
                    return Outcome::Pending;
                }
                baseline.outcome(baseline.size, status)
            }
            Self::Users => {
                refused_users(status).map_or(Outcome::Done, |users| Outcome::Blocked(users.message.clone()))
            }
        }
    }

    /// Returns why the reconciler rejects this change.
    fn rejection(self, poll: &Poll) -> Option<String> {
        poll.rejections
            .iter()
            .find(|rejection| self.is_blocked_by(rejection, &poll.status))
            .map(|rejection| rejection.message.clone())
    }

    fn is_blocked_by(self, rejection: &Rejection, status: &ClusterStatus) -> bool {
        let Some(kind) = rejection.kind() else {
            return false;
        };

        match self {
            Self::Spec { .. } => matches!(
                kind,
                RejectionKind::Version
                    | RejectionKind::Update
                    | RejectionKind::Setting
                    | RejectionKind::NewMember
            ),
            Self::HostRemoval(_) | Self::Request(Request::Scale(_) | Request::Replace(_), _) => {
                kind == RejectionKind::NewMember
            }
            // A rotation proceeds beside a rejected edit.
            Self::Request(Request::RotateCertificates, _) => kind == RejectionKind::Update && is_idle(status),
            Self::Request(Request::Restart(_), receipt) => {
                kind == RejectionKind::Restart
                    && rejection.member.as_ref().is_some_and(|name| restarts(receipt, name))
            }
            Self::Request(Request::Join(_), _) | Self::Users | Self::Undrain(_) => false,
        }
    }

    /// Returns what an administrator has done that keeps the reconciler from making this change.
    fn hold(self, status: &ClusterStatus) -> Option<String> {
        if status.holds(ConditionType::Paused) {
            return Some("the cluster is paused; remove spec.paused".into());
        }
        if status.holds(ConditionType::Asleep) {
            return Some("the cluster is asleep; remove spec.asleep".into());
        }
        if let Self::Spec { drained: Some(name), .. } = self
            && (is_idle(status) || status.updated_members < status.size)
        {
            return Some(format!("host {name} is drained; run `quorate host undrain {name}`"));
        }
        None
    }
}

fn request_outcome(request: &Request, receipt: &Receipt, status: &ClusterStatus) -> Outcome {
    let baseline = &receipt.baseline;
    match request {
        Request::Join(_) => Outcome::Pending,
        Request::Scale(size) => {
            let size = spec_size(*size);
            if status.size != size {
                return Outcome::Pending;
            }
            baseline.outcome(size, status)
        }
        Request::Replace(name) => {
            if status.members.iter().any(|member| member.name == name.0) {
                return Outcome::Pending;
            }
            baseline.outcome(baseline.size, status)
        }
        Request::Restart(_) => status
            .members
            .iter()
            .all(|member| member.ready || !restarts(receipt, &member.name))
            .into(),
        // If an earlier rotation was in progress, the status shows the requested one as soon as that has ended.
        Request::RotateCertificates => {
            if !are_cas_replaced(receipt, status) || !is_idle(status) {
                return Outcome::Pending;
            }
            baseline.outcome(baseline.size, status)
        }
    }
}

fn are_cas_replaced(receipt: &Receipt, status: &ClusterStatus) -> bool {
    receipt.rotated.iter().all(|(side, old_ca)| {
        certificates(status, *side)
            .is_some_and(|current| current.authority != *old_ca && current.step.is_none())
    })
}

/// Returns `AuthReady` if a user cannot be created as it is defined.
pub(crate) fn refused_users(status: &ClusterStatus) -> Option<&Condition> {
    let users = status.get(ConditionType::AuthReady)?;
    matches!(users.reason(), Some(Reason::NameTaken | Reason::NoPassword | Reason::NotEnforced))
        .then_some(users)
}

fn restarts(receipt: &Receipt, member: &str) -> bool {
    receipt.members.iter().any(|name| name.0 == member)
}

/// Returns whether the reconciler at most waits for an unhealthy member.
pub(super) fn is_idle(status: &ClusterStatus) -> bool {
    status
        .operation
        .as_ref()
        .is_none_or(|operation| operation.kind() == Some(OperationKind::Recover))
}

/// Returns whether a change of the users or of a CA may be unfinished, which `SpecApplied` does not show.
fn changes_access(status: &ClusterStatus) -> bool {
    let are_users_changing = matches!(
        status.reason(ConditionType::AuthReady),
        Some(Reason::Changing | Reason::EndingWatches | Reason::NotRead | Reason::RoleMissing)
    );
    are_users_changing || is_rotating(status)
}

fn is_rotating(status: &ClusterStatus) -> bool {
    Side::ALL
        .into_iter()
        .filter_map(|side| certificates(status, side))
        .any(|side| side.step.is_some())
}

fn has_finished(status: &ClusterStatus, request: JoinRequest) -> Result<bool, CommandError> {
    let refused = |reason: String| CommandError::new(ExitCode::Refused, reason);
    let joined = status
        .get(ConditionType::Joined)
        .ok_or_else(|| refused("no migration has been started for this cluster".into()))?;

    match (request, joined.reason()) {
        (JoinRequest::Finish, Some(Reason::Finished)) | (JoinRequest::Abandon, Some(Reason::Abandoned)) => {
            Ok(true)
        }
        (JoinRequest::Finish, Some(Reason::Abandoned))
        | (JoinRequest::Abandon, Some(Reason::NoWayBack | Reason::Retiring | Reason::Finished)) => {
            let verb = if request == JoinRequest::Finish {
                "finish"
            } else {
                "abandon"
            };
            Err(refused(format!("too late to {verb} the migration: {}", joined.message)))
        }
        _ => Ok(false),
    }
}
