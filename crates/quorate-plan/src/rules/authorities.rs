//! Creates and rotates the managed CAs of a cluster.
//!
//! A rotation has three steps. The current step is derived from the CAs that exist:
//!
//! 1. `Trust`: there are two CAs and the older one issues. Members are updated to trust both.
//! 2. `Reissue`: there are two CAs and the newer one issues. Certificates are reissued.
//! 3. `Drop`: there is one CA. Members are updated to stop trusting the old CA.
//!
//! Members are updated by the ordinary rolling update.

use std::time::Duration;

use jiff::Timestamp;

use crate::{
    certificates::{Authority, Certificates, Source, awaited, renewal},
    changes::trust::{obstacle, trust},
    decision::{Decision, Operation, OperationKind, RECHECK_INTERVAL},
    step::Step,
    transport::{AuthorityId, Listen, Side},
    view::View,
    world::{Incarnation, World, waited},
};

/// Creates the CAs that the initial members need, or waits until their certificates are available.
pub fn first(world: &World, _: Timestamp) -> Option<Decision> {
    // Create nothing while a previous cluster's volumes exist, unless they are to be adopted.
    if !world.orphaned_volumes.is_empty() && !world.desired.adopt {
        return None;
    }
    let missing: Vec<_> = Side::ALL.into_iter().filter(|side| can_create_first(world, *side)).collect();
    let operation = Operation::on_cluster(OperationKind::Bootstrap);
    if let Some(reason) = &world.desired.awaited_credentials {
        return Some(Decision::wait(
            operation,
            format!("waiting for the credentials in the backup: {reason}"),
        ));
    }
    if !missing.is_empty() {
        let names: Vec<_> = missing.iter().map(|side| side.name()).collect();
        let steps = missing.into_iter().map(|side| Step::AddAuthority { side }).collect();
        let reason = format!("creating the {} CA", names.join(" CA and the "));
        return Some(Decision::act(operation, steps, reason));
    }
    let obstacle = Side::ALL.into_iter().find_map(|side| obstacle(world, side));
    obstacle
        .filter(|_| world.incarnations.is_empty())
        .map(|obstacle| Decision::wait(operation, format!("cannot create members yet: {}", obstacle.message)))
}

/// Returns the next step that changes a CA. Such steps are never disruptive.
pub fn act(view: &View<'_>) -> Option<Decision> {
    decide(view).find(|decision| matches!(decision, Decision::Act { .. }))
}

/// Returns what a CA rotation is waiting for.
pub fn wait(view: &View<'_>) -> Option<Decision> {
    decide(view).find(|decision| matches!(decision, Decision::Wait { .. }))
}

fn decide(view: &View<'_>) -> impl Iterator<Item = Decision> {
    Side::ALL.into_iter().filter_map(|side| of_side(view, side))
}

fn of_side(view: &View<'_>, side: Side) -> Option<Decision> {
    let World { certificates, desired, .. } = view.world;
    let certificates = certificates.get(side);
    if can_create_first(view.world, side) {
        let reason = format!("creating the {side} CA");
        return Some(step(Step::AddAuthority { side }, reason));
    }
    if *desired.tls.get(side) != Source::Managed || obstacle(view.world, side).is_some() {
        return None;
    }
    let newest = certificates.authorities.last()?;
    if view.world.is_imported_ca(&newest.id) {
        // Clients hold certificates from an imported CA that Quorate does not know about, so the client CA is
        // rotated only on request.
        let due = view.world.record.open_join().is_none() && (side == Side::Peer || desired.rotate.is_some());
        return due.then(|| {
            step(
                Step::AddAuthority { side },
                format!("rotating the {side} CA that was imported from the source cluster"),
            )
        });
    }
    if certificates.issuer.as_ref() != Some(&newest.id) {
        if let Some(member) = listening(view, side).find(|member| !trusts(member, side, &newest.id)) {
            let message = format!("waiting for {} to trust the new {side} CA {}", member.name, newest.id);
            return Some(waiting(message, RECHECK_INTERVAL));
        }
        let message = format!("waiting for clients to load the new {side} CA {}", newest.id);
        return Some(after(newest.since, view.world.rotation_window(), view.now, message).unwrap_or_else(
            || {
                let reason =
                    format!("switching to the new {side} CA {}, which every member trusts", newest.id);
                step(Step::UseAuthority { side, id: newest.id.clone() }, reason)
            },
        ));
    }
    if let Some(old) = certificates.authorities.iter().find(|ca| ca.id != newest.id) {
        if let Some(holder) = pending_holder(view, certificates, side) {
            let message = format!("waiting for CA {} to issue the {side} certificate of {holder}", newest.id);
            return Some(waiting(message, RECHECK_INTERVAL));
        }
        let last = certificates.leaves.iter().map(|leaf| leaf.since).max().unwrap_or(newest.since);
        let message = format!("waiting for members and clients to load their new {side} certificates");
        return Some(after(last, view.world.rotation_window(), view.now, message).unwrap_or_else(|| {
            let reason =
                format!("removing the old {side} CA {}, whose certificates are no longer in use", old.id);
            step(Step::DropAuthority { side, id: old.id.clone() }, reason)
        }));
    }
    let reason = due(view.world, newest, view.now)?;
    Some(step(Step::AddAuthority { side }, format!("rotating the {side} CA: {reason}")))
}

/// Returns why the issuing CA must be rotated, or `None` if it need not be.
fn due(world: &World, newest: &Authority, now: Timestamp) -> Option<String> {
    if let Some(valid) = awaited(newest.since, now) {
        return Some(format!(
            "it is not valid before {valid:.0}, because it was created while a clock was ahead"
        ));
    }
    // Certificates have a resolution of one second, so a CA created in the same second satisfies the request.
    // A request dated in the future could never be satisfied, and a CA dated in the future satisfies no
    // request.
    let since_then =
        |requested_at: Timestamp| newest.since.as_second() < requested_at.as_second() || newest.since > now;
    if world.desired.rotate.is_some_and(|requested| since_then(requested) && requested <= now) {
        return Some("a rotation was requested".into());
    }
    (now >= renewal(newest.since, newest.until))
        .then(|| format!("it is past two thirds of its lifetime and expires at {:.0}", newest.until))
}

/// Returns whether the first CA of `side` can be created. If members trust a CA that was lost, no running
/// member would trust a new CA.
fn can_create_first(world: &World, side: Side) -> bool {
    let certificates = world.certificates.get(side);
    *world.desired.tls.get(side) == Source::Managed
        && certificates.problem.is_none()
        && certificates.authorities.is_empty()
        && trust(world, side).is_empty()
}

/// Returns a holder whose certificate is missing or was not issued by the newest CA.
fn pending_holder(view: &View<'_>, certificates: &Certificates, side: Side) -> Option<String> {
    let newest = &certificates.authorities.last()?.id;
    if let Some(leaf) = certificates.leaves.iter().find(|leaf| leaf.issuer != *newest) {
        return Some(leaf.holder.clone());
    }
    let has = |member: &Incarnation| certificates.leaves.iter().any(|leaf| leaf.holder == member.name.0);
    listening(view, side).find(|member| !has(member)).map(|member| member.name.0.clone())
}

/// Returns the listed members that have a TLS listener on `side`.
fn listening<'v>(view: &'v View<'_>, side: Side) -> impl Iterator<Item = &'v Incarnation> {
    view.listed_members()
        .filter_map(|entry| entry.incarnation)
        .filter(move |member| member.transport.get(side).listen != Listen::Plain)
}

/// Returns whether the member was started with the CA `id` among its trusted CAs.
fn trusts(member: &Incarnation, side: Side, id: &AuthorityId) -> bool {
    member.drift.is_none() && member.transport.get(side).trust.contains(id)
}

/// The progress of a CA rotation.
pub struct Rotation {
    /// `Pending`, `Trust`, `Reissue` or `Drop`.
    pub step: &'static str,
    /// A description of the progress within the step.
    pub message: String,
}

/// Returns the progress of the CA rotation on `side`, or `None` if none is in progress.
pub fn rotation(view: &View<'_>, side: Side) -> Option<Rotation> {
    let certificates = view.world.certificates.get(side);
    if *view.world.desired.tls.get(side) != Source::Managed {
        return None;
    }
    let issuer = certificates.authorities.last().filter(|newest| !view.world.is_imported_ca(&newest.id))?;
    let newest = &issuer.id;
    let members = listening(view, side).count();
    let only = |member: &&Incarnation| member.transport.get(side).trust.len() <= 1;
    if certificates.issuer.as_ref() != Some(newest) {
        let ready = listening(view, side).filter(|member| trusts(member, side, newest)).count();
        let message = format!("{ready} of {members} members trust the new {side} CA {newest}");
        return Some(Rotation { step: "Trust", message });
    }
    if certificates.authorities.len() > 1 {
        let all = certificates.leaves.len();
        let created = certificates.leaves.iter().filter(|leaf| leaf.issuer == *newest).count();
        let message = format!("{created} of {all} {side} certificates are issued by the new CA {newest}");
        return Some(Rotation { step: "Reissue", message });
    }
    let done = listening(view, side).filter(only).count();
    if done < members {
        let message = format!("{done} of {members} members trust only the new {side} CA {newest}");
        return Some(Rotation { step: "Drop", message });
    }
    let (reason, desired) = (due(view.world, issuer, view.now)?, view.world.desired_size());
    let message = format!(
        "the {side} CA is due for rotation ({reason}), which waits until the cluster has {desired} healthy voters; it \
         has {}",
        view.healthy().count()
    );
    Some(Rotation { step: "Pending", message })
}

fn after(since: Timestamp, time: Duration, now: Timestamp, message: String) -> Option<Decision> {
    let left = time.saturating_sub(waited(since, now));
    (!left.is_zero()).then(|| waiting(message, left.min(RECHECK_INTERVAL)))
}

fn operation() -> Operation {
    Operation::on_cluster(OperationKind::Roll)
}

fn step(step: Step, reason: String) -> Decision {
    Decision::act(operation(), vec![step], reason)
}

fn waiting(reason: String, again: Duration) -> Decision {
    Decision::Wait { operation: Some(operation()), reason, again }
}
