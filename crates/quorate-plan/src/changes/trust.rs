//! Whether everybody takes the certificates in use, and what keeps members from being changed to those of the spec.

use std::collections::BTreeSet;

use crate::{
    certificates::Source,
    transport::{AuthorityId, Listen, Side},
    world::{Incarnation, World},
};

/// Why members can't be changed to the certificates of a side.
pub struct Obstacle {
    /// The reason of a condition.
    pub reason: &'static str,
    /// What is the matter and what to do.
    pub message: String,
    /// Whether it passes by itself.
    pub passes: bool,
}

/// What stands in the way of a side's certificates; `None` where all is well or none are wanted.
///
/// As long as there is something, no member is changed on that side: a restart reads the authorities anew, and what is
/// wrong now would only take the member away from the others.
pub fn obstacle(world: &World, side: Side) -> Option<Obstacle> {
    let source = *world.desired.tls.get(side);
    let certificates = world.certificates.get(side);
    let stands = |reason, message| Some(Obstacle { reason, message, passes: false });
    if source == Source::None {
        return None;
    }
    if let Some(problem) = &certificates.problem {
        return stands("NotUsable", format!("{side} certificates: {problem}"));
    }
    if certificates.authorities.is_empty() {
        let known = trust(world, side);
        return match source {
            Source::Managed if known.is_empty() => Some(Obstacle {
                reason: "Waiting",
                message: format!("the authority of the {side} certificates is about to be made"),
                passes: true,
            }),
            Source::Managed => stands(
                "AuthorityLost",
                format!(
                    "the authority of the {side} certificates is gone, and members trust {}: put it back from a copy, or \
                     set spec.tls.{side}.mode to Disabled until no member listens under TLS, and then to Managed for a new one",
                    names(&known)
                ),
            ),
            _ => stands("NotUsable", format!("{side} certificates: no authority is given to be trusted")),
        };
    }
    untrusted(world, side).and_then(|message| stands("Untrusted", message))
}

/// Certificates in use that not everybody takes. Peers keep the connections they have, but a member that is restarted then
/// finds no way back to the others.
fn untrusted(world: &World, side: Side) -> Option<String> {
    let certificates = world.certificates.get(side);
    let trusted = certificates.trusted();
    let issuers = || certificates.leaves.iter().map(|leaf| (&leaf.issuer, leaf));
    if let Some((issuer, leaf)) = issuers().find(|(issuer, _)| !trusted.contains(issuer)) {
        return Some(format!(
            "the {side} certificate of {} is signed by {issuer}, which is none of the authorities to be trusted ({}): add \
             its certificate to those, or have the certificate signed by one of them",
            leaf.holder,
            names(&trusted)
        ));
    }
    // Whether clients take a member's certificate is the clients' matter.
    let members = listeners(world, Side::Peer).filter(|_| side == Side::Peer);
    // All certificates have one or two issuers, so that those are looked for and not each certificate.
    let used: Vec<_> = trusted.iter().filter(|id| issuers().any(|(issuer, _)| issuer == *id)).collect();
    let strangers = |one: &Incarnation| used.iter().find(|id| !one.transport.peer.trust.contains(id));
    let (one, issuer) = members.filter_map(|one| Some((one, strangers(one)?))).next()?;
    Some(format!(
        "peer certificates signed by {issuer} are in use, and {} was started without trust in it: put those back that the \
         former authority signed until every member trusts both",
        one.name
    ))
}

/// The members that were told how to enter the cluster, and listen under TLS.
fn listeners(world: &World, side: Side) -> impl Iterator<Item = &Incarnation> {
    world
        .incarnations
        .iter()
        .filter(move |one| one.admission.is_some() && one.transport.get(side).listen != Listen::Plain)
}

/// All authorities that some member trusts.
pub fn trust(world: &World, side: Side) -> BTreeSet<AuthorityId> {
    listeners(world, side).flat_map(|one| one.transport.get(side).trust.clone()).collect()
}

fn names(ids: &BTreeSet<AuthorityId>) -> String {
    ids.iter().map(|id| id.0.as_str()).collect::<Vec<_>>().join(", ")
}
