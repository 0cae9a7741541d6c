//! Recreates a member from a new template while keeping its data.

use std::time::Duration;

use jiff::Timestamp;

use super::template::{self, difference, would_change};
use crate::{
    decision::{Decision, Operation, OperationKind},
    step::Step,
    world::{Blocker, Contents, Member, MemberConfig, Process, World, waited},
};

/// How long to wait before recreating a stopped member that the platform restarts on its own. Its image may
/// still be downloading.
const SUPERVISED_TIMEOUT: Duration = Duration::from_secs(2);

/// Recreates all outdated members that fail to start, at once. Before the cluster has formed, no quorum
/// depends on them.
pub(crate) fn before_formed(world: &World, now: Timestamp) -> Option<Decision> {
    let steps: Vec<_> = world
        .members
        .iter()
        .filter(|member| member.admission.is_some() && stays_down(member, now))
        .filter_map(|member| step_before_formed(world, member))
        .collect();
    if steps.is_empty() {
        return None;
    }

    let reason = "the spec changed; recreating the members that fail to start";
    Some(Decision::act(Operation::on_cluster(OperationKind::Bootstrap), steps, reason))
}

fn step_before_formed(world: &World, member: &Member) -> Option<Step> {
    let mut config = template::next(world, member)?;

    // Adopted volumes hold the previous cluster's data and member list, so their members keep their version and
    // transport until that cluster is back.
    if member.is_adopted() {
        config.template.version = member.version;
        config.template.transport = member.transport.clone();
    }

    would_change(world, &config, member).then(|| step(member, config))
}

/// Returns the step that recreates a member from `config`.
pub(crate) fn step(member: &Member, config: MemberConfig) -> Step {
    Step::Recreate { name: member.name.clone(), config: Box::new(config) }
}

/// Returns whether recreating the member would destroy its data. If so, the other voters must form a quorum
/// without it even if it is failing, because it may hold one of the last copies.
pub(crate) fn loses_data(member: &Member) -> bool {
    (member.ephemeral && !member.data.is_absent()) || member.data.contents == Contents::Terminating
}

/// Returns whether the member is crash looping or cannot start with its current template.
pub(crate) fn is_failing_to_start(member: &Member) -> bool {
    member.crash_loop_log().is_some() || matches!(member.process, Process::Blocked { .. })
}

/// Returns whether a rolling update has reached the member. An updated member stays drained until it is
/// healthy again, which identifies it even if the spec has changed again in the meantime.
pub(crate) fn is_reached_by_update(world: &World, member: &Member) -> bool {
    member.draining.is_some() || difference(world, member).is_none()
}

/// Returns whether the member is down and the platform is not about to start it.
pub(crate) fn stays_down(member: &Member, now: Timestamp) -> bool {
    match member.process {
        Process::Running { .. } => false,
        Process::Blocked { .. } if member.blocker == Some(Blocker::Stopping) => false,
        Process::NotStarted => !member.supervised,
        Process::Exited { at, .. } | Process::Blocked { at, .. } => {
            !member.supervised || waited(at, now) >= SUPERVISED_TIMEOUT
        }
    }
}

/// Returns the step that updates or restarts a member once it is safe to take down.
pub(crate) fn change(world: &World, member: &Member) -> Step {
    match template::next(world, member) {
        Some(config) => step(member, config),
        None => Step::Stop { name: member.name.clone() },
    }
}
