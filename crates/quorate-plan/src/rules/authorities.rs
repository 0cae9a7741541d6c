//! Creates and rotates the managed CAs of a cluster, and carries out the changes of CA that a platform has begun.
//!
//! A rotation has three steps. The current step is derived from the CAs that exist:
//!
//! 1. `Trust`: there are two CAs and the older one issues. Members are updated to trust both.
//! 2. `Reissue`: there are two CAs and the newer one issues. Certificates are reissued.
//! 3. `Drop`: there is one CA. Members are updated to stop trusting the old CA.
//!
//! Members are updated by the ordinary rolling update. A CA whose key is lost is replaced in the same steps, on request. Nothing is
//! issued during the first step then, and the members keep the certificates that they have.

use std::time::Duration;

use jiff::Timestamp;

use crate::{
    auth::{AuthChange, CLIENT, OWN_CERTIFICATE, role_of},
    certificates::{Ca, CaChange, Certificates, Source, awaited, renewal},
    changes::{first_certificates, template},
    decision::{Decision, Operation, OperationKind, RECHECK_INTERVAL, WaitingOn},
    gateway, lockout,
    step::Step,
    transport::{Listen, Side},
    trust::{self, obstacle},
    view::View,
    world::{Member, World, elapsed, waited},
};

/// Creates the CAs that the initial members need, or waits until their certificates are available.
pub(crate) fn first(world: &World, _: Timestamp) -> Option<Decision> {
    // Create nothing while a previous cluster's volumes exist, unless they are to be adopted.
    if !world.orphaned_volumes.is_empty() && !world.desired.adopt {
        return None;
    }

    first_certificates::prepare(world, Operation::on_cluster(OperationKind::Bootstrap))
}

/// Returns the next step that changes a CA. Such steps are never disruptive.
pub(crate) fn act(view: &View<'_>) -> Option<Decision> {
    decide(view).find(|decision| matches!(decision, Decision::Act { .. }))
}

/// Returns what a CA rotation is waiting for.
pub(crate) fn wait(view: &View<'_>) -> Option<Decision> {
    decide(view).find(|decision| matches!(decision, Decision::Wait { .. }))
}

fn decide(view: &View<'_>) -> impl Iterator<Item = Decision> {
    Side::ALL.into_iter().filter_map(|side| decide_side(view, side))
}

fn decide_side(view: &View<'_>, side: Side) -> Option<Decision> {
    if first_certificates::can_create_first(view.world, side) {
        let reason = format!("creating the {side} CA");
        return Some(step(Step::AddAuthority { side }, reason));
    }
    if trust::is_replaceable(view.world, side) && is_replacement_requested(view.world, side, view.now) {
        let reason = format!("replacing the lost {side} CA: a rotation was requested");
        return Some(step(Step::AddAuthority { side }, reason));
    }
    if obstacle(view.world, side).is_some() {
        return None;
    }

    match change(view.world, side) {
        Some(change) if change.is_switched => retire(view, side, &change),
        Some(change) => switch(view, side, &change),
        None => begin_rotation(view.world, side, view.now),
    }
}

/// Returns whether there is a rotation request that no CA has answered. If all CAs are lost, the certificates show whether one had.
fn is_replacement_requested(world: &World, side: Side, now: Timestamp) -> bool {
    let Certificates { authorities, leaf_certificates, .. } = world.certificates.get(side);
    let is_older = |since| is_requested_after(world, since, now);

    authorities.iter().all(|ca| is_older(ca.since))
        && leaf_certificates.iter().any(|leaf| is_older(leaf.since))
}

/// Adds a new CA if the managed CA of `side` is due for rotation.
fn begin_rotation(world: &World, side: Side, now: Timestamp) -> Option<Decision> {
    if *world.desired.tls.get(side) != Source::Managed {
        return None;
    }

    let newest = world.certificates.get(side).authorities.last()?;
    if world.is_imported_ca(&newest.id) {
        // Clients hold certificates from an imported CA that Quorate does not know about, so the client CA is
        // rotated only on request.
        let awaits_request = side == Side::Client && world.desired.rotate.is_none();
        if awaits_request || world.record.open_join().is_some() {
            return None;
        }

        let reason = format!("rotating the {side} CA that was imported from the source cluster");
        return Some(step(Step::AddAuthority { side }, reason));
    }

    let reason = rotation_reason(world, newest, now)?;
    Some(step(Step::AddAuthority { side }, format!("rotating the {side} CA: {reason}")))
}

/// Returns the change of CA that is in progress on `side`.
fn change(world: &World, side: Side) -> Option<CaChange> {
    match (world.desired.tls.get(side), world.desired.ca_changes.get(side)) {
        (Source::None, _) | (Source::Given, None) => None,
        (_, Some(change)) => Some(CaChange::clone(change)),
        (Source::Managed, None) => {
            let certificates = world.certificates.get(side);
            let (newest, older) = certificates.authorities.split_last()?;
            let is_switched = certificates.issuer.as_ref() == Some(&newest.id);
            let is_settled = world.is_imported_ca(&newest.id) || (is_switched && older.is_empty());
            if is_settled {
                return None;
            }

            let retiring = older.iter().map(|ca| ca.id.clone()).collect();
            Some(CaChange::to(newest.id.clone(), retiring, newest.since, is_switched))
        }
    }
}

/// Lets the new CA issue certificates, once members and clients accept them.
fn switch(view: &View<'_>, side: Side, change: &CaChange) -> Option<Decision> {
    let world = view.world;
    let certificates = world.certificates.get(side);
    let id = &change.issuer;

    if let Some(member) =
        tls_members(view, side).find(|member| !trusts_all(world, member, side, certificates))
    {
        let message = format!("waiting for {} to trust the new {side} CA {id}", member.name);
        return Some(waiting(message, RECHECK_INTERVAL));
    }

    if let Some(user) = &change.operator
        && !lockout::can_administer_as(world, user)
    {
        return Some(waiting(describe_missing_role(world, user), RECHECK_INTERVAL));
    }
    if postponed_until(world, side, view.now).is_some() {
        return None;
    }

    let since = step_start(change, certificates);
    let window = trust_window(world, certificates, since);
    let message = format!("waiting for clients to load the new {side} CA {id}");
    if let Some(wait) = wait_for_window(since, window, view.now, message) {
        return Some(wait);
    }

    let reason = format!("switching to the new {side} CA {id}, which every member trusts");
    Some(match world.failed_switch.get(side) {
        Some(error) => waiting(format!("{reason}; {error}"), RECHECK_INTERVAL),
        None => step(Step::UseAuthority { side, id: id.clone() }, reason),
    })
}

fn describe_missing_role(world: &World, user: &str) -> String {
    if gateway::is_member_name(world, user) {
        return format!(
            "the operator's new certificate has the members' common name {user:?}, which gets no role; {OWN_CERTIFICATE}"
        );
    }

    format!(
        "waiting for the etcd user {user:?}, the common name of the operator's new certificate, to get the root role"
    )
}

/// Returns until when the current step of a rotation waits, if nobody has asked for that rotation. Clients with copied files get
/// time to notice it, and this wait is no operation, so the cluster stays ready.
fn postponed_until(world: &World, side: Side, now: Timestamp) -> Option<Timestamp> {
    let desired = &world.desired;
    let is_managed = desired.tls.client == Source::Managed && desired.ca_changes.client.is_none();
    if side != Side::Client || !is_managed || desired.rotation_window.is_some() {
        return None;
    }

    let certificates = &world.certificates.client;
    let [old, new] = certificates.authorities.as_slice() else {
        return None;
    };
    let is_due_to_age = new.since.as_second() >= renewal(old.since, old.until).as_second();
    if !is_due_to_age || is_requested_after(world, old.since, now) {
        return None;
    }

    // The oldest certificate counts, so that a new member does not restart the wait.
    let since = if *certificates.issuer.as_ref()? == old.id {
        new.since
    } else {
        let reissued = certificates.leaf_certificates.iter().filter(|leaf| leaf.issuer == new.id);
        reissued.map(|leaf| leaf.since).min()?
    };
    let notice = world.policy.rotation_notice.min(elapsed(since, old.until) / 2);
    since.checked_add(notice).ok().filter(|due| since <= now && now < *due)
}

/// Returns how long clients get to load a new CA. A long window must not outlast the certificates that are being
/// replaced.
fn trust_window(world: &World, certificates: &Certificates, since: Timestamp) -> Duration {
    let expiry = certificates
        .expires()
        .into_iter()
        .chain(certificates.authority_expires())
        .filter(|end| *end > since)
        .min();

    match expiry {
        Some(expiry) => world.rotation_window().min(waited(since, expiry) / 2),
        None => world.rotation_window(),
    }
}

/// Drops an old CA, once members and clients have their new certificates.
fn retire(view: &View<'_>, side: Side, change: &CaChange) -> Option<Decision> {
    let certificates = view.world.certificates.get(side);
    let old = change.retiring.first()?;

    if let Some(holder) = pending_holder(view, side, change) {
        let message = format!("waiting for CA {} to issue the {side} certificate of {holder}", change.issuer);
        return Some(waiting(message, RECHECK_INTERVAL));
    }

    if postponed_until(view.world, side, view.now).is_some() {
        return None;
    }

    let message = format!("waiting for members and clients to load their new {side} certificates");
    let since = step_start(change, certificates);
    if let Some(wait) = wait_for_window(since, view.world.rotation_window(), view.now, message) {
        return Some(wait);
    }

    let mut steps = Vec::new();
    if side == Side::Client && change.replaces_managed_ca {
        // Once the CA is dropped, nothing shows that the user is still to be deleted.
        if view.world.desired.auth == Some(true) && view.world.auth.is_none() {
            return Some(waiting("waiting to read the etcd users".into(), RECHECK_INTERVAL));
        }
        steps.extend(delete_client_user(view.world));
    }
    steps.push(Step::DropAuthority { side, id: old.clone() });

    let reason = format!("removing the old {side} CA {old}, whose certificates are no longer in use");
    Some(Decision::act(operation(), steps, reason))
}

fn step_start(change: &CaChange, certificates: &Certificates) -> Timestamp {
    change
        .since
        .or_else(|| certificates.leaf_certificates.iter().map(|leaf| leaf.since).max())
        .or_else(|| Some(certificates.authorities.last()?.since))
        .unwrap_or_default()
}

/// Returns the steps that delete the administrator `client` that Quorate created. The user's CA may issue that name to
/// anyone.
fn delete_client_user(world: &World) -> Vec<Step> {
    let Some(store) = &world.auth else {
        return Vec::new();
    };
    let is_managed = store.roles.contains_key(&role_of(CLIENT));
    if store.operator == CLIENT || !is_managed {
        return Vec::new();
    }

    let mut steps = Vec::new();
    if store.users.contains_key(CLIENT) {
        steps.push(Step::Auth(AuthChange::UserDelete(CLIENT.into())));
    }
    steps.push(Step::Auth(AuthChange::RoleDelete(role_of(CLIENT))));
    steps
}

/// Returns why the issuing CA must be rotated, or `None` if it need not be.
fn rotation_reason(world: &World, newest: &Ca, now: Timestamp) -> Option<String> {
    if let Some(valid) = awaited(newest.since, now) {
        return Some(format!(
            "it is not valid before {valid:.0}, because it was created while a clock was ahead"
        ));
    }

    if has_open_request(world, newest, now) {
        return Some("a rotation was requested".into());
    }
    if now >= renewal(newest.since, newest.until) {
        return Some(format!("it is past two thirds of its lifetime and expires at {:.0}", newest.until));
    }

    None
}

/// Returns whether there is a rotation request that the newest CA does not satisfy.
fn has_open_request(world: &World, newest: &Ca, now: Timestamp) -> bool {
    // A CA dated in the future satisfies no request.
    let since = if newest.since > now {
        Timestamp::MIN
    } else {
        newest.since
    };
    is_requested_after(world, since, now)
}

/// Returns whether a rotation was requested after a certificate was created. Certificates have a resolution of one second, so one
/// from the same second satisfies the request. A request dated in the future could never be satisfied, and is ignored.
fn is_requested_after(world: &World, created: Timestamp, now: Timestamp) -> bool {
    world
        .desired
        .rotate
        .is_some_and(|requested_at| requested_at <= now && created.as_second() < requested_at.as_second())
}

/// Returns a holder whose certificate is missing or comes from an old CA.
fn pending_holder(view: &View<'_>, side: Side, change: &CaChange) -> Option<String> {
    let certificates = view.world.certificates.get(side);
    if let Some(leaf) = certificates
        .leaf_certificates
        .iter()
        .find(|leaf| change.retiring.contains(&leaf.issuer))
    {
        return Some(leaf.holder.clone());
    }

    tls_members(view, side)
        .find(|member| !certificates.leaf_certificates.iter().any(|leaf| leaf.holder == member.name.0))
        .map(|member| member.name.0.clone())
}

/// Returns the listed members that have a TLS listener on `side`.
fn tls_members<'v>(view: &'v View<'_>, side: Side) -> impl Iterator<Item = &'v Member> {
    view.listed_members()
        .filter_map(|entry| entry.member)
        .filter(move |member| member.transport.get(side).listen != Listen::Plain)
}

/// Returns whether the member was started with all CAs that it should trust.
fn trusts_all(world: &World, member: &Member, side: Side, certificates: &Certificates) -> bool {
    template::drift(world, member).is_none()
        && member.transport.get(side).trust.is_superset(&certificates.trusted())
}

/// The progress of a CA rotation.
pub(crate) struct Rotation {
    /// `Pending`, `Trust`, `Reissue` or `Drop`.
    pub step: &'static str,
    /// A description of the progress within the step.
    pub message: String,
}

/// Returns the progress of the CA rotation on `side`, or `None` if none is in progress.
pub(crate) fn rotation(view: &View<'_>, side: Side) -> Option<Rotation> {
    let certificates = view.world.certificates.get(side);
    let source = *view.world.desired.tls.get(side);
    let members = tls_members(view, side).count();

    if let Some(CaChange { issuer, retiring, is_switched, .. }) = change(view.world, side) {
        if !is_switched {
            let ready = tls_members(view, side)
                .filter(|member| trusts_all(view.world, member, side, certificates))
                .count();
            let message = format!(
                "{ready} of {members} members trust the new {side} CA {issuer}{}",
                describe_deadline(view, side, "ca.crt")
            );
            return Some(Rotation { step: "Trust", message });
        }

        let total = certificates.leaf_certificates.len();
        let reissued = certificates
            .leaf_certificates
            .iter()
            .filter(|leaf| !retiring.contains(&leaf.issuer))
            .count();
        let message = format!(
            "{reissued} of {total} {side} certificates are issued by the new CA {issuer}{}",
            describe_deadline(view, side, "certificates")
        );
        return Some(Rotation { step: "Reissue", message });
    }

    let issuer = certificates.authorities.last()?;
    if !source.under_tls() || view.world.is_imported_ca(&issuer.id) {
        return None;
    }

    let trusted = certificates.trusted();
    let done = tls_members(view, side)
        .filter(|member| member.transport.get(side).trust.is_subset(&trusted))
        .count();
    if done < members {
        let message = format!("{done} of {members} members trust only the new {side} CA {}", issuer.id);
        return Some(Rotation { step: "Drop", message });
    }

    if source != Source::Managed {
        return None;
    }

    let reason = rotation_reason(view.world, issuer, view.now)?;
    let desired = view.world.desired_size();
    let message = format!(
        "the {side} CA is due for rotation ({reason}), which waits until the cluster has {desired} healthy voters; it \
         has {}",
        view.healthy().count()
    );
    Some(Rotation { step: "Pending", message })
}

fn describe_deadline(view: &View<'_>, side: Side, files: &str) -> String {
    match postponed_until(view.world, side, view.now) {
        Some(due) => format!(", and clients must load their new {files} before {due:.0}"),
        None => String::new(),
    }
}

fn wait_for_window(since: Timestamp, window: Duration, now: Timestamp, message: String) -> Option<Decision> {
    let remaining = window.saturating_sub(waited(since, now));
    if remaining.is_zero() {
        return None;
    }

    Some(waiting(message, remaining.min(RECHECK_INTERVAL)))
}

fn operation() -> Operation {
    Operation::on_cluster(OperationKind::Roll)
}

fn step(step: Step, reason: String) -> Decision {
    Decision::act(operation(), vec![step], reason)
}

fn waiting(reason: String, requeue_after: Duration) -> Decision {
    Decision::Wait { on: WaitingOn::Certificates, operation: Some(operation()), reason, requeue_after }
}
