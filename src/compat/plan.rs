//! Released functions of `quorate::plan`.

use jiff::Timestamp;
use quorate_plan::{
    self as plan, EtcdOptions, MemberName,
    auth::AuthChange,
    compat::{Decision, Incarnation, World, apply_rules},
    divergence::Comparison,
    restore::{Losses, Next, Refusal},
    status::ClusterStatus,
};

/// Returns the next action for a cluster.
pub fn decide(world: &World, now: Timestamp) -> Decision {
    apply_rules(world, now).decision
}

/// Returns the pending changes to etcd's users and roles.
pub fn auth_changes(world: &World, now: Timestamp) -> Vec<AuthChange> {
    plan::auth_changes(&world.into(), now)
}

/// Returns when the voters' data was last found to be the same.
pub fn agreed(world: &World) -> Option<Timestamp> {
    plan::comparison::last_match(&world.into())
}

/// Returns the comparison of the voters' data that is due, if any.
pub fn due(world: &World, now: Timestamp) -> Option<Comparison> {
    plan::comparison::due(&world.into(), now)
}

/// Returns whether a member's database is worth defragmenting.
pub fn is_due(world: &World, member: &Incarnation, now: Timestamp) -> bool {
    plan::defragmentation::is_due(&world.into(), &member.into(), now)
}

/// Returns whether a member with data accepts TLS clients without a certificate.
pub fn has_server_only_member(world: &World) -> bool {
    plan::passwords::has_server_only_member(&world.into())
}

/// Describes the first difference between two members' stored options.
pub fn difference(running: &EtcdOptions, desired: &EtcdOptions) -> Option<String> {
    let (running, from) = running.clone().split_server_only();
    let (desired, to) = desired.clone().split_server_only();

    if let Some(difference) = plan::options::difference(&running, &desired) {
        return Some(difference);
    }
    (from != to).then(|| format!("serverOnly: {from} → {to}"))
}

/// Returns the survivors and the lost voters of a cluster that can be recovered.
///
/// # Errors
/// Returns an error if a recovery is unnecessary, impossible or unsafe.
pub fn losses(world: &World) -> Result<Losses, Refusal> {
    plan::restore::losses(&world.into())
}

/// Returns the next stage of a restore, or of the recovery of `recovered`.
///
/// # Errors
/// Returns an error if the recovery is refused.
pub fn next(recovered: Option<&World>, usable: bool) -> Result<Next, Refusal> {
    plan::restore::next(recovered.map(Into::into).as_ref(), usable)
}

/// Returns why the request in [`World::successor`] is refused.
pub fn refusal(world: &World) -> Option<Refusal> {
    plan::restore::refusal(&world.into())
}

/// Computes the status of a cluster.
pub fn describe(
    world: &World,
    decision: &Decision,
    generation: Option<i64>,
    previous: Option<&ClusterStatus>,
    now: Timestamp,
) -> ClusterStatus {
    plan::status::describe(&world.into(), &decision.into(), generation, previous, now)
}

/// Returns the members that clients should be routed to, if that is known.
pub fn in_service(world: &World) -> Option<Vec<MemberName>> {
    plan::status::in_service(&world.into())
}
