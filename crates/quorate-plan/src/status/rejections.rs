//! The changes that are proven not to proceed until an administrator acts. A command stops waiting for these. The reasons
//! `NotApplied` and `RolloutStopped` prove less, because they also cover timeouts and transient errors.

use jiff::Timestamp;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::{
    Change, Decision, Incarnation, TrialError, WaitingOn, World,
    changes::{obstacles, stall, template, upgrade},
    configuration,
    named::named_enum,
    view::{View, view_of},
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
    /// Returns the kind of change, if this release knows it.
    pub fn kind(&self) -> Option<RejectionKind> {
        RejectionKind::from_name(&self.kind)
    }
}

pub(crate) fn all(world: &World, decision: &Decision, now: Timestamp) -> Vec<Rejection> {
    let new = |kind: RejectionKind, member, message| Rejection { kind: kind.to_string(), member, message };
    let mut all =
        Vec::from_iter(upgrade::refusal(world).map(|cause| new(RejectionKind::Version, None, cause)));
    all.extend(
        world
            .desired
            .rejected
            .iter()
            .map(|cause| new(RejectionKind::Setting, None, cause.clone())),
    );
    let differs = |member: &Incarnation| template::difference(world, member).is_some();
    let mut update = configuration::rejection(world);
    let Some(view) = view_of(world, now) else {
        all.extend(update.map(|cause| new(RejectionKind::Update, None, cause)));
        return all;
    };
    let updated = stall::blocking_voter(&view).and_then(|entry| entry.incarnation);
    if updated.is_some_and(|member| member.draining.is_some() && member.crash_loop_log().is_some()) {
        update = update.or_else(|| stall::stopped(&view));
    }
    // Any other operation, such as a replacement, may yet remove the cause.
    let is_stuck = matches!(decision.waiting_on(), Some(WaitingOn::Preparation | WaitingOn::Certificates));
    let unreadable = decision.waiting_on().and_then(|_| unreadable_data(&view));
    for entry in &view.voters {
        let cause = obstacles::rejection(&view, entry)
            .filter(|_| is_stuck)
            .or_else(|| unreadable.clone().filter(|_| obstacles::to_restart(&view, entry).is_some()));
        let Some((member, cause)) = entry.incarnation.zip(cause) else {
            continue;
        };
        if member.restart_due(now) {
            all.push(new(RejectionKind::Restart, Some(member.name.0.clone()), cause.clone()));
        }
        update = update.or(differs(member).then_some(cause));
    }
    all.extend(update.map(|cause| new(RejectionKind::Update, None, cause)));
    all.extend(no_new_member(&view, decision).map(|cause| new(RejectionKind::NewMember, None, cause)));
    all
}

/// Describes a voter that holds up all planned restarts until an administrator repairs or replaces it.
fn unreadable_data(view: &View<'_>) -> Option<String> {
    let mut voters = view.voters.iter().filter_map(|entry| entry.incarnation);
    let member = voters.find(|member| member.data.is_unreadable() && !member.replace_requested)?;
    Some(format!("{} needs repair, because {}", member.name, member.data.risk()?))
}

/// Returns why no member can be added. A Pod without a node and a silent spare host prove nothing, because an autoscaler
/// may add a node, and the host may return.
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
