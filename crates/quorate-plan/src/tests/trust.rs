//! Test fixtures with certificates, for the TLS and CA rotation tests.

use super::builder::*;
use crate::{
    Decision, Draining, Member, MemberTemplate, Scheme, Side, Step, Transport, World,
    certificates::{Ca, Certificates, Leaf, Source},
    transport::{CaId, Channel, Listen},
};

pub(crate) fn id(name: &str) -> CaId {
    CaId(name.to_owned())
}

/// Returns a CA that was created `seconds` ago and is valid for another million seconds.
pub(crate) fn authority(name: &str, seconds: i64) -> Ca {
    Ca { id: id(name), since: ago(seconds), until: second(NOW + 1_000_000) }
}

pub(crate) fn leaf(holder: &str, issuer: &str, seconds: i64) -> Leaf {
    Leaf { holder: holder.into(), issuer: id(issuer), since: ago(seconds), until: second(NOW + 10_000) }
}

pub(crate) fn peer_url(serial: u64, scheme: Scheme) -> String {
    match scheme {
        Scheme::Http => url(serial),
        Scheme::Https => format!("https://{serial}:2383"),
    }
}

/// Sets the listeners and trusted CAs of a member for both peer and client connections.
pub(crate) fn listens(member: &mut Member, listen: Listen, trust: &[&str]) {
    let trust = if listen == Listen::Plain {
        Default::default()
    } else {
        trust.iter().map(|item| id(item)).collect()
    };
    let channel = Channel { listen, trust };
    set_transport(member, &Transport { peer: channel.clone(), client: channel });
}

/// Sets a member's transport and the matching peer URLs.
pub(crate) fn set_transport(member: &mut Member, transport: &Transport) {
    let serial = (0..20).find(|n| name(*n) == member.name).unwrap();
    let of = |scheme| peer_url(serial, scheme);
    (member.peer_url, member.second_peer_url) = match transport.peer.listen {
        Listen::Plain => (of(Scheme::Http), None),
        Listen::Both => (of(Scheme::Http), Some(of(Scheme::Https))),
        Listen::Tls => (of(Scheme::Https), None),
    };
    member.transport = transport.clone();
}

#[allow(missing_docs, reason = "the names are self-explanatory")]
impl World {
    /// Enables peer and client TLS with the managed CA `1a2b`.
    pub fn managed(self) -> Self {
        self.with(|world| {
            for side in Side::ALL {
                *world.desired.tls.get_mut(side) = Source::Managed;
                *world.certificates.get_mut(side) = Certificates {
                    authorities: vec![authority("1a2b", 1000)],
                    issuer: Some(id("1a2b")),
                    ..Certificates::default()
                };
            }
            world.issue("1a2b");
        })
    }

    /// Disables TLS in the spec.
    pub fn disabled(self) -> Self {
        self.with(|world| world.desired.tls = Default::default())
    }

    /// Gives every member certificates that `issuer` issued long ago.
    pub fn issue(&mut self, issuer: &str) {
        let holders: Vec<_> = self.members.iter().map(|member| member.name.0.clone()).collect();
        for side in Side::ALL {
            self.certificates.get_mut(side).leaf_certificates =
                holders.iter().map(|holder| leaf(holder, issuer, 900)).collect();
        }
    }

    /// Sets the listeners of all members, and makes them trust `1a2b`.
    pub fn all(self, listen: Listen) -> Self {
        self.with(|world| {
            world.members.iter_mut().for_each(|member| listens(member, listen, &["1a2b"]));
        })
    }

    /// Sets the listeners of one member, and makes it trust `1a2b`.
    pub fn one(self, serial: u64, listen: Listen) -> Self {
        self.change(serial, |member| listens(member, listen, &["1a2b"]))
    }

    /// Switches these members' peer URLs in the member list to `https`.
    pub fn https(self, serials: impl IntoIterator<Item = u64>) -> Self {
        self.with(|world| {
            for serial in serials {
                let index = world.list().iter().position(|item| item.name == name(serial).0).unwrap();
                world.list()[index].peer_urls = vec![peer_url(serial, Scheme::Https)];
            }
        })
    }

    /// Returns the cluster with peer and client TLS fully rolled out.
    pub fn secured(self) -> Self {
        let count = self.members.len() as u64;
        self.managed().all(Listen::Tls).https(1..=count)
    }

    /// Returns the member template in the next step.
    pub fn template(&self) -> MemberTemplate {
        match self.decide().steps() {
            [Step::Recreate { config: template, .. } | Step::Reserve { config: template, .. }, ..] => {
                template.template().clone()
            }
            other => panic!("{other:?}"),
        }
    }

    /// Applies a decision instantly and without failures.
    pub(crate) fn apply_decision(&mut self, decision: &Decision) {
        for step in decision.steps() {
            let member = self.members.iter_mut().find(|member| member.name.0 == step.member());
            match (step, member) {
                (Step::Drain { .. }, Some(member)) => member.draining = Some(Draining::seen(ago(10))),
                (Step::Undrain { .. }, Some(member)) => member.draining = None,
                (Step::Recreate { config: template, .. }, Some(one)) => {
                    set_transport(one, &template.transport);
                }
                (Step::MoveLeader { to, .. }, _) => {
                    for report in self.members.iter_mut().filter_map(|member| member.report.as_mut()) {
                        report.leader = Some(*to);
                    }
                }
                (Step::UpdatePeerUrl { id, peer_url, .. }, _) => {
                    self.list().iter_mut().filter(|item| item.id == *id).for_each(|item| {
                        item.peer_urls = vec![peer_url.clone()];
                    });
                }
                (Step::AddAuthority { side }, _) => {
                    let certificates = self.certificates.get_mut(*side);
                    let created = authority(&format!("{:04x}", certificates.authorities.len() + 0xb00), 0);
                    certificates.issuer.get_or_insert_with(|| created.id.clone());
                    certificates.authorities.push(created);
                }
                (Step::UseAuthority { side, id }, _) => {
                    let certificates = self.certificates.get_mut(*side);
                    certificates.issuer = Some(id.clone());
                    certificates
                        .leaf_certificates
                        .iter_mut()
                        .for_each(|leaf| leaf.issuer = id.clone());
                }
                (Step::DropAuthority { side, id }, _) => {
                    self.certificates
                        .get_mut(*side)
                        .authorities
                        .retain(|authority| authority.id != *id);
                }
                (step, _) => panic!("unexpected step in a TLS change: {step:?}"),
            }
        }
    }
}
