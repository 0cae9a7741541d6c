//! Moves the peer or client certificates from the source that is in use to the source that the spec asks for.
//!
//! An external source can change at any time, and then forgets its previous CA. The operator therefore issues from a copy,
//! the [`SourceRecord`]. A renewal replaces the copy at once. Any other change first adds the new CAs to the record, and
//! the planner decides when to replace the copy and when to drop the old CAs.
//!
//! This module does no I/O.

use std::collections::{BTreeMap, BTreeSet};

use jiff::Timestamp;
use quorate_pki::{CaSet, Certificate, ExternalCertificate};
use quorate_plan::{OPERATOR, Side, auth::CLIENT, certificates::CaChange, transport::CaId};
use serde::{Deserialize, Serialize};

use super::source::{CertificateSource, common_name};
use crate::render::SecretData;

/// CA certificates in PEM.
pub(super) type Cas = BTreeMap<CaId, String>;

/// `ca.crt`, `tls.crt` and `tls.key` from external Secrets. It has no `Debug`, because it holds private keys.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct ExternalFiles {
    /// The members' certificate, or the CA that signs their certificates.
    pub members: SecretData,
    /// The operator's client certificate, unless that CA signs it.
    pub clients: Option<SecretData>,
}

impl ExternalFiles {
    pub(crate) fn source(&self, now: Timestamp) -> CertificateSource {
        let ExternalCertificate { authorities, leaf } = ExternalCertificate::from_entries(&self.members, now);
        let clients = self
            .clients
            .as_ref()
            .and_then(|files| ExternalCertificate::from_entries(files, now).leaf);

        CertificateSource {
            authorities,
            members: leaf,
            clients,
            is_external: true,
            ..CertificateSource::default()
        }
    }
}

/// What decides whether one usable source can replace another.
pub(super) struct Candidate {
    /// `None` for the managed CAs.
    pub files: Option<ExternalFiles>,
    pub cas: Cas,
    /// The CA of the members' certificates.
    pub issuer: CaId,
    /// The CA of the operator's certificate.
    client_issuer: CaId,
    /// The operator's etcd user. Empty for peer certificates.
    pub operator: String,
    /// The common name of the certificate that the members share, if it has one.
    pub member_name: Option<String>,
    issues_user_certificates: bool,
}

impl Candidate {
    /// Returns `None` if no managed CA can sign.
    pub(crate) fn managed(side: Side, authorities: &CaSet) -> Option<Self> {
        Some(Self::new(side, authorities, authorities.issuer()?.id().clone(), OPERATOR))
    }

    /// Returns `None` if a certificate is not valid at the time `now`.
    pub(crate) fn external(side: Side, files: &ExternalFiles, now: Timestamp) -> Option<Self> {
        let CertificateSource { authorities, members, clients, .. } = files.source(now);
        let member_name = members.as_ref().and_then(|(_, issued)| common_name(issued));
        let issuer = match members {
            Some((facts, _)) => facts.issuer,
            None => authorities.issuer()?.id().clone(),
        };

        let mut candidate =
            Self { files: Some(files.clone()), member_name, ..Self::new(side, &authorities, issuer, CLIENT) };
        if files.clients.is_some() {
            let (facts, issued) = clients?;
            candidate.client_issuer = facts.issuer;
            candidate.operator = Certificate::read(&issued.certificate).ok()?.common_name;
        }

        Some(candidate)
    }

    fn new(side: Side, authorities: &CaSet, issuer: CaId, operator: &str) -> Self {
        let cas = authorities
            .observed()
            .trusted()
            .into_iter()
            .filter_map(|id| authorities.certificate(&id).map(|pem| (id, pem.to_owned())))
            .collect();
        let operator = if side == Side::Client { operator } else { "" };

        Self {
            files: None,
            cas,
            client_issuer: issuer.clone(),
            issuer,
            operator: operator.to_owned(),
            member_name: None,
            issues_user_certificates: side == Side::Client && authorities.issuer().is_some(),
        }
    }

    fn issuers(&self) -> BTreeSet<&CaId> {
        [&self.issuer, &self.client_issuer].into()
    }

    /// Returns this source without the operator's name, so that the name may change freely.
    pub(crate) fn without_operator(self) -> Self {
        Self { operator: String::new(), ..self }
    }

    /// Returns the operator's name under `next`, if that needs the permissions of the current name.
    fn next_operator(&self, next: &Self) -> Option<String> {
        if self.operator.is_empty() || self.operator == next.operator {
            return None;
        }
        Some(next.operator.clone())
    }

    fn ends_user_certificates(&self, next: &Self) -> bool {
        self.issues_user_certificates && !next.issues_user_certificates
    }

    /// Returns whether everybody who accepts this source's certificates also accepts those of `next`.
    fn is_renewed_by(&self, next: &Self) -> bool {
        next.issuers().is_subset(&self.issuers())
            && self.next_operator(next).is_none()
            && !self.ends_user_certificates(next)
    }
}

/// The source that is in use on one side. A side that has only its managed CAs needs no record.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct SourceRecord {
    /// The copy of the external source, or `None` while the managed CA issues certificates.
    pub external: Option<ExternalFiles>,
    /// All CAs that members and clients should trust.
    pub cas: Cas,
    /// The managed CA among `cas`, once an external source has taken its place.
    pub former_managed_ca: Option<CaId>,
    /// When a CA was last added, or certificates last began to come from another CA.
    since: Timestamp,
    /// Since when no member has had a certificate from a CA that is being dropped.
    #[serde(default)]
    reissued: Option<Timestamp>,
}

impl SourceRecord {
    /// Returns the record of a side whose members trust `cas`.
    pub(crate) fn new(cas: Cas, now: Timestamp) -> Self {
        Self { external: None, cas, former_managed_ca: None, since: now, reissued: None }
    }

    /// Takes the steps toward `desired` that need no preparation, and returns what is left for the planner. `current` is
    /// the source in use, or `None` if it no longer works, so that nothing is gained by waiting.
    pub(crate) fn follow(
        &mut self,
        current: Option<&Candidate>,
        desired: &Candidate,
        now: Timestamp,
    ) -> Option<CaChange> {
        // A source whose CA the members do not trust does not work either.
        let is_trusted = current.is_some_and(|current| self.cas.contains_key(&current.issuer));
        let current = if is_trusted { current } else { None };

        for (id, pem) in &desired.cas {
            if self.cas.insert(id.clone(), pem.clone()).is_none() {
                self.since = now;
            }
        }

        let needs_preparation = current.is_some_and(|current| !current.is_renewed_by(desired));
        if self.external != desired.files && !needs_preparation {
            self.switch(current, desired, now);
        }

        let pending = if self.external == desired.files { None } else { current };
        let retiring: BTreeSet<_> =
            self.cas.keys().filter(|id| !desired.cas.contains_key(id)).cloned().collect();
        if pending.is_none() && retiring.is_empty() {
            return None;
        }

        Some(CaChange {
            issuer: desired.issuer.clone(),
            is_switched: pending.is_none(),
            since: Some(self.since),
            operator: pending.and_then(|current| current.next_operator(desired)),
            replaces_managed_ca: self.former_managed_ca.as_ref().is_some_and(|id| retiring.contains(id)),
            ends_user_certificates: pending.is_some_and(|current| current.ends_user_certificates(desired)),
            retiring,
        })
    }

    /// Starts the window before a CA is dropped once the members have their new certificates, which can be long after the
    /// switch. `issuers` are the CAs of the certificates in the members' Secrets.
    pub(crate) fn observe_reissue(
        &mut self,
        change: Option<&mut CaChange>,
        issuers: &BTreeSet<CaId>,
        now: Timestamp,
    ) {
        let earlier = self.reissued.take();
        if let Some(change) = change
            && change.is_switched
        {
            if change.retiring.is_disjoint(issuers) {
                self.reissued = Some(earlier.unwrap_or(now));
            }
            change.since = Some(self.since.max(self.reissued.unwrap_or(now)));
        }
    }

    /// Makes `desired` the source in use.
    pub(crate) fn switch(&mut self, current: Option<&Candidate>, desired: &Candidate, now: Timestamp) {
        // Frequent renewals must not postpone the end of a change.
        if current.is_none_or(|current| current.issuers() != desired.issuers()) {
            self.since = now;
        }

        if self.external.is_none() {
            self.former_managed_ca = current.map(|managed| managed.issuer.clone());
        }
        self.external.clone_from(&desired.files);
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use quorate_pki::{Ca, Request};

    use super::*;

    const YEAR: Duration = Duration::from_secs(365 * 24 * 3600);

    fn at(minute: i64) -> Timestamp {
        Timestamp::from_second(1_800_000_000 + 60 * minute).unwrap()
    }

    fn cas<const N: usize>() -> [Ca; N] {
        std::array::from_fn(|_| Ca::generate("ours", at(0), YEAR).unwrap())
    }

    /// Returns what cert-manager provides if the two certificates come from these CAs.
    fn issued(server: &Ca, client: &Ca, operator: &str) -> Candidate {
        let files = |ca: &Ca, name: &str| {
            let leaf = ca
                .issue(&Request { common_name: name.into(), names: Vec::new() }, at(0), YEAR)
                .unwrap();
            let bundle = [server.certificate(), client.certificate()].concat();
            let all =
                [("ca.crt", bundle), ("tls.crt", leaf.certificate), ("tls.key", leaf.key.reveal().into())];
            SecretData::from(all.map(|(name, text)| (name.to_owned(), text)))
        };
        let files =
            ExternalFiles { members: files(server, "server"), clients: Some(files(client, operator)) };
        Candidate::external(Side::Client, &files, at(0)).unwrap()
    }

    fn using(source: &Candidate) -> SourceRecord {
        let mut record = SourceRecord::new(Cas::new(), at(0));
        assert_eq!(record.follow(None, source, at(0)), None, "a new cluster waits for nothing");
        record
    }

    #[test]
    fn two_certificates_move_to_a_new_ca_one_after_the_other() {
        let [old, new] = cas();
        let [first, half, last, renewed] = [(&old, &old), (&new, &old), (&new, &new), (&new, &new)]
            .map(|(server, client)| issued(server, client, "a"));
        let mut record = using(&first);
        let change = record.follow(Some(&first), &half, at(1)).unwrap();
        assert_eq!((change.is_switched, change.retiring.len(), record.cas.len()), (false, 0, 2));
        assert!(record.external == first.files, "a new member still gets a certificate that all accept");
        assert_eq!(record.follow(Some(&first), &half, at(2)), Some(change), "the window does not restart");
        record.switch(Some(&first), &half, at(3));
        assert_eq!(record.follow(Some(&half), &half, at(4)), None);

        let change = record.follow(Some(&half), &last, at(5)).unwrap();
        assert_eq!(
            (change.is_switched, change.since, &change.retiring),
            (true, Some(at(5)), &[old.id().clone()].into())
        );
        assert_eq!(record.follow(Some(&last), &renewed, at(6)), Some(change));
        assert!(record.external == renewed.files);
    }

    #[test]
    fn the_last_window_starts_when_the_members_have_their_new_certificates() {
        let [first, next] = cas().map(|ca| issued(&ca, &ca, "a"));
        let mut record = using(&first);
        record.follow(Some(&first), &next, at(1));
        record.switch(Some(&first), &next, at(3));
        for (minute, in_use, start) in [(4, &first, 4), (10, &next, 10), (11, &next, 10)] {
            let mut change = record.follow(Some(&next), &next, at(minute));
            record.observe_reissue(change.as_mut(), &[in_use.issuer.clone()].into(), at(minute));
            assert_eq!(change.unwrap().since, Some(at(start)));
        }
    }

    #[test]
    fn a_reverted_change_drops_the_new_ca_and_an_expired_copy_is_replaced_at_once() {
        let [first, next] = cas().map(|ca| issued(&ca, &ca, "a"));
        let mut record = using(&first);
        record.follow(Some(&first), &next, at(1));
        let change = record.follow(Some(&first), &first, at(2)).unwrap();
        assert_eq!((change.is_switched, change.retiring), (true, [next.issuer.clone()].into()));

        let expired = Candidate::external(Side::Client, first.files.as_ref().unwrap(), at(0) + YEAR);
        assert!(record.follow(expired.as_ref(), &next, at(3)).unwrap().is_switched);
    }

    #[test]
    fn a_new_name_of_the_operator_waits_unless_the_old_name_has_no_permissions() {
        let [ca] = cas();
        let [first, renamed] = ["a", "b"].map(|name| issued(&ca, &ca, name));
        let mut record = using(&first);
        assert_eq!(record.follow(Some(&first), &renamed, at(1)).unwrap().operator.as_deref(), Some("b"));
        assert_eq!(record.follow(Some(&first.without_operator()), &renamed, at(2)), None);
    }
}
