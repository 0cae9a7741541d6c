//! TLS and authentication become weaker only because the spec says so.
//!
//! A cluster keeps the setting that its spec omits. The members show that setting, but a restore or a disaster can
//! remove all of them, so it is also [recorded](SecurityRecord). An absence is never evidence for plaintext.

use crate::{
    certificates::Source,
    probe_errors::Login,
    transport::{Channel, Listen, Side, Sides, Transport},
    world::{Desired, Member, SecurityRecord, World},
};

/// What is known about how a cluster listens for peers, or for clients.
#[derive(Debug, Clone, Default)]
pub struct Listeners {
    /// Whether the cluster has formed.
    pub is_formed: bool,
    /// The listeners of the members.
    pub members: Vec<Listen>,
    /// The listeners that are recorded on volumes which have no member, or were adopted.
    pub volumes: Vec<Listen>,
    /// See [`SecurityRecord::plaintext`].
    pub was_plaintext: bool,
}

/// Returns the source of the peer or client certificates. The spec (`requested`) decides. If it names no source, only
/// a cluster that is known to run in plaintext does without TLS.
pub fn tls_source(requested: Option<Source>, listeners: &Listeners) -> Source {
    // The member list on such volumes has `https` URLs, and the members must listen there before the URLs can be changed.
    let adopts_tls = !listeners.is_formed && uses_tls(&listeners.volumes);

    match requested {
        Some(Source::None) if adopts_tls => Source::Managed,
        Some(requested) => requested,
        None if runs_in_plaintext(listeners) => Source::None,
        None => Source::Managed,
    }
}

fn runs_in_plaintext(Listeners { members, volumes, was_plaintext, .. }: &Listeners) -> bool {
    if members.is_empty() && volumes.is_empty() {
        return *was_plaintext;
    }

    !uses_tls(members) && !uses_tls(volumes)
}

fn uses_tls(listeners: &[Listen]) -> bool {
    listeners.iter().any(|listen| *listen != Listen::Plain)
}

/// Returns the listeners that the spec asks for, without the CAs to trust.
pub fn desired_listeners(desired: &Desired) -> Transport {
    Transport::each(|side| {
        let listen = match (desired.tls.get(side), side) {
            (Source::None, _) => Listen::Plain,
            (_, Side::Client) if desired.client_plaintext => Listen::Both,
            _ => Listen::Tls,
        };
        Channel { listen, ..Channel::default() }
    })
}

/// Returns whether restored data must have authentication enabled before it serves, whatever the backup says.
pub fn requires_auth(desired: &Desired, record: SecurityRecord) -> bool {
    desired.auth.unwrap_or(record.is_auth_enabled)
}

/// Returns whether a member is known to accept TLS clients without a certificate, which proves that `serverOnly` was found
/// to be safe. A member with an unknown template is only assumed to follow the spec.
pub(crate) fn has_begun_server_only(world: &World) -> bool {
    let mut known = world.members.iter().filter(|member| !member.has_unknown_template);
    known.any(|member| member.server_only && !member.data.is_absent())
}

/// Returns whether authentication is enabled, according to the best evidence.
pub(crate) fn is_auth_enabled(world: &World) -> bool {
    match &world.auth {
        Some(store) => store.enabled,
        None if world.missing_role.is_some() => true,
        // etcd would deny an operator that has no user, so the record must be of other data.
        None if world.login == Login::Anonymous => false,
        None => world.configurations.security.is_auth_enabled,
    }
}

/// Returns whether the spec asks for authentication that is not known to be enabled.
pub(crate) fn is_auth_pending(world: &World) -> bool {
    world.desired.auth == Some(true) && !is_auth_enabled(world)
}

/// Returns the record that matches the observation. What cannot be observed keeps its recorded value.
pub(crate) fn next_record(world: &World) -> SecurityRecord {
    let mut record = world.configurations.security;
    record.has_admitted_clients = has_admitted_clients(world);
    if world.record.cluster_id.is_none() {
        return record;
    }

    let successor = world.successor.as_ref().and_then(|successor| successor.member.as_ref());
    let members: Vec<&Member> = world.members.iter().chain(successor).collect();
    if !members.is_empty() {
        record.plaintext = Sides::each(|side| {
            members.iter().all(|member| member.transport.get(side).listen == Listen::Plain)
        });
    }

    if let Some(store) = &world.auth {
        record.is_auth_enabled = store.enabled;
    }

    record
}

/// See [`SecurityRecord::has_admitted_clients`].
fn has_admitted_clients(world: &World) -> Option<bool> {
    if world.record.cluster_id.is_none() {
        return (world.desired.auth == Some(true)).then_some(false);
    }
    if !is_auth_pending(world) {
        return None;
    }

    let is_in_service = |member: &Member| member.report.is_some() && !member.awaits_service;
    let is_serving = world.members.iter().any(is_in_service);
    world
        .configurations
        .security
        .has_admitted_clients
        .or(is_serving.then_some(true))
}
