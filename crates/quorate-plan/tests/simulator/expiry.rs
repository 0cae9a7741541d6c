//! Models the expiry of certificates and CAs, and the faults that can delay their renewal.

use quorate_plan::{
    certificates::Source,
    divergence::{Divergence, Outcome},
    transport::Listen,
};

use crate::{
    etcd::{Etcd, UNMANAGED_PEER_URL},
    model::{Model, SimMember},
};

/// The expiry times of a member's peer certificate and its CA.
#[derive(Clone, Copy, Default)]
pub struct Expiry {
    pub leaf: i64,
    /// The expiry time of the issuing CA.
    pub authority: i64,
}

/// When the renewal of certificates and of CAs was last blocked.
#[derive(Clone, Copy, Default)]
pub struct RenewalBlocked {
    pub leaves: i64,
    pub authorities: i64,
}

/// How long before expiry a renewal must have been unblocked for the expiry to count as a bug, in ms.
const FREE: RenewalBlocked = RenewalBlocked { leaves: 10_000, authorities: 20_000 };

impl RenewalBlocked {
    /// Returns whether a member's peer certificate is valid, or expired only because of an injected fault.
    pub fn excuses(self, member: &SimMember, now: i64) -> bool {
        let excused = |end: i64, last: i64, free: i64| end > now || last + free > end;
        excused(member.expiry.leaf, self.leaves, FREE.leaves)
            && excused(member.expiry.authority, self.authorities, FREE.authorities)
    }
}

impl Model {
    /// Returns whether a rolling update is blocked by something other than an unhealthy member.
    fn is_rollout_blocked(&self, etcd: &Etcd) -> bool {
        let differ = |known: &Divergence| matches!(known.outcome, Outcome::Differ(_));
        // A scale-out comes first, and waits for as long as another learner is listed.
        let cannot_scale_out = etcd.voters() < self.desired.size.get()
            && etcd.entries.iter().any(|entry| entry.url == UNMANAGED_PEER_URL);

        self.comparisons.known.as_ref().is_some_and(differ) || self.waits_for_pods(etcd) || cannot_scale_out
    }

    pub fn record_expiry(&mut self, index: usize) {
        let Some(leaf) = &self.members[index].leaf.peer else {
            return;
        };
        let signer = self
            .certificates
            .peer
            .authorities
            .iter()
            .find(|authority| authority.id == leaf.issuer);
        let authority = signer.map_or(0, |item| item.until.as_millisecond());
        self.members[index].expiry = Expiry { leaf: leaf.not_after.as_millisecond(), authority };
    }

    /// Records whether renewals are currently blocked. A CA lasts years in production but only seconds here,
    /// so anything that delays a rolling update counts as blocking its rotation.
    pub fn record_blocked_renewals(&mut self, etcd: &Etcd) {
        let now = self.now;
        let peer = &self.certificates.peer;
        if peer.problem.is_some() || now < self.down_until {
            self.renewal_blocked = RenewalBlocked { leaves: now, authorities: now };
        }
        let unhealthy = |member: &SimMember| etcd.entry(member.uid).is_some() && member.healthy_at < now;
        let shows =
            |member: &SimMember| member.leaf.peer.is_some() && member.transport.peer.listen != Listen::Plain;
        let expired =
            |member: &SimMember| shows(member) && member.expiry.leaf.min(member.expiry.authority) <= now;
        if self.desired.paused
            || self.desired.tls.peer != Source::Managed
            || self.is_rollout_blocked(etcd)
            || peer.authorities.len() > 1
            || self.members.iter().any(unhealthy) && !self.members.iter().any(expired)
        {
            self.renewal_blocked.authorities = now;
        }
    }
}
