//! Updates the peer URLs in etcd's member list when peer TLS is enabled or disabled, or a host's address
//! changes.

use crate::{
    changes::template,
    decision::{Decision, Operation, OperationKind},
    step::Step,
    tls_migration::peer_scheme,
    transport::Scheme,
    view::{ListedMember, View},
    world::{Member, Membership, World},
};

/// Updates the peer URL of a member whose host has a new address. The member listens on all addresses of its
/// host.
pub(crate) fn follow_address(view: &View<'_>) -> Option<Decision> {
    if !view.world.assigns_hosts() {
        return None;
    }

    view.listed_members().find_map(|entry| update_address(view.world, entry))
}

fn update_address(world: &World, entry: &ListedMember<'_>) -> Option<Decision> {
    let member = entry.member?;
    let host = world.host_of(member)?;
    if member.is_at(&entry.listed.peer_urls) || host.problem.is_some() {
        return None;
    }

    let scheme = Scheme::from_url(entry.listed.peer_urls.first()?);
    let peer_url = member.peer_url_under(scheme)?.to_owned();

    let reason = format!(
        "the address of host {} changed; updating the peer URL of {} to {peer_url}",
        member.node, member.name
    );
    let step = Step::UpdatePeerUrl { name: member.name.clone(), id: entry.listed.id, peer_url };
    Some(Decision::act(Operation::on_cluster(OperationKind::Roll), vec![step], reason))
}

/// Switches the next peer URL to the desired scheme, once every member listens on it. Each update is read
/// back before the next.
pub(crate) fn update(view: &View<'_>) -> Option<Decision> {
    let scheme = peer_scheme(view.world)?;
    let all_listen = view
        .listed_members()
        .all(|entry| entry.member.is_some_and(|member| listens_on(view.world, member, scheme)));
    if !all_listen || view.healthy().count() < view.voters.len() {
        return None;
    }

    let remaining: Vec<_> = view
        .listed_members()
        .filter(|entry| !have_scheme(&entry.listed.peer_urls, scheme))
        .collect();
    let entry = remaining.first()?;
    let member = entry.member?;
    let peer_url = member.peer_url_under(scheme)?.to_owned();

    let reason = format!(
        "switching the peer URL of {} to {} ({} of {} remaining)",
        member.name,
        scheme.name(),
        remaining.len(),
        view.listed_members().count()
    );
    let step = Step::UpdatePeerUrl { name: member.name.clone(), id: entry.listed.id, peer_url };
    Some(Decision::act(Operation::on_cluster(OperationKind::Roll), vec![step], reason))
}

fn listens_on(world: &World, member: &Member, scheme: Scheme) -> bool {
    member.transport.peer.listen.has(scheme) && template::drift(world, member).is_none()
}

/// Describes the peer URLs that still have the old scheme, or returns `None` if there are none.
pub(crate) fn unfinished(world: &World) -> Option<String> {
    let scheme = peer_scheme(world)?;
    let Membership::Known(list) = &world.membership else {
        return None;
    };

    let remaining = list.iter().filter(|member| !have_scheme(&member.peer_urls, scheme)).count();
    if remaining == 0 {
        return None;
    }

    Some(format!(
        "{remaining} of {} peer URLs in the member list still have to be switched to {}",
        list.len(),
        scheme.name()
    ))
}

fn have_scheme(urls: &[String], scheme: Scheme) -> bool {
    urls.iter().all(|url| Scheme::from_url(url) == scheme)
}
