//! Compares a member's template with the current spec.

use std::cmp::Ordering;

use super::{timing, tls_migration};
use crate::{
    decision::OperationKind,
    options,
    version::{self, EtcdVersion, TransitionError},
    world::{Incarnation, MemberTemplate, World},
};

/// Returns the etcd version to update members to.
///
/// # Errors
/// Returns an error if any member cannot move to the version in the spec. No member changes its version then.
pub fn target(world: &World) -> Result<EtcdVersion, TransitionError> {
    let desired = world.desired.version;
    let admitted = world.incarnations.iter().filter(|member| member.admission.is_some());
    for member in admitted {
        version::transition(member.version, desired)?;
    }
    Ok(desired)
}

/// Describes the first difference between a member and the current spec, or returns `None` if they match.
pub fn difference(world: &World, member: &Incarnation) -> Option<String> {
    let version = version_of(world, member);
    if member.version != version {
        return Some(format!("version: {} → {version}", member.version));
    }
    let (from, to) = (member.server_only, world.desired.server_only);
    member
        .drift
        .as_ref()
        .map(|drift| drift.message.clone())
        .or_else(|| options::difference(&member.options, &world.desired.options))
        .or_else(|| (from != to).then(|| format!("serverOnly: {from} → {to}")))
        .or_else(|| tls_migration::difference(&member.transport, &tls_migration::next(world, member)))
}

/// Returns the desired version of a member. That is its current version while the version in the spec is
/// rejected.
fn version_of(world: &World, member: &Incarnation) -> EtcdVersion {
    target(world).unwrap_or(member.version)
}

/// Returns the next template for a member. Returns `None` if the member is up to date, if it must wait for
/// other members to be updated, or if etcd is known not to start with the spec.
pub fn next(world: &World, member: &Incarnation) -> Option<MemberTemplate> {
    difference(world, member).filter(|_| world.desired.unfit.is_empty())?;
    // Include members that are only reserved, because they will start with the options they were created
    // with.
    let others = world.incarnations.iter().filter(|other| other.name != member.name);
    let options = timing::next(&member.options, others.map(|other| &other.options), &world.desired.options);
    let transport = tls_migration::next(world, member);
    let template =
        MemberTemplate::new(version_of(world, member), options, transport, world.desired.server_only);
    changes(&template, member).then_some(template)
}

/// Returns whether recreating the member from `template` would change it.
pub fn changes(template: &MemberTemplate, member: &Incarnation) -> bool {
    *template != member.template() || member.drift.is_some()
}

/// Returns the kind of operation that the status shows for the update of a member.
pub fn kind(world: &World, member: Option<&Incarnation>) -> OperationKind {
    let Some(member) = member.filter(|member| difference(world, member).is_some()) else {
        return OperationKind::Restart;
    };
    match version_of(world, member).cmp(&member.version) {
        Ordering::Greater => OperationKind::Upgrade,
        Ordering::Less => OperationKind::Downgrade,
        Ordering::Equal => OperationKind::Roll,
    }
}
