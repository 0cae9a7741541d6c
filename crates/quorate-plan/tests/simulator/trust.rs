//! The invariants of URL schemes, CAs and certificates, checked against the true state.

use jiff::Timestamp;
use quorate_plan::{
    Policy, Scheme, Side, Transport,
    certificates::Source,
    elapsed, quorum,
    transport::{CaId, Channel, Listen},
};

use crate::{
    certificates::can_connect_if,
    etcd::{Etcd, UNMANAGED_PEER_URL},
    invariants::{Violation, members, require},
    model::{Model, SimMember, at},
};

/// Checks that no TLS switch or CA rotation cuts a member off from its peers or clients.
pub fn check_connectivity(model: &Model, etcd: &Etcd) -> Result<(), Violation> {
    for entry in etcd.entries.iter().filter(|entry| entry.url != UNMANAGED_PEER_URL) {
        let unresponsive =
            members(model).find(|member| !member.transport.peer.listen.has(Scheme::from_url(&entry.url)));
        require(unresponsive.is_none(), "every listed URL has a scheme that all members have", || {
            format!(
                "{} is listed, and {} has no such scheme",
                entry.url,
                unresponsive.map_or("", |member| &member.name.0)
            )
        })?;
    }
    let up: Vec<_> = members(model).filter(|member| member.joined).collect();
    let valid = |member: &SimMember| model.renewal_blocked.excuses(member, model.now);
    // Two invariants share this precondition, which is rarely true, so it is checked only once.
    if disconnected_pair(etcd, &up, valid).is_some() {
        let healthy: Vec<_> =
            up.iter().filter(|item| etcd.voter(item.uid) && !item.lost()).copied().collect();
        let (trusting, needed) = (trusting(etcd, &healthy, valid), quorum(etcd.voters()));
        let few = healthy.len() >= needed && trusting < needed;
        require(!few, "mutually trusting healthy voters are a quorum", || {
            format!("{} of {} voters are up, and {trusting} trust each other", healthy.len(), etcd.voters())
        })?;
        let apart = disconnected_pair(etcd, &up, |_| true);
        require(apart.is_none(), "members that are up talk to each other", || {
            format!("{:?} do not talk to each other", apart.map(|(one, other)| (&one.name.0, &other.name.0)))
        })?;
    }
    let reach = |scheme| up.iter().all(|member| member.started_with.client.listen.has(scheme));
    require(reach(Scheme::Http) || reach(Scheme::Https), "clients reach all members under one scheme", || {
        "some members listen only on plaintext and others only on TLS".into()
    })
}

/// Returns two members of `up` that cannot connect to each other.
fn disconnected_pair<'p>(
    etcd: &Etcd,
    up: &[&'p SimMember],
    valid: impl Fn(&SimMember) -> bool,
) -> Option<(&'p SimMember, &'p SimMember)> {
    up.iter().enumerate().find_map(|(index, one)| {
        let other = up[index + 1..].iter().find(|other| !can_connect_if(etcd, one, other, &valid))?;
        Some((*one, *other))
    })
}

/// Returns the size of the largest group in `up` whose members all trust each other.
fn trusting(etcd: &Etcd, up: &[&SimMember], valid: impl Fn(&SimMember) -> bool) -> usize {
    // For each member, a bit mask of the members that it can connect to.
    let ties = |member: &SimMember| {
        let talks = |other: &SimMember| u32::from(can_connect_if(etcd, member, other, &valid));
        up.iter().enumerate().fold(0, |ties, (at, other)| ties | talks(other) << at)
    };
    let ties: Vec<u32> = up.iter().map(|item| ties(item)).collect();
    let is_connected =
        |group: &u32| (0..up.len()).all(|index| group >> index & 1 == 0 || ties[index] & group == *group);
    (0..1 << up.len())
        .filter(is_connected)
        .map(u32::count_ones)
        .max()
        .unwrap_or_default() as usize
}

/// Checks that a CA may become the issuer.
pub fn used(model: &Model, side: Side, id: &CaId, all: impl Fn() -> String) -> Result<(), Violation> {
    let stranger = members(model).find(|member| {
        let channel = |transport: &Transport| transport.get(side).clone();
        let trusts = |channel: Channel| channel.listen == Listen::Plain || channel.trust.contains(id);
        !trusts(channel(&member.transport)) || member.joined && !trusts(channel(&member.started_with))
    });
    require(stranger.is_none(), "everybody trusts who signs", &all)?;
    let known = model
        .certificates
        .get(side)
        .authorities
        .iter()
        .find(|authority| authority.id == *id);
    require(known.is_some_and(|item| has_propagated(model, item.since)), "clients get the time to fetch", all)
}

/// Checks that a CA may be dropped.
pub fn dropped(model: &Model, side: Side, id: &CaId, all: impl Fn() -> String) -> Result<(), Violation> {
    let observed = model.observed_certificates();
    let leaves = &observed.get(side).leaf_certificates;
    let signs = observed.get(side).issuer.as_ref() == Some(id);
    let left = signs || leaves.iter().any(|leaf| leaf.issuer == *id);
    require(!left, "nothing is left that it signed", &all)?;
    let all_propagated = leaves.iter().all(|leaf| has_propagated(model, leaf.since));
    require(all_propagated, "clients get the time to fetch", all)
}

/// Returns whether the policy's `has_propagated` time has passed since `since`.
fn has_propagated(model: &Model, since: Timestamp) -> bool {
    elapsed(since, at(model.now)) >= Policy::default().propagation_delay
}

/// Checks that a member's TLS settings stay unchanged while the corresponding certificates are unusable.
pub fn secrets(
    model: &Model,
    index: usize,
    desired: &Transport,
    all: impl Fn() -> String,
) -> Result<(), Violation> {
    let touched = Side::ALL.into_iter().any(|side| {
        model.certificates.get(side).problem.is_some()
            && *model.desired.tls.get(side) == Source::Managed
            && model.members[index].transport.get(side) != desired.get(side)
    });
    require(!touched, "hands off while certificates are missing", all)
}
