//! Determines the certificate source that is in use, and stores its [`SourceRecord`] in a Secret.

use std::collections::BTreeSet;

use jiff::Timestamp;
use kube::ResourceExt;
use quorate_api::Tls;
use quorate_pki::{self as pki, CaSet, Entries};
use quorate_plan::{
    Desired, Side,
    certificates::{CaChange, Source},
    transport::CaId,
};

use super::{
    CLIENT_ENTRIES, ClusterCertificates, EntryNames, SecretView, is_owned, leaves,
    source::{CertificateSource, MemberTrust},
    transition::{Candidate, Cas, SourceRecord},
};
use crate::{
    error::KubernetesError,
    labels,
    render::{self, SecretData},
};

/// One side's sources of certificates.
struct Resolved {
    /// The record as it should be stored.
    record: Option<SourceRecord>,
    /// The source in use, or `None` if it is unusable.
    current: Option<Candidate>,
    requested: Requested,
    source: CertificateSource,
}

/// The source that issues one side's certificates now.
struct InUse {
    record: Option<SourceRecord>,
    /// Whether `record` holds a copy of an external source. Otherwise the managed CAs are in use.
    is_external: bool,
    /// The managed CAs. They are not read while an external source is both in use and requested.
    managed: CaSet,
    /// `None` if the source is unusable.
    candidate: Option<Candidate>,
}

/// The source that the spec asks for.
enum Requested {
    Managed(Candidate),
    /// A managed CA that has yet to be created, in place of an external source.
    NewManagedCa,
    External(Candidate),
    /// A source that is missing or invalid, or that would lock the operator out.
    Unusable,
}

/// What the status reports about the requested source.
struct Findings {
    problem: Option<String>,
    warning: Option<String>,
}

/// Like [`SourceRecord::follow`], but switches at once if no member uses TLS.
fn follow(
    record: &mut SourceRecord,
    current: Option<&Candidate>,
    desired: &Candidate,
    trust: &MemberTrust,
    now: Timestamp,
) -> Option<CaChange> {
    if trust.by_all.is_some() {
        return record.follow(current, desired, now);
    }

    // Without members, nothing depends on the previous source.
    record.cas.retain(|id, _| desired.cas.contains_key(id));
    record.follow(None, desired, now)
}

impl ClusterCertificates<'_> {
    /// Returns the peer or client certificate source. A failure is recorded as a problem instead of being returned,
    /// because running members do not depend on the source.
    pub(super) async fn source(&self, side: Side) -> CertificateSource {
        let source = match Box::pin(self.resolve(side)).await {
            Ok(resolved) => resolved.source,
            Err(error) => CertificateSource::from_authorities(CaSet::unusable(error.to_string())),
        };
        CertificateSource { trust: self.member_trust(side), ..source }
    }

    /// Stores the records of both sides, and creates a managed CA that is to replace an external source.
    pub(crate) async fn ensure_sources(&self, desired: &Desired) -> Result<(), KubernetesError> {
        for side in Side::ALL {
            let uses_tls = desired.tls.get(side).under_tls() || self.member_trust(side).by_all.is_some();
            if !uses_tls {
                continue;
            }

            let resolved = Box::pin(self.resolve(side)).await?;
            self.store_record(side, resolved.record.as_ref()).await?;
            if matches!(resolved.requested, Requested::NewManagedCa) {
                self.add_authority(side).await?;
            }
        }

        Ok(())
    }

    /// Lets the CA `id` issue the certificates from now on.
    pub(crate) async fn use_authority(&self, side: Side, id: &CaId) -> Result<(), KubernetesError> {
        let Resolved { record, current, requested, .. } = Box::pin(self.resolve(side)).await?;
        let Some(mut record) = record else {
            return self.change_authorities(side, CaSet::appointing(id)).await;
        };

        // The external source may have changed again since the planner saw it.
        let trust = self.member_trust(side);
        if let Requested::Managed(desired) | Requested::External(desired) = requested
            && desired.issuer == *id
            && desired.cas.keys().all(|ca| trust.all_accept(ca))
        {
            record.switch(current.as_ref(), &desired, Timestamp::now());
        }

        self.store_record(side, Some(&record)).await
    }

    /// Stops trusting the CA `id`. The key of a managed CA is deleted.
    pub(crate) async fn drop_authority(&self, side: Side, id: &CaId) -> Result<(), KubernetesError> {
        let Resolved { record, source, .. } = Box::pin(self.resolve(side)).await?;
        let Some(mut record) = record else {
            return self.change_authorities(side, CaSet::without(id)).await;
        };

        let is_retiring = source
            .change
            .is_some_and(|change| change.is_switched && change.retiring.contains(id));
        if !is_retiring {
            return Ok(());
        }

        if record.former_managed_ca.as_ref() == Some(id) {
            record.former_managed_ca = None;
            if let (_, Some(secret)) = self.authority_secret(side).await? {
                self.secrets.delete(&secret.identity).await?;
            }
        }

        record.cas.remove(id);
        self.store_record(side, Some(&record)).await
    }

    async fn resolve(&self, side: Side) -> Result<Resolved, KubernetesError> {
        let now = Timestamp::now();
        let trust = self.member_trust(side);
        let in_use = self.in_use(side, &trust, now).await?;
        let (requested, Findings { problem, warning }) = self.requested(side, &in_use, &trust, now).await?;
        let InUse { record, managed, candidate: current, .. } = in_use;

        let (mut record, mut change) = match (&requested, record) {
            // The source in use stays until there is another.
            (Requested::Unusable | Requested::NewManagedCa, record) => (record, None),
            // Managed CAs alone need no record.
            (Requested::Managed(_), None) => (None, None),
            // The record ends when the return to the managed CAs is complete.
            (Requested::Managed(desired), Some(mut record)) => {
                match follow(&mut record, current.as_ref(), desired, &trust, now) {
                    Some(change) => (Some(record), Some(change)),
                    None => (None, None),
                }
            }
            (Requested::External(desired), record) => {
                let mut record = match record {
                    Some(record) => record,
                    // The first external source starts from what the members trust.
                    None => SourceRecord::new(self.members_cas(side, &trust, &managed).await?, now),
                };
                let change = follow(&mut record, current.as_ref(), desired, &trust, now);
                (Some(record), change)
            }
        };

        let source = self.issuing_source(side, record.as_ref(), managed, &trust, now);
        let cas = record.iter().flat_map(|record| record.cas.values());
        let authorities = source.authorities.also_trusting(cas).with_problem(problem);

        if let Some(record) = record.as_mut() {
            let issuers = if change.is_some() {
                self.members_issuers(side, &authorities).await?
            } else {
                BTreeSet::new()
            };
            record.observe_reissue(change.as_mut(), &issuers, now);
        }

        let next = match &requested {
            Requested::External(candidate) => Some(candidate),
            Requested::Managed(_) | Requested::NewManagedCa | Requested::Unusable => None,
        };
        let member_names = current
            .iter()
            .chain(next)
            .filter_map(|source| source.member_name.clone())
            .collect();

        let change = change.map(Box::new);
        let source = CertificateSource { authorities, warning, change, member_names, ..source };
        Ok(Resolved { record, current, requested, source })
    }

    async fn in_use(
        &self,
        side: Side,
        trust: &MemberTrust,
        now: Timestamp,
    ) -> Result<InUse, KubernetesError> {
        let mut record = match Tls::requested_source(self.cluster.spec.tls.as_ref(), side) {
            Some(Source::None) => None,
            _ => self.stored_record(side).await?,
        };

        // An earlier release of the operator may have replaced the CAs without updating the record.
        let has_trusted_ca = record
            .as_ref()
            .is_some_and(|record| record.cas.keys().any(|id| trust.by_any.contains(id)));
        if trust.by_all.is_some() && !has_trusted_ca {
            record = None;
        }

        let copy = record.as_ref().and_then(|record| record.external.as_ref());
        let is_external = copy.is_some();
        let managed = if is_external && self.requests_external(side) {
            CaSet::default()
        } else {
            self.authorities(side).await?
        };

        let mut candidate = match copy {
            Some(files) => Candidate::external(side, files, now),
            None => Candidate::managed(side, &managed),
        };
        if self.lacks_role {
            candidate = candidate.map(Candidate::without_operator);
        }

        Ok(InUse { record, is_external, managed, candidate })
    }

    async fn requested(
        &self,
        side: Side,
        in_use: &InUse,
        trust: &MemberTrust,
        now: Timestamp,
    ) -> Result<(Requested, Findings), KubernetesError> {
        let Some(location) = Tls::external_source(self.cluster.spec.tls.as_ref(), side) else {
            let observed = in_use.managed.observed();
            let requested = match Candidate::managed(side, &in_use.managed) {
                Some(candidate) => Requested::Managed(candidate),
                None if in_use.is_external && observed == Default::default() => Requested::NewManagedCa,
                None => Requested::Unusable,
            };
            return Ok((requested, Findings { problem: observed.problem, warning: None }));
        };

        let unusable = |problem, warning| Ok((Requested::Unusable, Findings { problem, warning }));
        let (files, warning) = match self.external(side, &location).await {
            Ok(found) => found,
            Err(reason) => return unusable(Some(reason), None),
        };
        let Some(candidate) = Candidate::external(side, &files, now) else {
            return unusable(None, warning);
        };

        let has_lost_ca = trust.by_all.is_some() && !in_use.is_external && in_use.candidate.is_none();
        if side == Side::Client
            && has_lost_ca
            && let Some(reason) = self.lockout(&candidate, now).await?
        {
            return unusable(Some(reason), warning);
        }

        Ok((Requested::External(candidate), Findings { problem: None, warning }))
    }

    /// Returns the source that issues certificates once `record` is stored.
    fn issuing_source(
        &self,
        side: Side,
        record: Option<&SourceRecord>,
        managed: CaSet,
        trust: &MemberTrust,
        now: Timestamp,
    ) -> CertificateSource {
        let is_trusted = managed.issuer().is_some_and(|ca| trust.by_any.contains(ca.id()));
        match record.and_then(|record| record.external.as_ref()) {
            Some(files) => files.source(now),
            None if is_trusted || !self.requests_external(side) => {
                CertificateSource::from_authorities(managed)
            }
            None => CertificateSource::from_authorities(CaSet::default()),
        }
    }

    fn requests_external(&self, side: Side) -> bool {
        Tls::external_source(self.cluster.spec.tls.as_ref(), side).is_some()
    }

    /// Returns why `next` must not take the place of a client CA that is lost. Without that CA, the switch would be
    /// immediate, and would overwrite the only certificate that can grant the new name a role.
    async fn lockout(&self, next: &Candidate, now: Timestamp) -> Result<Option<String>, KubernetesError> {
        if !self.enables_authentication() || self.lacks_role {
            return Ok(None);
        }

        let secret = self.secret(&labels::client_secret(&self.cluster.name_any())).await?;
        let stored = secret
            .and_then(|secret| pki::Certificate::read(secret.held.get(CLIENT_ENTRIES.certificate)?).ok());
        let Some(stored) = stored else {
            return Ok(None);
        };
        if stored.until <= now || stored.common_name == next.operator {
            return Ok(None);
        }

        Ok(Some(format!(
            "the previous CA is missing, so the operator cannot change from the etcd user {:?} to {:?}; restore the CA \
             from a copy, or keep the common name",
            stored.common_name, next.operator
        )))
    }

    /// Returns the CAs of the certificates in the members' Secrets.
    async fn members_issuers(
        &self,
        side: Side,
        authorities: &CaSet,
    ) -> Result<BTreeSet<CaId>, KubernetesError> {
        let mut issuers = BTreeSet::new();
        for member in self.members().iter().filter(|member| !member.object.spec.discarded) {
            let name = &member.identity.name;
            let secret = self.secret(&labels::member_secret(name)).await?;
            let leaf =
                secret.and_then(|secret| leaves::observe_member_leaf(name, &secret.held, side, authorities));
            issuers.extend(leaf.map(|leaf| leaf.issuer));
        }

        Ok(issuers)
    }

    fn member_trust(&self, side: Side) -> MemberTrust {
        MemberTrust::from_members(&self.members(), side)
    }

    /// Returns the entries for the managed CAs that are lost, and that the members still trust.
    pub(super) async fn lost_certificates(
        &self,
        side: Side,
        managed: &CaSet,
    ) -> Result<SecretData, KubernetesError> {
        // The members of an external source trust its CAs, which the record keeps.
        if self.stored_record(side).await?.is_some() {
            return Ok(SecretData::new());
        }

        let trusted = self.members_cas(side, &self.member_trust(side), managed).await?;
        Ok(managed.recovered_from(trusted.values().map(String::as_str)))
    }

    /// Returns the CAs that all members trust, from the managed CAs and the members' Secrets.
    async fn members_cas(
        &self,
        side: Side,
        trust: &MemberTrust,
        managed: &CaSet,
    ) -> Result<Cas, KubernetesError> {
        let mut bundles = vec![managed.bundle()];
        for member in self.members() {
            if let Some(mut secret) = self.secret(&labels::member_secret(&member.identity.name)).await? {
                bundles.extend(secret.held.remove(EntryNames::for_member(side).authorities));
            }
        }

        Ok(bundles
            .iter()
            .flat_map(|pem| pki::blocks(pem))
            .filter_map(|pem| Some((pki::Certificate::read(&pem).ok()?.id, pem)))
            .filter(|(id, _)| trust.all_accept(id))
            .collect())
    }

    async fn record_secret(&self) -> Result<Option<SecretView>, KubernetesError> {
        self.secret(&labels::source_secret(&self.cluster.name_any())).await
    }

    async fn stored_record(&self, side: Side) -> Result<Option<SourceRecord>, KubernetesError> {
        let secret = self.record_secret().await?.filter(|secret| is_owned(secret, &self.uid()));
        let Some(text) = secret.as_ref().and_then(|secret| secret.held.get(side.name())) else {
            return Ok(None);
        };

        // The parser's error could quote a private key.
        serde_json::from_str(text).map(Some).map_err(|_| KubernetesError::Refused {
            name: self.cluster.name_any(),
            reason: format!(
                "the entry {side} of Secret {} is damaged; restore it from a copy, or remove it",
                labels::source_secret(&self.cluster.name_any())
            ),
        })
    }

    async fn store_record(&self, side: Side, record: Option<&SourceRecord>) -> Result<(), KubernetesError> {
        if self.stored_record(side).await?.as_ref() == record {
            return Ok(());
        }

        let name = labels::source_secret(&self.cluster.name_any());
        let existing = self.record_secret().await?;
        if existing.as_ref().is_some_and(|secret| !is_owned(secret, &self.uid())) {
            return Err(KubernetesError::Foreign { kind: "Secret", name });
        }

        let value = record.map(|record| serde_json::json!(record).to_string());
        let entries = Entries::from([(side.name().to_owned(), value)]);
        self.write(existing.as_ref(), entries, |data| render::authority_secret(self.cluster, name, data))
            .await
    }
}
