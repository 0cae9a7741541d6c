//! Keeps `spec.tls.client.serverOnly` off on etcd versions that let clients in without a login.
//!
//! The check uses the versions that the members report, because `spec.image` can contain any etcd. A cluster whose
//! members are all exposed already is left alone: requiring certificates would lock out its clients.

use crate::{
    advisories::{anonymous_access, release},
    changes::template,
    version::EtcdVersion,
    world::{Incarnation, World},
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
    members(world).next()?;
    Some(
        members(world)
            .all(|member| is_exposed(reported(member).unwrap_or(member.version), member.server_only)),
    )
}

/// Defers or refuses the parts of the desired state that would expose a member.
pub fn restrict(world: &mut World) {
    match verdict(world) {
        Verdict::Allow => {}
        Verdict::Defer => world.desired.server_only = false,
        Verdict::Refuse(reason) => {
            world.desired.server_only = false;
            world.desired.rejected.push(reason.clone());
            world
                .desired
                .not_applied
                .push(format!("{reason}, so members require client certificates"));
        }
        Verdict::KeepVersion(reason) => {
            let reason = format!("spec.version is not applied: {reason}");
            world.desired.unfit.push(reason.clone());
            world.desired.not_applied.push(reason);
        }
    }
}

enum Verdict {
    Allow,
    /// Members require certificates until it is known which version they run.
    Defer,
    /// Members require certificates.
    Refuse(String),
    /// Members stay on their safe version.
    KeepVersion(String),
}

fn verdict(world: &World) -> Verdict {
    let desired = &world.desired;
    if !desired.server_only {
        return Verdict::Allow;
    }
    let members = || members(world);
    let is_updated = |member: &Incarnation| member.version == desired.version && member.drift.is_none();
    let is_affected = |version: EtcdVersion| anonymous_access(version).is_some();
    // What an updated member reports is what the spec's image contains.
    let found = members()
        .filter(|member| is_updated(member))
        .filter_map(reported)
        .find_map(refusal);
    let open = members().filter(|member| member.server_only).count();
    if open > 0 && open == members().count() {
        let is_safe = |member: &Incarnation| reported(member).is_some_and(|version| !is_affected(version));
        let is_downgrade = members().all(|member| !is_affected(reported(member).unwrap_or(member.version)))
            && members().any(|member| member.version != desired.version);
        // A new image reveals its version only when the first member has started from it.
        let is_new_image = members().any(|member| member.drift.is_some() && is_safe(member));
        return match (found, refusal(desired.version)) {
            (Some(reason), _) if is_new_image => Verdict::Refuse(reason),
            (_, Some(reason)) if is_downgrade => Verdict::KeepVersion(reason),
            _ => Verdict::Allow,
        };
    }
    if let Some(reason) = refusal(desired.version).or(found) {
        return Verdict::Refuse(reason);
    }
    // Once the rolling update has begun, one member after the other is down.
    let is_safe = |member: &Incarnation| {
        template::drift(world, member).is_none()
            && reported(member).map_or(open > 0, |version| !is_affected(version))
    };
    if members().all(is_safe) {
        Verdict::Allow
    } else {
        Verdict::Defer
    }
}

fn members(world: &World) -> impl Iterator<Item = &Incarnation> {
    world.incarnations.iter().filter(|member| !member.data.is_absent())
}

fn reported(member: &Incarnation) -> Option<EtcdVersion> {
    release(&member.report.as_ref()?.version)
}
