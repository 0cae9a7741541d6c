//! Keeps `spec.tls.client.serverOnly` off on etcd versions that let clients in without a login.
//!
//! The check uses the versions that the members report, because `spec.image` can contain any etcd. A cluster whose
//! members are all exposed already is left alone: requiring certificates would lock out its clients.

use crate::{
    advisories::{anonymous_access, release},
    changes::template,
    version::EtcdVersion,
    world::{Member, ProblemKind, World},
};

/// Returns why `serverOnly` is not turned on with this etcd version, or `None` if the version is safe.
pub fn refusal(version: EtcdVersion) -> Option<String> {
    let (advisory, fixed) = anonymous_access(version)?;
    Some(format!(
        "spec.tls.client.serverOnly requires etcd {fixed} or later, because in etcd {version} {} ({})",
        advisory.effect, advisory.ids
    ))
}

/// Returns whether a member with this version and this setting is open to clients without any credentials.
pub fn is_exposed(version: EtcdVersion, server_only: bool) -> bool {
    server_only && anonymous_access(version).is_some()
}

/// Returns whether [`is_exposed`] holds for all members, or `None` if no member has data.
pub fn is_cluster_exposed(world: &World) -> Option<bool> {
    let has_data = members(world).next().is_some();
    if !has_data {
        return None;
    }

    Some(members(world).all(|member| is_exposed(effective_version(member), member.server_only)))
}

/// Defers or refuses the parts of the desired state that would expose a member.
pub fn restrict(world: &mut World) {
    match restriction(world) {
        Restriction::Allow => {}
        Restriction::Defer => world.desired.server_only = false,
        Restriction::Refuse(reason) => {
            world.desired.server_only = false;
            let reason = format!("{reason}, so members require client certificates");
            world.desired.report(ProblemKind::Rejected, [reason]);
        }
        Restriction::KeepVersion(reason) => {
            let reason = format!("spec.version is not applied: {reason}");
            world.desired.report(ProblemKind::Unfit, [reason]);
        }
    }
}

enum Restriction {
    Allow,
    /// Members require certificates until it is known which version they run.
    Defer,
    /// Members require certificates.
    Refuse(String),
    /// Members stay on their safe version.
    KeepVersion(String),
}

fn restriction(world: &World) -> Restriction {
    let desired = &world.desired;
    if !desired.server_only {
        return Restriction::Allow;
    }

    let has_begun = members(world).any(|member| member.server_only);
    if has_begun && members(world).all(|member| member.server_only) {
        return restriction_when_enabled(world);
    }

    if let Some(reason) = refusal(desired.version).or_else(|| image_refusal(world)) {
        return Restriction::Refuse(reason);
    }

    let are_all_safe = members(world).all(|member| {
        // Once the rolling update has begun, one member after the other is down.
        let has_safe_version = reported_version(member).map_or(has_begun, is_safe);
        template::drift(world, member).is_none() && has_safe_version
    });
    if are_all_safe {
        Restriction::Allow
    } else {
        Restriction::Defer
    }
}

/// Keeps a cluster whose members all have `serverOnly` from moving to an affected version.
fn restriction_when_enabled(world: &World) -> Restriction {
    // A new image reveals its version only when the first member has started from it.
    let is_leaving_safe_image =
        members(world).any(|member| member.drift.is_some() && reported_version(member).is_some_and(is_safe));
    if is_leaving_safe_image && let Some(reason) = image_refusal(world) {
        return Restriction::Refuse(reason);
    }

    let is_leaving_safe_version = members(world).map(effective_version).all(is_safe)
        && members(world).any(|member| member.version != world.desired.version);
    if is_leaving_safe_version && let Some(reason) = refusal(world.desired.version) {
        return Restriction::KeepVersion(reason);
    }

    Restriction::Allow
}

/// Returns the [`refusal`] for the version in the spec's image, which the updated members report.
fn image_refusal(world: &World) -> Option<String> {
    members(world)
        .filter(|member| member.version == world.desired.version && member.drift.is_none())
        .filter_map(reported_version)
        .find_map(refusal)
}

fn is_safe(version: EtcdVersion) -> bool {
    anonymous_access(version).is_none()
}

fn members(world: &World) -> impl Iterator<Item = &Member> {
    world.members.iter().filter(|member| !member.data.is_absent())
}

fn reported_version(member: &Member) -> Option<EtcdVersion> {
    release(&member.report.as_ref()?.version)
}

fn effective_version(member: &Member) -> EtcdVersion {
    reported_version(member).unwrap_or(member.version)
}
