//! Decides which etcd versions a member can start with, from the cluster version that etcd reports.
//!
//! etcd raises the cluster version as soon as every member has run a newer minor version, even for a moment. From then
//! on, older binaries refuse the data. The members' configured versions do not show whether that has happened.

use super::health::is_open;
use crate::{
    version::{self, EtcdVersion, Minor},
    world::{Member, Report, World},
};

/// Returns the highest cluster version that a member reports. The storage version follows the cluster version, and is
/// reported without a further request.
pub(crate) fn cluster_version(world: &World) -> Option<Minor> {
    reports(world)
        .filter_map(|report| report.cluster_version.max(report.storage))
        .max()
}

/// Returns whether `version` is proven to be too old for the data, and a member is configured for the data's version.
pub(crate) fn is_too_old(world: &World, version: EtcdVersion) -> bool {
    let Some(reported) = cluster_version(world) else {
        return false;
    };

    // A custom image may never have matched the configured version.
    version.minor() < reported && world.members.iter().any(|member| member.version.minor() == reported)
}

/// Returns whether the cluster is still, or already, at the minor version of `version`, so that a member can start with
/// that version without any preparation.
pub(crate) fn is_cluster_at(world: &World, version: EtcdVersion) -> bool {
    let is_downgrading = reports(world).any(|report| report.downgrade.is_some());
    let is_confirmed = world.members.iter().any(confirms_cluster_version);
    cluster_version(world) == Some(version.minor()) && is_confirmed && !is_downgrading
}

/// The storage version follows the cluster version with a delay, so it is only a lower bound while etcd can raise it.
fn confirms_cluster_version(member: &Member) -> bool {
    member.report.as_ref().is_some_and(|report| {
        report.cluster_version.is_some() || report.storage == Some(member.version.minor())
    })
}

/// Returns whether a member can go back to the version `to`.
pub(crate) fn can_return(world: &World, member: &Member, to: EtcdVersion) -> bool {
    if member.version.minor() == to.minor() {
        return true;
    }
    if version::transition(member.version, to).is_err() {
        return false;
    }

    // During a downgrade, the cluster version is lowered first, and the members that it has not reached keep serving.
    let is_undoing_downgrade = member.version < to
        && world
            .members
            .iter()
            .any(|other| other.version.minor() == to.minor() && is_open(other));
    is_undoing_downgrade || is_cluster_at(world, to)
}

fn reports(world: &World) -> impl Iterator<Item = &Report> {
    world
        .members
        .iter()
        .filter_map(|member| member.report.as_ref())
        .filter(|report| world.record.cluster_id == Some(report.cluster_id))
}
