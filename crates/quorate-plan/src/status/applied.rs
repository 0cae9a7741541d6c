//! The `SpecApplied` condition.

use super::{ConditionType::SpecApplied, Reason, fact::Fact};
use crate::{
    Blocker, Decision, Member, OperationKind, ProblemKind, Side, World,
    changes::{in_place, outgoing, roll, stall, template, upgrade},
    configuration, lockout,
    rules::{adopt, peer_urls},
    trust::{self, Obstacle},
    version::EtcdVersion,
    view::View,
};

/// Returns the condition while a change is not yet in effect, although every member has the right template. Restarts
/// and repairs pass through the same states, so this applies only until the spec has been reported as applied.
pub(super) fn unfinished(view: &View<'_>, decision: &Decision) -> Option<Fact> {
    let world = view.world;
    if world.record.cluster_id.is_none() || world.record.open_join().is_some() {
        return None;
    }

    let rolling_out = |message| Some(Fact::new(SpecApplied, false, Reason::RollingOut, message));

    let restarting = stall::blocking_voter(view).and_then(|entry| entry.member);
    if let Some(member) = restarting
        && member.blocker != Some(Blocker::Stopped)
    {
        return rolling_out(format!("waiting for {} to serve after its restart", member.name));
    }

    let voters = view.managed_voters().count();
    let desired = world.desired_size();
    if voters > 0 && voters != desired {
        return rolling_out(format!("spec.size is {desired}, and the number of voters is {voters}"));
    }

    match decision.operation()?.kind {
        OperationKind::Upgrade | OperationKind::Downgrade | OperationKind::Auth => {
            rolling_out(decision.reason().to_owned())
        }
        _ => None,
    }
}

/// Compares the members' settings with the spec.
pub(super) fn spec_applied(view: &View<'_>) -> Fact {
    let world = view.world;
    if let Some(message) = adopt::refusal(world, view.now) {
        return Fact::new(SpecApplied, false, Reason::VolumesLeft, message);
    }

    let mut not_applied: Vec<_> = upgrade::refusal(world)
        .into_iter()
        .chain(world.members.iter().filter_map(version_mismatch))
        .chain(outgoing::refusal(world))
        .chain(held_listeners(world))
        .chain(world.desired.not_applied().map(str::to_owned))
        .collect();
    if !not_applied.is_empty() {
        not_applied.extend(configuration::rejection_by_failure(world, view.now));
        return Fact::new(SpecApplied, false, Reason::NotApplied, not_applied.join("; "));
    }

    if let Some(obstacle) = obstacles(world).find(|obstacle| !obstacle.is_transient) {
        return Fact::new(SpecApplied, false, Reason::CertificatesNotReady, obstacle.message);
    }
    if let Some(reason) =
        configuration::rejection_by_failure(world, view.now).or_else(|| stall::stopped(view))
    {
        return Fact::new(SpecApplied, false, Reason::RolloutStopped, reason);
    }

    let outdated: Vec<_> = world
        .members
        .iter()
        .filter_map(|member| Some(format!("{} ({})", member.name, template::difference(world, member)?)))
        .collect();
    if !outdated.is_empty() {
        let message = format!("{}; still to be updated: {}", roll::progress(view), outdated.join(", "));
        return Fact::new(SpecApplied, false, Reason::RollingOut, message);
    }
    if let Some(message) = in_place::unfinished(world).or_else(|| peer_urls::unfinished(world)) {
        return Fact::new(SpecApplied, false, Reason::RollingOut, message);
    }
    if let Some(message) = outgoing::pending(world) {
        return Fact::new(SpecApplied, false, Reason::Replacing, message);
    }

    Fact::new(SpecApplied, true, Reason::Applied, applied_message(world))
}

fn held_listeners(world: &World) -> Option<String> {
    let obstacle = lockout::obstacle_to_plaintext(world)?;
    Some(format!(
        "spec.tls.client is applied once passwords work, because authentication is enabled: {obstacle}"
    ))
}

fn applied_message(world: &World) -> String {
    let mut parts = vec!["the spec is fully applied"];
    parts.extend(world.desired.messages(ProblemKind::Warning));

    let is_auth_enabled = world.auth.as_ref().is_some_and(|store| store.enabled);
    if is_auth_enabled && world.desired.auth.is_none() {
        parts.push("spec.auth.mode is unset, so authentication stays enabled");
    }

    let was_migrated = world.record.join().is_some();
    if was_migrated && world.desired.options.auto_compaction_retention.is_none() {
        parts.push("spec.etcd.autoCompactionRetention is unset, so this migrated cluster keeps all history until it reaches the quota");
    }

    parts.join("; ")
}

/// Describes a member whose image contains a different etcd minor version than its template. That is a
/// problem because flags and upgrade preparation follow `spec.version`.
fn version_mismatch(member: &Member) -> Option<String> {
    let actual: EtcdVersion = member.report.as_ref()?.version.parse().ok()?;
    if actual.minor() == member.version.minor() {
        return None;
    }

    Some(format!(
        "{} runs etcd {actual} but is configured for {}: set spec.version and spec.image to the same \
         version",
        member.name, member.version
    ))
}

pub(super) fn obstacles(world: &World) -> impl Iterator<Item = Obstacle> {
    Side::ALL.into_iter().filter_map(|side| trust::obstacle(world, side))
}
