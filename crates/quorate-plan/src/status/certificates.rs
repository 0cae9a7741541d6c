//! The `CertificatesReady` condition: whether all certificates are valid and trusted.

use jiff::Timestamp;

use super::{ConditionType::CertificatesReady, Reason, applied::obstacles, fact::Fact, format_time};
use crate::{
    Member, PlatformKind, Side, World,
    certificates::{BACKDATED, Source, awaited},
    rules::authorities,
    view::View,
    world::CLOCKS_DIFFER,
};

/// Returns the condition. A CA rotation is not a failure, and shows only in the reason and the message.
pub(super) fn condition(view: &View<'_>) -> Fact {
    let world = view.world;

    let (transient, lasting): (Vec<_>, Vec<_>) = obstacles(world).partition(|obstacle| obstacle.is_transient);
    // The first problem determines the reason, and the message covers both peer and client TLS.
    for (status, obstacles) in [(Some(false), lasting), (None, transient)] {
        if let Some(first) = obstacles.first() {
            let messages: Vec<_> = obstacles.iter().map(|obstacle| obstacle.message.as_str()).collect();
            return Fact {
                kind: CertificatesReady,
                status,
                reason: first.reason,
                message: messages.join("; "),
            };
        }
    }

    if tls_sides(world).next().is_none() {
        return Fact::new(CertificatesReady, true, Reason::Disabled, "peer TLS and client TLS are disabled");
    }
    if let Some((reason, message)) = certificate_problem(world, view.now) {
        return Fact::new(CertificatesReady, false, reason, message);
    }

    let rotations: Vec<_> = tls_sides(world)
        .filter_map(|side| authorities::rotation(view, side))
        .map(|rotation| format!("{}: {}", rotation.step, rotation.message))
        .collect();
    if !rotations.is_empty() {
        return Fact::new(CertificatesReady, true, Reason::Rotating, rotations.join("; "));
    }

    Fact::new(CertificatesReady, true, Reason::AsExpected, describe_validity(world))
}

/// Returns the sides on which the spec enables TLS.
fn tls_sides(world: &World) -> impl Iterator<Item = Side> {
    Side::ALL
        .into_iter()
        .filter(|side| *world.desired.tls.get(*side) != Source::None)
}

fn certificate_problem(world: &World, now: Timestamp) -> Option<(Reason, String)> {
    for side in tls_sides(world) {
        if let Some(leaf) = world
            .certificates
            .get(side)
            .leaf_certificates
            .iter()
            .find(|leaf| leaf.until <= now)
        {
            let message =
                format!("the {side} certificate of {} expired at {}", leaf.holder, format_time(leaf.until));
            return Some((Reason::Expired, message));
        }
    }

    if let Some((description, valid_from)) = not_yet_valid(world, now) {
        let message =
            format!("{description} is not valid before {}; check the clocks", format_time(valid_from));
        return Some((Reason::NotYetValid, message));
    }
    if let Some(message) = world.members.iter().find_map(describe_clock_skew) {
        return Some((Reason::ClocksDiffer, message));
    }

    let message = tls_sides(world).find_map(|side| world.certificates.get(side).defect.clone())?;
    // Only Kubernetes takes certificates from elsewhere, and only a machine reports its renewals here.
    let reason = if world.platform == PlatformKind::Kubernetes {
        Reason::ServersOnly
    } else {
        Reason::Failing
    };
    Some((reason, message))
}

/// Names a certificate, or else a CA, that is not valid yet, and returns when it becomes valid.
fn not_yet_valid(world: &World, now: Timestamp) -> Option<(String, Timestamp)> {
    for side in tls_sides(world) {
        for leaf in &world.certificates.get(side).leaf_certificates {
            if let Some(valid_from) = awaited(leaf.since, now) {
                return Some((format!("the {side} certificate of {}", leaf.holder), valid_from));
            }
        }
    }

    for side in tls_sides(world) {
        for ca in &world.certificates.get(side).authorities {
            if let Some(valid_from) = awaited(ca.since, now) {
                return Some((format!("the {side} CA {}", ca.id), valid_from));
            }
        }
    }

    None
}

/// Describes the skew of a member's clock, if it exceeds [`CLOCKS_DIFFER`].
fn describe_clock_skew(member: &Member) -> Option<String> {
    let offset = member.clock_offset?;
    if offset.abs() <= CLOCKS_DIFFER {
        return None;
    }

    let node = if member.node.is_empty() {
        String::new()
    } else {
        format!(" (node {})", member.node)
    };
    let direction = if offset.is_positive() { "ahead of" } else { "behind" };
    Some(format!(
        "the clock of {}{node} is {} min {direction} the operator's clock; synchronize the clocks, because new \
         certificates are backdated by only {} h and are rejected beyond that skew",
        member.name,
        offset.abs().as_mins(),
        BACKDATED.as_secs() / 3600,
    ))
}

fn describe_validity(world: &World) -> String {
    let mut parts = Vec::new();
    for side in tls_sides(world) {
        if let Some(expiry) = world.certificates.get(side).expires() {
            parts.push(format!("{side} certificates are valid until {}", format_time(expiry)));
        }
    }

    if parts.is_empty() {
        "no certificate is in use yet".into()
    } else {
        parts.join(", ")
    }
}
