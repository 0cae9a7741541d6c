//! Models how a platform issues certificates, and which members can connect to each other as a result.
//!
//! A process trusts the CAs that it was started with. It reloads its own certificate for every connection, so
//! the current certificate always applies.

use quorate_plan::{
    Scheme, Side, Transport,
    certificates::{BACKDATED, Ca, DesiredLeaf, LeafFacts, Source, StoredCertificate, issued_at, leaf_due},
    transport::{CaId, Listen},
};

use crate::{
    effects::StepResult,
    etcd::Etcd,
    model::{Model, SimMember, at},
};

/// Returns whether `from` can connect to `to` at the URL in the member list. `holds` reports whether a
/// member's certificate is still valid.
fn dials(etcd: &Etcd, from: &SimMember, to: &SimMember, holds: &impl Fn(&SimMember) -> bool) -> bool {
    let Some(entry) = etcd.entry(to.uid) else {
        return true;
    };
    let (own, other) = (&from.started_with.peer, &to.started_with.peer);
    let trusts = |member: &SimMember, other: &SimMember| {
        let issuer = other.leaf.peer.as_ref().map(|leaf| &leaf.issuer);
        issuer.is_some_and(|issuer| member.started_with.peer.trust.contains(issuer))
    };
    match Scheme::from_url(&entry.url) {
        Scheme::Http => other.listen.has(Scheme::Http),
        Scheme::Https => {
            other.listen.has(Scheme::Https)
                && own.listen != Listen::Plain
                && trusts(from, to)
                && trusts(to, from)
                && holds(from)
                && holds(to)
        }
    }
}

/// Returns whether two processes can exchange messages, given their schemes, trusted CAs and certificate
/// expiry.
pub fn can_connect(etcd: &Etcd, member: &SimMember, other: &SimMember) -> bool {
    can_connect_if(etcd, member, other, |sim_member| {
        sim_member.expiry.leaf.min(sim_member.expiry.authority) > etcd.now
    })
}

/// Like [`can_connect`], with a custom check for whether a member's certificate is still valid.
pub fn can_connect_if(
    etcd: &Etcd,
    member: &SimMember,
    other: &SimMember,
    holds: impl Fn(&SimMember) -> bool,
) -> bool {
    member.uid == other.uid || (dials(etcd, member, other, &holds) && dials(etcd, other, member, &holds))
}

impl SimMember {
    /// Returns the peer URL for a scheme, whether or not the member listens on it.
    pub fn url(&self, scheme: Scheme) -> String {
        match scheme {
            Scheme::Http => format!("http://{}:2380", self.name),
            Scheme::Https => format!("https://{}:2383", self.name),
        }
    }

    /// Returns the peer URLs as the platform reports them.
    pub fn urls(&self) -> (String, Option<String>) {
        match self.transport.peer.listen {
            Listen::Plain => (self.url(Scheme::Http), None),
            Listen::Both => (self.url(Scheme::Http), Some(self.url(Scheme::Https))),
            Listen::Tls => (self.url(Scheme::Https), None),
        }
    }

    pub fn is_at(&self, url: &str) -> bool {
        [Scheme::Http, Scheme::Https].into_iter().any(|scheme| self.url(scheme) == url)
    }
}

impl Model {
    /// Reissues the certificates that are due. While faults are active, some are randomly delayed.
    pub fn renew_leaves(&mut self) {
        for index in 0..self.members.len() {
            let late = self.members[index].expiry.leaf < self.now + 10_000;
            if self.renews && (!self.faulty || late || self.rng.per_mille(600)) {
                self.renew_leaf(index);
            }
        }
        for side in Side::ALL {
            let none = StoredCertificate::Missing;
            let stored = self.client_leaf.get(side).clone().map_or(none, StoredCertificate::Leaf);
            if side == Side::Client
                && *self.desired.tls.get(side) == Source::Managed
                && let Some(leaf) = self.due(side, &stored)
            {
                *self.client_leaf.get_mut(side) = Some(leaf);
            }
        }
    }

    /// Reissues the certificates of one member, if they are due.
    pub fn renew_leaf(&mut self, index: usize) {
        for side in Side::ALL {
            if self.members[index].transport.get(side).listen == Listen::Plain {
                continue;
            }
            let stored = self.members[index]
                .leaf
                .get(side)
                .clone()
                .map_or(StoredCertificate::Missing, StoredCertificate::Leaf);
            if let Some(leaf) = self.due(side, &stored) {
                *self.members[index].leaf.get_mut(side) = Some(leaf);
                self.record_expiry(index);
                if stored != StoredCertificate::Missing {
                    self.coverage.hit("certificate reissued");
                }
            }
        }
    }

    /// Returns a replacement for `stored`, if it is due for reissue.
    fn due(&self, side: Side, stored: &StoredCertificate) -> Option<LeafFacts> {
        let issuer = self.certificates.get(side).issuer.clone()?;
        if self.certificates.get(side).problem.is_some() {
            return None;
        }
        let now = at(self.now);
        let desired = DesiredLeaf { issuer, names: [String::from("localhost")].into() };
        leaf_due(stored, &desired, now)?;
        Some(LeafFacts {
            issuer: desired.issuer,
            names: desired.names,
            not_before: now.checked_sub(BACKDATED).unwrap(),
            not_after: now.checked_add(self.policy.certificate_lifetime).unwrap(),
        })
    }

    /// Returns whether a member cannot start because a certificate is missing or unusable.
    pub fn lacks_certificates(&self, transport: &Transport, index: usize) -> bool {
        Side::ALL.into_iter().any(|side| {
            transport.get(side).listen != Listen::Plain
                && (self.members[index].leaf.get(side).is_none()
                    || self.certificates.get(side).problem.is_some())
        })
    }

    /// Returns the certificates as the planner observes them.
    pub fn observed_certificates(&self) -> quorate_plan::Sides<quorate_plan::certificates::Certificates> {
        let mut observed = self.certificates.clone();
        for side in Side::ALL {
            let of = |member: &SimMember| Some(member.leaf.get(side).as_ref()?.leaf(&member.name.0));
            let client = self.client_leaf.get(side).iter().map(|leaf| leaf.leaf("client"));
            observed.get_mut(side).leaf_certificates =
                self.members.iter().filter_map(of).chain(client).collect();
        }
        observed
    }

    pub fn add_authority(&mut self, side: Side) -> StepResult {
        let now = at(self.now);
        let id = CaId(format!("{side}-{}", self.now));
        let until = now.checked_add(self.policy.ca_lifetime).unwrap();
        let certificates = self.certificates.get_mut(side);
        let newest = certificates.authorities.last().map(|authority| authority.id.clone());
        if newest.is_some() && newest != certificates.issuer {
            return Ok(());
        }
        let since = issued_at(now.checked_sub(BACKDATED).unwrap());
        certificates.authorities.push(Ca { id: id.clone(), since, until });
        certificates.issuer.get_or_insert(id);
        self.coverage.hit("authority made");
        self.lost("authority: answer lost")
    }

    pub fn use_authority(&mut self, side: Side, id: &CaId) -> StepResult {
        self.certificates.get_mut(side).issuer = Some(id.clone());
        self.coverage.hit("authority signs");
        self.lost("authority: answer lost")
    }

    pub fn drop_authority(&mut self, side: Side, id: &CaId) -> StepResult {
        self.certificates
            .get_mut(side)
            .authorities
            .retain(|authority| authority.id != *id);
        self.coverage.hit("authority dropped");
        self.lost("authority: answer lost")
    }

    /// Ends the certificate faults: no CA becomes due for rotation, and no certificate is missing.
    pub fn clear_certificate_faults(&mut self) {
        self.policy.ca_lifetime = std::time::Duration::from_secs(150_000);
        let far = at(self.now).checked_add(self.policy.ca_lifetime).unwrap();
        self.desired.client_plaintext = false;
        for side in Side::ALL {
            let certificates = self.certificates.get_mut(side);
            certificates.problem = None;
            certificates.authorities.iter_mut().for_each(|authority| authority.until = far);
        }
        for index in 0..self.members.len() {
            self.record_expiry(index);
        }
    }

    pub fn lost(&mut self, description: &'static str) -> StepResult {
        self.lost_with_chance(50, description)
    }

    /// Like [`Self::lost`], for a call that is too rare to meet the usual chance.
    pub fn lost_with_chance(&mut self, per_mille: usize, description: &'static str) -> StepResult {
        if self.faulty && self.rng.per_mille(per_mille) {
            self.coverage.hit(description);
            return Err("the response was lost");
        }
        Ok(())
    }
}
