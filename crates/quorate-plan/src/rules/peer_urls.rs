//! The peer URLs in etcd's member list, while members move between plain text and TLS, and when a host gets another address.

use crate::{
    changes::tls_migration::peer_scheme,
    decision::{Decision, Operation, OperationKind},
    step::Step,
    transport::Scheme,
    view::View,
    world::{Incarnation, Membership, World},
};

/// Tells etcd where a member is reached whose host has another address now. It listens on all of them.
pub fn follow_address(view: &View<'_>) -> Option<Decision> {
    view.seats().find_map(|seat| {
        let one = seat.incarnation.filter(|one| !one.is_at(&seat.listed.peer_urls))?;
        view.world.hosts.iter().find(|host| host.name == one.node && host.trouble.is_none())?;
        let peer_url = one.peer_url_under(Scheme::of(seat.listed.peer_urls.first()?))?.to_owned();
        let reason =
            format!("{} has another address: peers shall reach {} at {peer_url}", one.node, one.name);
        let step = Step::UpdatePeerUrl { name: one.name.clone(), id: seat.listed.id, peer_url };
        Some(Decision::act(Operation::on_cluster(OperationKind::Roll), vec![step], reason))
    })
}

/// Tells etcd the next URL, once every member listens there; one at a time, and each is read back.
pub fn update(view: &View<'_>) -> Option<Decision> {
    let scheme = peer_scheme(view.world)?;
    let listens = |one: &Incarnation| one.transport.peer.listen.has(scheme) && one.behind.is_none();
    let all = view.seats().all(|seat| seat.incarnation.is_some_and(listens));
    if !all || view.healthy().count() < view.voters.len() {
        return None;
    }
    let left: Vec<_> = view.seats().filter(|seat| !under(&seat.listed.peer_urls, scheme)).collect();
    let seat = left.first()?;
    let one = seat.incarnation?;
    let peer_url = one.peer_url_under(scheme)?.to_owned();
    let reason = format!(
        "every member listens under {}: its peers shall reach {} there ({} of {} are still to be moved)",
        scheme.name(),
        one.name,
        left.len(),
        view.seats().count()
    );
    let step = Step::UpdatePeerUrl { name: one.name.clone(), id: seat.listed.id, peer_url };
    Some(Decision::act(Operation::on_cluster(OperationKind::Roll), vec![step], reason))
}

/// What is left of a move between two rounds, in words; `None` when etcd's list is as the spec says.
pub fn unfinished(world: &World) -> Option<String> {
    let scheme = peer_scheme(world)?;
    let Membership::Known(list) = &world.membership else { return None };
    let left = list.iter().filter(|one| !under(&one.peer_urls, scheme)).count();
    (left > 0).then(|| {
        format!("{left} of {} peer URLs in etcd's list are still to become {}", list.len(), scheme.name())
    })
}

fn under(urls: &[String], scheme: Scheme) -> bool {
    urls.iter().all(|url| Scheme::of(url) == scheme)
}
