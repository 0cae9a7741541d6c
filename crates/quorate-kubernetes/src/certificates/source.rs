//! What the certificates of one side are made from: the cluster's own authorities, or Secrets that others keep.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use kube::ResourceExt;
use quorate_api::Tls;
use quorate_etcd::{Identity, OperatorIdentity};
use quorate_pki::{Authorities, Issued};
use quorate_plan::{
    Side,
    certificates::LeafFacts,
    transport::{AuthorityId, Listen},
};

use super::{ClusterCertificates, entries::Files};
use crate::{cache::cached::MemberView, render::Held};

/// What the certificates of one side are made from.
#[derive(Debug, Default)]
pub(super) struct CertificateSource {
    /// Whom to trust, who signs, and what is wrong.
    pub(super) authorities: Authorities,
    /// Of others: what all members show each other or clients, where nobody signs here.
    pub(super) members: Option<(LeafFacts, Issued)>,
    /// Of others: what clients show, where nobody signs here.
    pub(super) clients: Option<(LeafFacts, Issued)>,
    /// Whom every member trusts that listens under TLS; `None` while none does. What another one signed would be refused.
    pub(super) trusted: Option<BTreeSet<AuthorityId>>,
    /// Whom any of them trusts.
    pub(super) ever_trusted: BTreeSet<AuthorityId>,
    /// Whether others keep it.
    pub(super) given: bool,
    /// What fails with what members show, in words.
    pub(super) shortcoming: Option<String>,
}

impl CertificateSource {
    /// Whether every member takes what an authority signed.
    pub(super) fn may_use(&self, issuer: &AuthorityId) -> bool {
        self.trusted.as_ref().is_none_or(|trusted| trusted.contains(issuer))
    }

    /// Whether a member's Secret holds another certificate than the one that others made.
    pub(super) fn hands_on_another(&self, held: &Held, side: Side) -> bool {
        let Some((facts, issued)) = &self.members else { return false };
        let same = Files::of_member(side).of(held).is_some_and(|own| own.certificate == issued.certificate);
        !same && self.may_use(&facts.issuer)
    }

    /// What the operator talks to members with, which may be what is `kept`: one that is signed now by somebody whom not
    /// every member trusts would be refused.
    pub(super) fn operator_identity(self, kept: Option<Identity>) -> OperatorIdentity {
        let signs = self.authorities.issuer().is_some_and(|issuer| self.may_use(issuer.id()));
        match kept {
            _ if signs && !self.given => OperatorIdentity::Signed(Box::new(self.authorities)),
            Some(kept) => OperatorIdentity::Kept(kept),
            None => OperatorIdentity::Nothing,
        }
    }

    /// Notes whom members trust on a side.
    fn among(mut self, members: &[Arc<MemberView>], side: Side) -> Self {
        let channels = members
            .iter()
            .filter(|one| !one.object.spec.discarded)
            .map(|one| one.object.spec.transport.get(side))
            .filter(|channel| channel.listen != Listen::Plain);
        for channel in channels {
            self.ever_trusted.extend(channel.trust.iter().cloned());
            self.trusted = Some(match self.trusted {
                Some(all) => all.intersection(&channel.trust).cloned().collect(),
                None => channel.trust.clone(),
            });
        }
        self
    }
}

impl ClusterCertificates<'_> {
    /// Reads what the certificates of a side are made from, from Secrets as they were at most so long ago. What can't be read
    /// or used is told as a problem: members that run need none of it.
    pub(super) async fn source(&self, side: Side, age: Duration) -> CertificateSource {
        let source = match Tls::given(self.cluster.spec.tls.as_ref(), side) {
            Some(place) => self.external(side, &place, age).await,
            None => {
                let authorities = self.authorities(side, age).await;
                CertificateSource { authorities, ..CertificateSource::default() }
            }
        };
        let members = self.secrets.writer.stores.members_of(&self.namespace(), &self.cluster.name_any());
        source.among(&members, side)
    }
}
