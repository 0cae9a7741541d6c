//! The source of a cluster's peer or client certificates: its own CAs, or external Secrets.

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

use super::{ClusterCertificates, entries::EntryNames};
use crate::{cache::cached::MemberView, render::SecretData};

/// The source of the certificates of one side (peer or client).
#[derive(Debug, Default)]
pub(super) struct CertificateSource {
    /// The trusted CAs, the signing CA, and any problem with them.
    pub(super) authorities: Authorities,
    /// The external certificate that all members present. `None` if the operator issues them.
    pub(super) members: Option<(LeafFacts, Issued)>,
    /// The external certificate that clients present. `None` if the operator issues it.
    pub(super) clients: Option<(LeafFacts, Issued)>,
    /// The CAs that every TLS member trusts, or `None` if no member uses TLS. Some member would reject a
    /// certificate from any other CA.
    pub(super) trusted: Option<BTreeSet<AuthorityId>>,
    /// The CAs that at least one member trusts.
    pub(super) trusted_by_any: BTreeSet<AuthorityId>,
    /// Whether the source is external.
    pub(super) is_external: bool,
    /// A warning about features that do not work with the members' certificate.
    pub(super) warning: Option<String>,
}

impl CertificateSource {
    /// Returns whether every member accepts certificates signed by `issuer`.
    pub(super) fn all_members_trust(&self, issuer: &AuthorityId) -> bool {
        self.trusted.as_ref().is_none_or(|trusted| trusted.contains(issuer))
    }

    /// Returns whether a member's Secret lacks the external certificate although every member trusts its CA.
    pub(super) fn needs_external_copy(&self, data: &SecretData, side: Side) -> bool {
        let Some((facts, issued)) = &self.members else { return false };
        let same = EntryNames::of_member(side)
            .of(data)
            .is_some_and(|current| current.certificate == issued.certificate);
        !same && self.all_members_trust(&facts.issuer)
    }

    /// Returns the identity with which the operator connects to members. Falls back to the stored identity,
    /// `stored`, if the source is external or some member does not trust the signing CA yet.
    pub(super) fn operator_identity(self, stored: Option<Identity>) -> OperatorIdentity {
        let signs = self.authorities.issuer().is_some_and(|issuer| self.all_members_trust(issuer.id()));
        match stored {
            _ if signs && !self.is_external => OperatorIdentity::Signed(Box::new(self.authorities)),
            Some(stored) => OperatorIdentity::Kept(stored),
            None => OperatorIdentity::Nothing,
        }
    }

    /// Records which CAs the members trust on this side.
    fn with_member_trust(mut self, members: &[Arc<MemberView>], side: Side) -> Self {
        let channels = members
            .iter()
            .filter(|member| !member.object.spec.discarded)
            .map(|member| member.object.spec.transport.get(side))
            .filter(|channel| channel.listen != Listen::Plain);
        for channel in channels {
            self.trusted_by_any.extend(channel.trust.iter().cloned());
            self.trusted = Some(match self.trusted {
                Some(all) => all.intersection(&channel.trust).cloned().collect(),
                None => channel.trust.clone(),
            });
        }
        self
    }
}

impl ClusterCertificates<'_> {
    /// Reads the peer or client certificate source from Secrets that were cached at most `age` ago. A failure
    /// is recorded as a problem instead of being returned, because running members do not depend on the
    /// source.
    pub(super) async fn source(&self, side: Side, age: Duration) -> CertificateSource {
        let source = match Tls::external_source(self.cluster.spec.tls.as_ref(), side) {
            Some(location) => self.external(side, &location, age).await,
            None => {
                let authorities = self.authorities(side, age).await;
                CertificateSource { authorities, ..CertificateSource::default() }
            }
        };
        let members = self.secrets.writer.stores.members_of(&self.namespace(), &self.cluster.name_any());
        source.with_member_trust(&members, side)
    }
}
