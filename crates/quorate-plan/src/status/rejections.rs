//! The changes that are proven not to proceed until an administrator acts. A command stops waiting for these. The reasons
//! `NotApplied` and `RolloutStopped` prove less, because they also cover timeouts and transient errors.

use jiff::Timestamp;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::{
    Decision, Incarnation, WaitingOn, World,
    changes::{obstacles, stall, template, upgrade},
    named::named_enum,
    view::view_of,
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
    }
}

/// A change that cannot proceed.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct Rejection {
    /// The kind of change: `Version`, `Update` or `Restart`.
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
    let differs = |member: &Incarnation| template::difference(world, member).is_some();
    let is_unfit = !world.desired.unfit.is_empty() && world.incarnations.iter().any(differs);
    let mut update = is_unfit.then(|| world.desired.unfit.join("; "));
    let Some(view) = view_of(world, now) else { return all };
    let updated = stall::blocking_voter(&view).and_then(|entry| entry.incarnation);
    if updated.is_some_and(|member| member.draining.is_some() && member.crash_loop_log().is_some()) {
        update = update.or_else(|| stall::stopped(&view));
    }
    // Any other operation, such as a replacement, may yet remove the cause.
    let is_stuck = matches!(decision.waiting_on(), Some(WaitingOn::Preparation | WaitingOn::Certificates));
    for entry in view.voters.iter().filter(|_| is_stuck) {
        let Some((member, cause)) = entry.incarnation.zip(obstacles::rejection(&view, entry)) else {
            continue;
        };
        if member.restart_due(now) {
            all.push(new(RejectionKind::Restart, Some(member.name.0.clone()), cause.clone()));
        }
        update = update.or(differs(member).then_some(cause));
    }
    all.extend(update.map(|cause| new(RejectionKind::Update, None, cause)));
    all
}
