//! The certificates that the first members of a bootstrap or a restore need.

use crate::{
    certificates::Source,
    decision::{Decision, Operation, WaitingOn},
    step::Step,
    transport::Side,
    trust::{obstacle, trust},
    world::World,
};

/// Creates the missing CAs as a part of `operation`, or waits until the certificates are available.
pub(crate) fn prepare(world: &World, operation: Operation) -> Option<Decision> {
    if let Some(awaited) = &world.desired.awaited_credentials {
        let reason = if awaited.is_refused {
            awaited.reason.clone()
        } else {
            format!("waiting for the version or the credentials in the backup: {}", awaited.reason)
        };
        return Some(Decision::wait(WaitingOn::Restore, operation, reason));
    }

    let missing: Vec<_> = Side::ALL.into_iter().filter(|side| can_create_first(world, *side)).collect();
    if !missing.is_empty() {
        let names: Vec<_> = missing.iter().map(|side| side.name()).collect();
        let steps = missing.into_iter().map(|side| Step::AddAuthority { side }).collect();
        let reason = format!("creating the {} CA", names.join(" CA and the "));
        return Some(Decision::act(operation, steps, reason));
    }

    if !world.members.is_empty() {
        return None;
    }

    let obstacle = Side::ALL.into_iter().find_map(|side| obstacle(world, side))?;
    let reason = format!("cannot create members yet: {}", obstacle.message);
    Some(Decision::wait(WaitingOn::Certificates, operation, reason))
}

/// Returns whether the first CA of `side` can be created. If members trust a CA that was lost, no running
/// member would trust a new CA.
pub(crate) fn can_create_first(world: &World, side: Side) -> bool {
    let certificates = world.certificates.get(side);
    *world.desired.tls.get(side) == Source::Managed
        && certificates.problem.is_none()
        && certificates.authorities.is_empty()
        && trust(world, side).is_empty()
}
