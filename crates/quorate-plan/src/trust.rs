//! Checks that the certificates in use are trusted, and finds problems that block changes to TLS settings.

use std::collections::BTreeSet;

use crate::{
    certificates::Source,
    reason::Reason,
    transport::{CaId, Listen, Side},
    world::{Member, PlatformKind, World},
};

/// A problem that prevents members from switching to the desired peer or client certificates.
pub(crate) struct Obstacle {
    /// The condition reason.
    pub reason: Reason,
    /// The problem and how to fix it.
    pub message: String,
    /// Whether the problem resolves without intervention.
    pub is_transient: bool,
}

impl Obstacle {
    /// Creates an obstacle that stays until an administrator removes it.
    fn lasting(reason: Reason, message: String) -> Self {
        Self { reason, message, is_transient: false }
    }
}

/// Returns the problem with the peer or client certificates, or `None` if there is none.
///
/// While there is a problem, the corresponding TLS settings of members are not changed. A restart reloads the
/// CAs, so the problem would cut the restarted member off from the others.
pub(crate) fn obstacle(world: &World, side: Side) -> Option<Obstacle> {
    let source = *world.desired.tls.get(side);
    let certificates = world.certificates.get(side);

    if let Some(message) = lost_secrets(world, side) {
        return Some(Obstacle::lasting(Reason::AuthorityLost, message));
    }
    if source == Source::None {
        return None;
    }

    if let Some(problem) = &certificates.problem {
        let message = format!("{side} certificates: {problem}");
        if certificates.is_damaged && source == Source::Managed {
            return Some(lost_ca(world, side, message));
        }
        return Some(Obstacle::lasting(Reason::NotUsable, message));
    }
    if would_lock_out_users(world, side) {
        let message = "the new source of client certificates cannot issue certificates for EtcdUsers, so the previous source \
                       stays in use; set spec.tls.client.serverOnly so that users log in with passwords, provide a CA in \
                       the mode Secret, or delete the EtcdUsers";
        return Some(Obstacle::lasting(Reason::NotUsable, message.into()));
    }
    if certificates.authorities.is_empty() {
        return Some(missing_ca(world, side, source));
    }

    untrusted(world, side).map(|message| Obstacle::lasting(Reason::Untrusted, message))
}

/// Returns whether the managed CA of `side` is lost, and the members have what they need to restart during its replacement.
pub(crate) fn is_replaceable(world: &World, side: Side) -> bool {
    let certificates = world.certificates.get(side);
    let is_missing = certificates.authorities.is_empty() && certificates.problem.is_none();

    *world.desired.tls.get(side) == Source::Managed
        && (is_missing || certificates.is_damaged)
        && world.record.open_join().is_none()
        && listeners(world, side).all(|member| has_certificate(world, member, side))
}

fn has_certificate(world: &World, member: &Member, side: Side) -> bool {
    let leaves = &world.certificates.get(side).leaf_certificates;
    leaves.iter().any(|leaf| leaf.holder == member.name.0)
}

/// Returns whether a change of CA would leave EtcdUsers without the certificates that they need.
fn would_lock_out_users(world: &World, side: Side) -> bool {
    let desired = &world.desired;
    let Some(change) = desired.ca_changes.get(side) else {
        return false;
    };

    let may_have_users = desired.users.as_ref().is_none_or(|users| !users.is_empty());
    change.ends_user_certificates && !desired.server_only && may_have_users
}

fn missing_ca(world: &World, side: Side, source: Source) -> Obstacle {
    if source != Source::Managed {
        let message = format!("{side} certificates: no trusted CA is configured");
        return Obstacle::lasting(Reason::NotUsable, message);
    }

    let trusted = trust(world, side);
    if trusted.is_empty() {
        let message = format!("waiting for the {side} CA to be created");
        return Obstacle { reason: Reason::Waiting, message, is_transient: true };
    }

    let trusted = names(&trusted);
    lost_ca(
        world,
        side,
        format!("the {side} CA is missing, and members still trust {trusted}; restore it from a copy"),
    )
}

fn lost_ca(world: &World, side: Side, mut message: String) -> Obstacle {
    if is_replaceable(world, side) {
        message += ". Without a copy, replace the CA with `quorate rotate-certificates`";
    }
    Obstacle::lasting(Reason::AuthorityLost, message)
}

/// Describes members that have lost their Secrets together with the CA. They cannot restart, so all members have to get a
/// new CA at once.
fn lost_secrets(world: &World, side: Side) -> Option<String> {
    let certificates = world.certificates.get(side);
    let is_lost = certificates.authorities.is_empty() && certificates.problem.is_none();
    if world.platform != PlatformKind::Kubernetes || !is_lost {
        return None;
    }

    let secrets: Vec<_> = listeners(world, side)
        .filter(|member| !has_certificate(world, member, side))
        .map(|member| format!("{}-tls", member.name))
        .collect();
    if secrets.is_empty() {
        return None;
    }

    let alternative = if world.members.iter().any(|member| member.ephemeral) {
        "copy the keys to a new cluster"
    } else {
        "interrupt the clients for new CAs: set spec.deletionPolicy to Retain, delete the EtcdCluster, and create \
         it again with spec.bootstrap.adopt: true"
    };
    Some(format!(
        "the {side} CA is missing, so Secret {} cannot be recreated, and a deleted Pod would not start again; restore \
         Secret {}-{side}-ca from a copy, or {alternative}",
        secrets.join(", "),
        world.cluster
    ))
}

/// Describes a certificate in use that is not trusted everywhere. Established peer connections keep working,
/// but a restarted member could not reconnect.
fn untrusted(world: &World, side: Side) -> Option<String> {
    let certificates = world.certificates.get(side);
    let trusted = certificates.trusted();
    let leaves = &certificates.leaf_certificates;

    if let Some(leaf) = leaves.iter().find(|leaf| !trusted.contains(&leaf.issuer)) {
        let issuer = &leaf.issuer;
        return Some(format!(
            "the {side} certificate of {} is issued by CA {issuer}, which is not among the trusted CAs \
             ({}); add that CA to the trusted CAs, or reissue the certificate from a trusted CA",
            leaf.holder,
            names(&trusted)
        ));
    }

    // Only peer trust is checked here. Clients decide for themselves whether to trust a member's certificate.
    if side != Side::Peer {
        return None;
    }

    // There are only one or two issuers, so check each issuer instead of each certificate.
    let issuers: Vec<_> = trusted
        .iter()
        .filter(|id| leaves.iter().any(|leaf| leaf.issuer == **id))
        .collect();
    let (member, issuer) = listeners(world, Side::Peer).find_map(|member| {
        let untrusted = issuers.iter().find(|id| !member.transport.peer.trust.contains(id))?;
        Some((member, untrusted))
    })?;

    Some(format!(
        "peer certificates issued by CA {issuer} are in use, but {} was started without trusting that CA; \
         restore the certificates of the previous CA until every member trusts both CAs",
        member.name
    ))
}

/// Returns the admitted members that have a TLS listener on `side`.
fn listeners(world: &World, side: Side) -> impl Iterator<Item = &Member> {
    world.members.iter().filter(move |member| {
        member.admission.is_some() && member.transport.get(side).listen != Listen::Plain
    })
}

/// Returns every CA that at least one member trusts.
pub(crate) fn trust(world: &World, side: Side) -> BTreeSet<CaId> {
    listeners(world, side)
        .flat_map(|member| member.transport.get(side).trust.clone())
        .collect()
}

fn names(ids: &BTreeSet<CaId>) -> String {
    ids.iter().map(|id| id.0.as_str()).collect::<Vec<_>>().join(", ")
}
