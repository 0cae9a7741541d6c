//! Updates the peer URLs in etcd's member list when peer TLS is enabled or disabled, or a host's address
//! changes.

use crate::{
    changes::template,
    decision::{Decision, Operation, OperationKind},
    step::Step,
    tls_migration::peer_scheme,
    transport::Scheme,
    view::View,
    world::{Incarnation, Membership, World},
};

/// Updates the peer URL of a member whose host has a new address. The member listens on all addresses of its
/// host.
pub fn follow_address(view: &View<'_>) -> Option<Decision> {
    view.listed_members().find_map(|entry| {
        let member = entry.incarnation.filter(|member| !member.is_at(&entry.listed.peer_urls))?;
        view.world
            .host_of(member)
            .filter(|host| view.world.assigns_hosts() && host.trouble.is_none())?;
        let peer_url = member.peer_url_under(Scheme::of(entry.listed.peer_urls.first()?))?.to_owned();
        let reason = format!(
            "the address of host {} changed; updating the peer URL of {} to {peer_url}",
            member.node, member.name
        );
        let step = Step::UpdatePeerUrl { name: member.name.clone(), id: entry.listed.id, peer_url };
        Some(Decision::act(Operation::on_cluster(OperationKind::Roll), vec![step], reason))
    })
}

/// Switches the next peer URL to the desired scheme, once every member listens on it. Each update is read
/// back before the next.
pub fn update(view: &View<'_>) -> Option<Decision> {
    let scheme = peer_scheme(view.world)?;
    let listens = |member: &Incarnation| {
        member.transport.peer.listen.has(scheme) && template::drift(view.world, member).is_none()
    };
    let all = view.listed_members().all(|entry| entry.incarnation.is_some_and(listens));
    if !all || view.healthy().count() < view.voters.len() {
        return None;
    }
    let left: Vec<_> = view
        .listed_members()
        .filter(|entry| !under(&entry.listed.peer_urls, scheme))
        .collect();
    let entry = left.first()?;
    let member = entry.incarnation?;
    let peer_url = member.peer_url_under(scheme)?.to_owned();
    let reason = format!(
        "switching the peer URL of {} to {} ({} of {} remaining)",
        member.name,
        scheme.name(),
        left.len(),
        view.listed_members().count()
    );
    let step = Step::UpdatePeerUrl { name: member.name.clone(), id: entry.listed.id, peer_url };
    Some(Decision::act(Operation::on_cluster(OperationKind::Roll), vec![step], reason))
}

/// Describes the peer URLs that still have the old scheme, or returns `None` if there are none.
pub fn unfinished(world: &World) -> Option<String> {
    let scheme = peer_scheme(world)?;
    let Membership::Known(list) = &world.membership else {
        return None;
    };
    let left = list.iter().filter(|member| !under(&member.peer_urls, scheme)).count();
    (left > 0).then(|| {
        format!(
            "{left} of {} peer URLs in the member list still have to be switched to {}",
            list.len(),
            scheme.name()
        )
    })
}

fn under(urls: &[String], scheme: Scheme) -> bool {
    urls.iter().all(|url| Scheme::of(url) == scheme)
}
