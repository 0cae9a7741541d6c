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

use super::{Poll, Receipt, Request, certificates, spec_size};
use crate::commands::exit::{CommandError, ExitCode};

/// What one poll says about a command's own change.
#[derive(Debug, PartialEq, Eq)]
pub(in crate::commands) enum Outcome {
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
pub(in crate::commands) struct Baseline {
    /// The size in the spec, or zero if it is unknown.
    pub size: i64,
    /// The members that are down for another reason.
    pub down: Vec<String>,
}

impl Baseline {
    /// Returns the baseline from the status before a request.
    pub fn of(size: i64, status: &ClusterStatus) -> Self {
        let down = status.members.iter().filter(|member| !member.ready);
        Self { size, down: down.map(|member| member.name.clone()).collect() }
    }

    /// Returns whether the cluster has `size` voters, and waits for nothing but the members that were down anyway.
    fn is_regained(&self, size: i64, status: &ClusterStatus) -> bool {
        let is_excused =
            |member: &MemberStatus| member.role() == Some(Role::Voter) && self.down.contains(&member.name);
        status.holds(ConditionType::Available)
            && status.size == size
            && is_idle(status)
            && status.members.iter().all(|member| member.ready || is_excused(member))
    }
}

/// The change that a command waits for.
#[derive(Debug, Clone, Copy)]
pub(in crate::commands) enum Goal<'a> {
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
    /// Returns what `poll` says about the change. Fails if it is too late for the change.
    pub fn outcome(self, poll: &Poll) -> Result<Outcome, CommandError> {
        let status = &poll.status;
        let members = |shown: bool, baseline: &Baseline, size| match shown {
            true if status.members_are_ready() => Outcome::Done,
            true if baseline.is_regained(size, status) => Outcome::DoneDespiteFault,
            _ => Outcome::Pending,
        };
        let shown = match self {
            // The end of a migration is final, and an abandoned cluster may have no reconciler left.
            Self::Request(Request::Join(request), _) => match has_finished(status, *request)? {
                true => return Ok(Outcome::Done),
                false => Outcome::Pending,
            },
            Self::Request(Request::Scale(size), Receipt { baseline, .. }) => {
                members(status.size == spec_size(*size), baseline, spec_size(*size))
            }
            Self::Request(Request::Replace(name), Receipt { baseline, .. }) => {
                members(status.members.iter().all(|member| member.name != name.0), baseline, baseline.size)
            }
            Self::Request(Request::Restart(_), receipt) => status
                .members
                .iter()
                .all(|member| member.ready || !restarts(receipt, &member.name))
                .into(),
            // If an earlier rotation was in progress, the status shows the requested one as soon as that has ended.
            Self::Request(Request::RotateCertificates, Receipt { rotated, baseline, .. }) => {
                let is_replaced = |(side, before): &(Side, Option<String>)| {
                    certificates(status, *side)
                        .is_some_and(|now| now.authority != *before && now.step.is_none())
                };
                members(rotated.iter().all(is_replaced) && is_idle(status), baseline, baseline.size)
            }
            Self::HostRemoval(baseline) => members(true, baseline, baseline.size),
            Self::Undrain(host) => {
                status.members.iter().all(|member| member.node != host || member.ready).into()
            }
            Self::Spec { .. } if status.holds(ConditionType::Ready) => Outcome::Done,
            Self::Spec { baseline, is_partial, .. } => {
                let is_applied = status.holds(ConditionType::SpecApplied)
                    || is_partial
                        && status.updated_members >= baseline.size
                        && self.rejection(poll).is_none();
                let is_sized = status.size == baseline.size || status.joining().is_some();
                members(is_applied && is_sized && !changes_access(status), baseline, baseline.size)
            }
            Self::Users => {
                refused_users(status).map_or(Outcome::Done, |users| Outcome::Blocked(users.message.clone()))
            }
        };
        Ok(if !poll.current {
            Outcome::Pending
        } else if poll.pending || shown == Outcome::Pending {
            self.rejection(poll)
                .or_else(|| self.hold(status))
                .map_or(Outcome::Pending, Outcome::Blocked)
        } else {
            shown
        })
    }

    /// Returns why the reconciler rejects this change.
    fn rejection(self, poll: &Poll) -> Option<String> {
        let concerns = |rejection: &&Rejection| match (self, rejection.kind()) {
            (
                Self::Spec { .. },
                Some(RejectionKind::Version | RejectionKind::Update | RejectionKind::Setting),
            )
            | (
                Self::Spec { .. }
                | Self::HostRemoval(_)
                | Self::Request(Request::Scale(_) | Request::Replace(_), _),
                Some(RejectionKind::NewMember),
            ) => true,
            // A rotation proceeds beside a rejected edit.
            (Self::Request(Request::RotateCertificates, _), Some(RejectionKind::Update)) => {
                is_idle(&poll.status)
            }
            (Self::Request(Request::Restart(_), receipt), Some(RejectionKind::Restart)) => {
                rejection.member.as_ref().is_some_and(|name| restarts(receipt, name))
            }
            _ => false,
        };
        poll.rejections.iter().find(concerns).map(|rejection| rejection.message.clone())
    }

    /// Returns what an administrator has done that keeps the reconciler from making this change.
    fn hold(self, status: &ClusterStatus) -> Option<String> {
        match self {
            _ if status.holds(ConditionType::Paused) => {
                Some("the cluster is paused; remove spec.paused".into())
            }
            _ if status.holds(ConditionType::Asleep) => {
                Some("the cluster is asleep; remove spec.asleep".into())
            }
            Self::Spec { drained: Some(name), .. }
                if is_idle(status) || status.updated_members < status.size =>
            {
                Some(format!("host {name} is drained; run `quorate host undrain {name}`"))
            }
            _ => None,
        }
    }
}

/// Returns `AuthReady` if a user cannot be created as it is defined.
pub(in crate::commands) fn refused_users(status: &ClusterStatus) -> Option<&Condition> {
    let users = status.get(ConditionType::AuthReady)?;
    matches!(users.reason(), Some(Reason::NameTaken | Reason::NoPassword)).then_some(users)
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
    let users = status.reason(ConditionType::AuthReady);
    matches!(users, Some(Reason::Changing | Reason::EndingWatches | Reason::NotRead | Reason::RoleMissing))
        || Side::ALL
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
