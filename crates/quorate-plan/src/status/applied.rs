//! The `SpecApplied` condition.

use super::{ConditionType::SpecApplied, Reason, fact::Fact};
use crate::{
    Blocker, Decision, Incarnation, OperationKind, Side, World,
    changes::{in_place, outgoing, roll, stall, template, upgrade},
    configuration,
    rules::{adopt, peer_urls},
    trust::{self, Obstacle},
    version::EtcdVersion,
    view::View,
};

/// Returns the condition while a change is not yet in effect, although every member has the right template. Restarts
/// and repairs pass through the same states, so this applies only until the spec has been reported as applied.
pub(super) fn unfinished(view: &View<'_>, decision: &Decision) -> Option<Fact> {
    let (world, voters) = (view.world, view.managed_voters().count());
    if world.record.cluster_id.is_none() || world.record.open_join().is_some() {
        return None;
    }
    let last = stall::blocking_voter(view).and_then(|entry| entry.incarnation);
    let message = match (last, decision.operation().map(|operation| operation.kind)) {
        (Some(member), _) if member.blocker != Some(Blocker::Stopped) => {
            format!("waiting for {} to serve after its restart", member.name)
        }
        _ if voters > 0 && voters != world.desired_size() => {
            format!("spec.size is {}, and the number of voters is {voters}", world.desired_size())
        }
        (_, Some(OperationKind::Upgrade | OperationKind::Downgrade | OperationKind::Auth)) => {
            decision.reason().to_owned()
        }
        _ => return None,
    };
    Some(Fact::new(SpecApplied, false, Reason::RollingOut, message))
}

/// Compares the members' settings with the spec.
pub(super) fn spec_applied(view: &View<'_>) -> Fact {
    let world = view.world;
    if !world.orphaned_volumes.is_empty() && !world.desired.adopt && world.record.cluster_id.is_none() {
        return Fact::new(SpecApplied, false, Reason::VolumesLeft, adopt::refusal(world));
    }
    let mut not_applied: Vec<_> = upgrade::refusal(world)
        .into_iter()
        .chain(world.incarnations.iter().filter_map(version_mismatch))
        .chain(outgoing::refusal(world))
        .chain(world.desired.not_applied.iter().cloned())
        .collect();
    if !not_applied.is_empty() {
        not_applied.extend(configuration::rejection_by_failure(world));
        return Fact::new(SpecApplied, false, Reason::NotApplied, not_applied.join("; "));
    }
    let blocked = obstacles(world).find(|obstacle| !obstacle.passes);
    if let Some(obstacle) = blocked {
        return Fact::new(SpecApplied, false, Reason::CertificatesNotReady, obstacle.message);
    }
    if let Some(reason) = configuration::rejection_by_failure(world).or_else(|| stall::stopped(view)) {
        return Fact::new(SpecApplied, false, Reason::RolloutStopped, reason);
    }
    let differing =
        |member: &Incarnation| Some(format!("{} ({})", member.name, template::difference(world, member)?));
    let differing: Vec<_> = world.incarnations.iter().filter_map(differing).collect();
    if !differing.is_empty() {
        let message = format!("{}; still to be updated: {}", roll::progress(view), differing.join(", "));
        return Fact::new(SpecApplied, false, Reason::RollingOut, message);
    }
    if let Some(message) = in_place::unfinished(world).or_else(|| peer_urls::unfinished(world)) {
        return Fact::new(SpecApplied, false, Reason::RollingOut, message);
    }
    if let Some(message) = outgoing::pending(world) {
        return Fact::new(SpecApplied, false, Reason::Replacing, message);
    }
    let keeps_auth = world.desired.auth.is_none() && world.auth.as_ref().is_some_and(|store| store.enabled);
    let kept = keeps_auth.then(|| "spec.auth.mode is unset, so authentication stays enabled".to_owned());
    let warnings = world.desired.warnings.iter().chain(&kept).map(|warning| format!("; {warning}"));
    Fact::new(
        SpecApplied,
        true,
        Reason::Applied,
        format!("the spec is fully applied{}", warnings.collect::<String>()),
    )
}

/// Describes a member whose image contains a different etcd minor version than its template. That is a
/// problem because flags and upgrade preparation follow `spec.version`.
fn version_mismatch(member: &Incarnation) -> Option<String> {
    let runs: EtcdVersion = member.report.as_ref()?.version.parse().ok()?;
    (runs.minor() != member.version.minor()).then(|| {
        format!(
            "{} runs etcd {runs} but is configured for {}: set spec.version and spec.image to the same \
             version",
            member.name, member.version
        )
    })
}

pub(super) fn obstacles(world: &World) -> impl Iterator<Item = Obstacle> {
    Side::ALL.into_iter().filter_map(|side| trust::obstacle(world, side))
}
