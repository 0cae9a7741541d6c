//! The changes that are proven not to proceed until an administrator acts. A command stops waiting for these. The reasons
//! `NotApplied` and `RolloutStopped` prove less, because they also cover timeouts and transient errors.

use jiff::Timestamp;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::{
    Change, Decision, Member, ProblemKind, TrialError, WaitingOn, World,
    changes::{obstacles, stall, template, upgrade},
    configuration,
    named::named_enum,
    view::{View, confirmed_view},
};

named_enum! {
    /// The kind of change that is rejected.
    pub enum RejectionKind {
        /// The change to `spec.version`. Other updates proceed.
        Version,
        /// The rolling update.
        Update,
        /// The requested restart of a member.
        Restart,
        /// One setting, such as `serverOnly` or a new CA. Other updates proceed.
        Setting,
        /// The addition of a member, for a scale-out or as a successor.
        NewMember,
    }
}

/// A change that cannot proceed.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct Rejection {
    /// The kind of change: `Version`, `Update`, `Restart`, `Setting` or `NewMember`.
    pub kind: String,
    /// The member to restart. Absent for the other kinds.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub member: Option<String>,
    /// Why the change cannot proceed.
    pub message: String,
}

impl Rejection {
    fn new(kind: RejectionKind, message: String) -> Self {
        Self { kind: kind.to_string(), member: None, message }
    }

    /// Returns the kind of change, if this release knows it.
    pub fn kind(&self) -> Option<RejectionKind> {
        RejectionKind::from_name(&self.kind)
    }
}

pub(crate) fn all(world: &World, decision: &Decision, now: Timestamp) -> Vec<Rejection> {
    let mut rejections = Vec::new();
    if let Some(cause) = upgrade::refusal(world) {
        rejections.push(Rejection::new(RejectionKind::Version, cause));
    }
    for cause in world.desired.messages(ProblemKind::Rejected) {
        rejections.push(Rejection::new(RejectionKind::Setting, cause.to_owned()));
    }

    let Some(view) = confirmed_view(world, now) else {
        if let Some(cause) = configuration::rejection(world, now) {
            rejections.push(Rejection::new(RejectionKind::Update, cause));
        }
        return rejections;
    };

    let blocked = blocked_voters(&view, decision);
    for (member, cause) in &blocked {
        if member.restart_due(now) {
            let rejection = Rejection::new(RejectionKind::Restart, cause.clone());
            rejections.push(Rejection { member: Some(member.name.0.clone()), ..rejection });
        }
    }

    if let Some(cause) = rejected_update(&view, &blocked) {
        rejections.push(Rejection::new(RejectionKind::Update, cause));
    }
    if let Some(cause) = no_new_member(&view, decision) {
        rejections.push(Rejection::new(RejectionKind::NewMember, cause));
    }

    rejections
}

/// Returns the voters that cannot be restarted until an administrator acts, each with the cause.
fn blocked_voters<'a>(view: &View<'a>, decision: &Decision) -> Vec<(&'a Member, String)> {
    let Some(waiting_on) = decision.waiting_on() else {
        return Vec::new();
    };

    // Any other operation, such as a replacement, may yet remove the cause.
    let is_stuck = matches!(waiting_on, WaitingOn::Preparation | WaitingOn::Certificates);
    let unreadable = unreadable_data(view);

    let mut blocked = Vec::new();
    for entry in &view.voters {
        let Some(member) = entry.member else {
            continue;
        };

        if is_stuck && let Some(cause) = obstacles::rejection(view, entry) {
            blocked.push((member, cause));
        } else if let Some(cause) = &unreadable
            && obstacles::to_restart(view, entry).is_some()
        {
            blocked.push((member, cause.clone()));
        }
    }

    blocked
}

/// Returns why the rolling update cannot proceed.
fn rejected_update(view: &View<'_>, blocked_voters: &[(&Member, String)]) -> Option<String> {
    if let Some(cause) = configuration::rejection(view.world, view.now) {
        return Some(cause);
    }

    let updated_member = stall::blocking_voter(view).and_then(|entry| entry.member);
    let has_crashed =
        updated_member.is_some_and(|member| member.draining.is_some() && member.crash_loop_log().is_some());
    if has_crashed && let Some(cause) = stall::stopped(view) {
        return Some(cause);
    }

    blocked_voters
        .iter()
        .find(|(member, _)| template::difference(view.world, member).is_some())
        .map(|(_, cause)| cause.clone())
}

/// Describes a voter that holds up all planned restarts until an administrator repairs or replaces it.
fn unreadable_data(view: &View<'_>) -> Option<String> {
    let mut voters = view.voters.iter().filter_map(|entry| entry.member);
    let member = voters.find(|member| member.data.is_unreadable() && !member.replace_requested)?;
    Some(format!("{} needs repair, because {}", member.name, member.data.risk()?))
}

/// Returns why no member can be added. A Pod without a node and an unreachable spare host prove nothing, because an
/// autoscaler may add a node, and the host may return.
fn no_new_member(view: &View<'_>, decision: &Decision) -> Option<String> {
    let world = view.world;
    let is_proven = match decision.waiting_on()? {
        // Deleting a removed member frees its host.
        WaitingOn::Room if world.assigns_hosts() && view.unlisted().next().is_none() => {
            world.hosts.iter().all(|host| host.occupied || host.leaving)
        }
        WaitingOn::Preparation => world.trials.finished.iter().any(|trial| {
            matches!((&trial.change, &trial.result), (Change::Replace(_), Err(TrialError::Rejected(_))))
        }),
        _ => false,
    };

    is_proven.then(|| decision.reason().to_owned())
}
