//! Determines the certificate source that is in use, and stores its [`SourceRecord`] in a Secret.

use std::{collections::BTreeSet, time::Duration};

use jiff::Timestamp;
use kube::ResourceExt;
use quorate_api::Tls;
use quorate_pki::{self as pki, Authorities, Entries};
use quorate_plan::{
    Desired, Side,
    certificates::Source,
    status::{ConditionType, Reason},
    transport::AuthorityId,
};

use super::{
    CACHE_TTL, CLIENT_ENTRIES, ClusterCertificates, EntryNames, PASS_MAX_AGE, SecretView, is_owned, leaves,
    source::{CertificateSource, MemberTrust},
    transition::{Candidate, Cas, SourceRecord},
};
use crate::{error::KubernetesError, labels, render};

/// One side's sources of certificates.
struct Resolved {
    /// The record as it should be stored.
    record: Option<SourceRecord>,
    /// The source in use, and the source that the spec asks for. Each is `None` if it is unusable.
    current: Option<Candidate>,
    desired: Option<Candidate>,
    /// Whether the spec asks for a managed CA in place of an external source, and none exists yet.
    needs_managed_ca: bool,
    source: CertificateSource,
}

impl ClusterCertificates<'_> {
    /// Returns the peer or client certificate source, from Secrets that were cached at most `age` ago. A failure is
    /// recorded as a problem instead of being returned, because running members do not depend on the source.
    pub(super) async fn source(&self, side: Side, age: Duration) -> CertificateSource {
        let source = match Box::pin(self.resolve(side, age)).await {
            Ok(resolved) => resolved.source,
            Err(error) => CertificateSource::of(Authorities::unusable(error.to_string())),
        };
        CertificateSource { trust: self.member_trust(side), ..source }
    }

    /// Stores the records of both sides, and creates a managed CA that is to replace an external source.
    pub(crate) async fn ensure_sources(&self, desired: &Desired) -> Result<(), KubernetesError> {
        for side in Side::ALL {
            if desired.tls.get(side).under_tls() || self.member_trust(side).by_all.is_some() {
                let resolved = Box::pin(self.resolve(side, PASS_MAX_AGE)).await?;
                self.store_record(side, resolved.record.as_ref()).await?;
                if resolved.needs_managed_ca {
                    self.add_authority(side).await?;
                }
            }
        }
        Ok(())
    }

    /// Lets the CA `id` issue the certificates from now on.
    pub(crate) async fn use_authority(&self, side: Side, id: &AuthorityId) -> Result<(), KubernetesError> {
        let Resolved { record, current, desired, .. } = Box::pin(self.resolve(side, CACHE_TTL)).await?;
        let Some(mut record) = record else {
            return self.change_authorities(side, Authorities::appointing(id)).await;
        };
        // The external source may have changed again since the planner saw it.
        let trust = self.member_trust(side);
        if let Some(desired) = desired
            .filter(|desired| desired.issuer == *id && desired.cas.keys().all(|ca| trust.all_accept(ca)))
        {
            record.switch(current.as_ref(), &desired, Timestamp::now());
        }
        self.store_record(side, Some(&record)).await
    }

    /// Stops trusting the CA `id`. The key of a managed CA is deleted.
    pub(crate) async fn drop_authority(&self, side: Side, id: &AuthorityId) -> Result<(), KubernetesError> {
        let Resolved { record, source, .. } = Box::pin(self.resolve(side, CACHE_TTL)).await?;
        let Some(mut record) = record else {
            return self.change_authorities(side, Authorities::without(id)).await;
        };
        if !source.change.is_some_and(|change| change.is_switched && change.retiring.contains(id)) {
            return Ok(());
        }
        if record.former_managed_ca.take_if(|former| former == id).is_some()
            && let (_, Some(secret)) = self.authority_secret(side).await?
        {
            self.secrets.delete(&secret.identity).await?;
        }
        record.cas.remove(id);
        self.store_record(side, Some(&record)).await
    }

    async fn resolve(&self, side: Side, age: Duration) -> Result<Resolved, KubernetesError> {
        let (now, tls, trust) = (Timestamp::now(), self.cluster.spec.tls.as_ref(), self.member_trust(side));
        let location = Tls::external_source(tls, side);
        let mut record = match Tls::requested_source(tls, side) {
            Some(Source::None) => None,
            _ => self.stored_record(side).await?,
        };
        // An earlier release of the operator may have replaced the CAs without updating the record.
        record.take_if(|record| {
            trust.by_all.is_some() && !record.cas.keys().any(|id| trust.by_any.contains(id))
        });
        let copy = record.as_ref().and_then(|record| record.external.as_ref());
        let managed = match location.is_some() && copy.is_some() {
            true => Authorities::default(),
            false => self.authorities(side, age).await?,
        };
        let current = copy.map_or_else(
            || Candidate::managed(side, &managed),
            |files| Candidate::external(side, files, now),
        );
        let current =
            if self.operator_lacks_role() { current.map(Candidate::without_operator) } else { current };
        let needs_managed_ca =
            location.is_none() && copy.is_some() && managed.observed() == Default::default();
        let (mut desired, mut problem, warning) = match &location {
            None => (Candidate::managed(side, &managed), managed.observed().problem, None),
            Some(location) => match self.external(side, location, age).await {
                Ok((files, warning)) => (Candidate::external(side, &files, now), None, warning),
                Err(reason) => (None, Some(reason), None),
            },
        };
        if let (Side::Client, None, None, Some(next)) = (side, copy, &current, &desired)
            && trust.by_all.is_some()
            && let Some(reason) = self.lockout(next, now).await?
        {
            (desired, problem) = (None, Some(reason));
        }
        if record.is_none() && location.is_some() && desired.is_some() {
            record = Some(SourceRecord::new(self.members_cas(side, &trust, &managed).await?, now));
        }
        let mut change = record.as_mut().zip(desired.as_ref()).and_then(|(record, desired)| {
            let has_members = trust.by_all.is_some();
            record.cas.retain(|id, _| has_members || desired.cas.contains_key(id));
            record.follow(current.as_ref().filter(|_| has_members), desired, now)
        });
        record.take_if(|_| location.is_none() && desired.is_some() && change.is_none());

        let is_managed =
            location.is_none() || managed.issuer().is_some_and(|ca| trust.by_any.contains(ca.id()));
        let source = match record.as_ref().and_then(|record| record.external.as_ref()) {
            Some(files) => files.source(now),
            None => CertificateSource::of(if is_managed { managed } else { Authorities::default() }),
        };
        let cas = record.iter().flat_map(|record| record.cas.values());
        let authorities = source.authorities.also_trusting(cas).with_problem(problem);
        if let Some(record) = record.as_mut() {
            let issuers = match change {
                Some(_) => self.members_issuers(side, &authorities).await?,
                None => BTreeSet::new(),
            };
            record.observe_reissue(change.as_mut(), &issuers, now);
        }
        let source = CertificateSource { authorities, warning, change: change.map(Box::new), ..source };
        Ok(Resolved { record, current, desired, needs_managed_ca, source })
    }

    /// Returns why `next` must not take the place of a client CA that is lost. Without that CA, the switch would be
    /// immediate, and would overwrite the only certificate that can grant the new name a role.
    async fn lockout(&self, next: &Candidate, now: Timestamp) -> Result<Option<String>, KubernetesError> {
        if !self.enables_authentication() || self.operator_lacks_role() {
            return Ok(None);
        }
        let secret = self.secret(&labels::client_secret(&self.cluster.name_any()), CACHE_TTL).await?;
        let stored = secret
            .and_then(|secret| pki::Certificate::read(secret.held.get(CLIENT_ENTRIES.certificate)?).ok());
        Ok(stored.filter(|stored| stored.until > now && stored.common_name != next.operator).map(|stored| {
            format!(
                "the previous CA is missing, so the operator cannot change from the etcd user {:?} to {:?}; restore the CA \
                 from a copy, or keep the common name",
                stored.common_name, next.operator
            )
        }))
    }

    /// Returns the CAs of the certificates in the members' Secrets.
    async fn members_issuers(
        &self,
        side: Side,
        authorities: &Authorities,
    ) -> Result<BTreeSet<AuthorityId>, KubernetesError> {
        let mut issuers = BTreeSet::new();
        for member in self.members().iter().filter(|member| !member.object.spec.discarded) {
            let name = &member.identity.name;
            let secret = self.secret(&labels::member_secret(name), CACHE_TTL).await?;
            let leaf =
                secret.and_then(|secret| leaves::observe_member_leaf(name, &secret.held, side, authorities));
            issuers.extend(leaf.map(|leaf| leaf.issuer));
        }
        Ok(issuers)
    }

    /// Returns whether etcd refuses the operator, so that another client certificate can only help.
    fn operator_lacks_role(&self) -> bool {
        self.cluster.status.as_ref().and_then(|status| status.reason(ConditionType::Degraded))
            == Some(Reason::RoleMissing)
    }

    fn member_trust(&self, side: Side) -> MemberTrust {
        MemberTrust::of(&self.members(), side)
    }

    /// Returns the CAs that all members trust, from the managed CAs and the members' Secrets.
    async fn members_cas(
        &self,
        side: Side,
        trust: &MemberTrust,
        managed: &Authorities,
    ) -> Result<Cas, KubernetesError> {
        let mut bundles = vec![managed.bundle()];
        for member in self.members() {
            let secret = self.secret(&labels::member_secret(&member.identity.name), CACHE_TTL).await?;
            bundles.extend(
                secret.and_then(|mut secret| secret.held.remove(EntryNames::of_member(side).authorities)),
            );
        }
        let all = bundles.iter().flat_map(|pem| pki::blocks(pem));
        let all = all.filter_map(|pem| Some((pki::Certificate::read(&pem).ok()?.id, pem)));
        Ok(all.filter(|(id, _)| trust.all_accept(id)).collect())
    }

    /// Only the operator writes this Secret, so the cache is up to date.
    async fn record_secret(&self) -> Result<Option<SecretView>, KubernetesError> {
        self.secret(&labels::source_secret(&self.cluster.name_any()), CACHE_TTL).await
    }

    async fn stored_record(&self, side: Side) -> Result<Option<SourceRecord>, KubernetesError> {
        let secret = self.record_secret().await?.filter(|secret| is_owned(secret, &self.uid()));
        Ok(secret.and_then(|secret| serde_json::from_str(secret.held.get(side.name())?).ok()))
    }

    async fn store_record(&self, side: Side, record: Option<&SourceRecord>) -> Result<(), KubernetesError> {
        if self.stored_record(side).await?.as_ref() == record {
            return Ok(());
        }
        let (name, found) = (labels::source_secret(&self.cluster.name_any()), self.record_secret().await?);
        if found.as_ref().is_some_and(|secret| !is_owned(secret, &self.uid())) {
            return Err(KubernetesError::Foreign { kind: "Secret", name });
        }
        let entries = Entries::from([(
            side.name().to_owned(),
            record.map(|record| serde_json::json!(record).to_string()),
        )]);
        self.write(found.as_ref(), entries, |data| render::authority_secret(self.cluster, name, data)).await
    }
}
