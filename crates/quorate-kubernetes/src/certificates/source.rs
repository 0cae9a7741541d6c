//! The source of a cluster's peer or client certificates: its own CAs, or external Secrets.

use std::{collections::BTreeSet, sync::Arc};

use quorate_etcd::{Identity, OperatorIdentity};
use quorate_pki::{CaSet, Certificate, Issued};
use quorate_plan::{
    OPERATOR, Side,
    auth::CLIENT,
    certificates::{CaChange, LeafFacts},
    transport::{CaId, Listen},
};

use super::entries::EntryNames;
use crate::{cache::cached::MemberView, render::SecretData};

/// The source of the certificates of one side (peer or client).
#[derive(Debug, Default)]
pub(super) struct CertificateSource {
    /// The trusted CAs, the signing CA, and any problem with them.
    pub(super) authorities: CaSet,
    /// The external certificate that all members present. `None` if the operator issues them.
    pub(super) members: Option<(LeafFacts, Issued)>,
    /// The external certificate that clients present. `None` if the operator issues it.
    pub(super) clients: Option<(LeafFacts, Issued)>,
    pub(super) trust: MemberTrust,
    /// The change to another source or CA that is in progress.
    pub(super) change: Option<Box<CaChange>>,
    /// Whether the source is external.
    pub(super) is_external: bool,
    /// A warning about features that do not work with the members' certificate.
    pub(super) warning: Option<String>,
    /// See [`Certificates::member_names`](quorate_plan::certificates::Certificates::member_names).
    pub(super) member_names: BTreeSet<String>,
}

/// Returns the common name of a certificate, if it has one.
pub(super) fn common_name(issued: &Issued) -> Option<String> {
    let name = Certificate::read(&issued.certificate).ok()?.common_name;
    (!name.is_empty()).then_some(name)
}

impl CertificateSource {
    /// Returns a source that consists of managed CAs.
    pub(super) fn from_authorities(authorities: CaSet) -> Self {
        Self { authorities, ..Self::default() }
    }

    /// Returns whether a member's Secret lacks the external certificate although every member trusts its CA.
    pub(super) fn needs_external_copy(&self, data: &SecretData, side: Side) -> bool {
        let Some((facts, issued)) = &self.members else {
            return false;
        };

        let has_copy = EntryNames::for_member(side)
            .read(data)
            .is_some_and(|current| current.certificate == issued.certificate);
        !has_copy && self.trust.all_accept(&facts.issuer)
    }

    /// Returns the common names of the operator's certificate and of the one in the client Secret. A migrated cluster
    /// may still trust an imported CA, which can issue the latter name to anyone.
    pub(super) fn administrators(&self, was_migrated: bool) -> Vec<String> {
        match &self.clients {
            Some((_, issued)) => Vec::from_iter(common_name(issued)),
            None if self.authorities.issuer().is_none() => Vec::new(),
            None if self.is_external => vec![CLIENT.into()],
            None if was_migrated => vec![OPERATOR.into()],
            None => vec![OPERATOR.into(), CLIENT.into()],
        }
    }

    /// Returns the common name of the operator's certificate, if the members' certificate has it too.
    pub(super) fn shared_name(&self) -> Option<String> {
        let (_, issued) = self.clients.as_ref()?;
        common_name(issued).filter(|name| self.member_names.contains(name))
    }

    /// Returns the identity with which the operator connects to members. Falls back to the stored identity,
    /// `stored`, if the source is external or some member does not trust the signing CA yet.
    pub(super) fn operator_identity(self, stored: Option<Identity>) -> OperatorIdentity {
        let can_sign = self
            .authorities
            .issuer()
            .is_some_and(|issuer| self.trust.all_accept(issuer.id()));
        if can_sign && !self.is_external {
            return OperatorIdentity::Signed(Box::new(self.authorities));
        }

        match stored {
            Some(stored) => OperatorIdentity::Kept(stored),
            None => OperatorIdentity::Nothing,
        }
    }
}

/// The CAs that the members trust on one side.
#[derive(Debug, Default)]
pub(super) struct MemberTrust {
    /// The CAs that every TLS member trusts, or `None` if no member uses TLS.
    pub by_all: Option<BTreeSet<CaId>>,
    /// The CAs that at least one member trusts.
    pub by_any: BTreeSet<CaId>,
}

impl MemberTrust {
    pub(crate) fn from_members(members: &[Arc<MemberView>], side: Side) -> Self {
        let trust_by_member = members
            .iter()
            .filter(|member| !member.object.spec.discarded)
            .map(|member| member.object.spec.transport.get(side))
            .filter(|channel| channel.listen != Listen::Plain)
            .map(|channel| channel.trust.clone());

        Self {
            by_all: trust_by_member.clone().reduce(|common, trust| &common & &trust),
            by_any: trust_by_member.flatten().collect(),
        }
    }

    /// Returns whether every member accepts certificates signed by `issuer`.
    pub(crate) fn all_accept(&self, issuer: &CaId) -> bool {
        self.by_all.as_ref().is_none_or(|trusted| trusted.contains(issuer))
    }
}
