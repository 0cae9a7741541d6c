//! The TLS mode `CertManager`: cert-manager Certificates that request member and client certificates from
//! an issuer.
//!
//! The Secrets that cert-manager writes are used in the same way as user-provided Secrets.

use std::time::{Duration, Instant};

use jiff::Timestamp;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use kube::{Resource, ResourceExt};
use parking_lot::Mutex;
use quorate_pki as pki;
use quorate_plan::{Side, certificates::renewal};
use tracing::debug;

use super::{ClusterCertificates, secrets::MAX_AGE};
use crate::{
    error::KubernetesError,
    labels,
    render::{self, Certificate, common_metadata},
};

/// How long Certificates are not checked again once they match the spec and their Secrets exist.
const RECHECK_AFTER: Duration = Duration::from_secs(60);

/// The result of the last reconciliation of a cluster's Certificates.
#[derive(Debug, Default)]
pub(crate) struct CertificateRequests(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    /// When the last check expires, and the generation of the EtcdCluster that it covered.
    verified: Option<(Instant, Option<i64>)>,
    /// Why the last reconciliation failed.
    problem: Option<String>,
}

fn owner(meta: &ObjectMeta) -> Option<&str> {
    Some(meta.owner_references.as_ref()?.first()?.uid.as_str())
}

/// Returns whether an existing Certificate belongs to the same cluster as the desired one. A Certificate
/// without an owner counts if its cluster label matches: `kubectl delete --cascade=orphan` left it behind.
fn is_owned(existing: &ObjectMeta, desired: &ObjectMeta) -> bool {
    let cluster = |meta: &ObjectMeta| meta.labels.as_ref()?.get(labels::CLUSTER).cloned();
    match owner(existing) {
        Some(uid) => owner(desired) == Some(uid),
        None => cluster(existing).is_some() && cluster(existing) == cluster(desired),
    }
}

impl CertificateRequests {
    /// Creates missing Certificates, and updates those that differ from the spec.
    pub(crate) async fn ensure(&self, certificates: &ClusterCertificates<'_>) {
        let result = Box::pin(self.reconcile(certificates)).await;
        self.0.lock().problem = result
            .err()
            .map(|error| format!("cannot request certificates from cert-manager: {error}"));
    }

    /// Returns why the last call of [`Self::ensure`] failed, if it did.
    pub(crate) fn problem(&self) -> Option<String> {
        self.0.lock().problem.clone()
    }

    fn is_verified(&self, generation: Option<i64>) -> bool {
        self.0.lock().verified.is_some_and(|(until, verified_generation)| {
            verified_generation == generation && Instant::now() < until
        })
    }

    async fn reconcile(&self, certificates: &ClusterCertificates<'_>) -> Result<(), KubernetesError> {
        let desired = render::certificates(certificates.cluster, certificates.cluster_domain);
        let generation = certificates.cluster.metadata.generation;
        if desired.is_empty() || self.is_verified(generation) {
            return Ok(());
        }

        let mut recheck_after = RECHECK_AFTER;
        for (side, certificate) in &desired {
            let is_settled = ensure_certificate(certificates, *side, certificate).await?;
            if !is_settled {
                recheck_after = MAX_AGE;
            }
        }

        self.0.lock().verified = Some((Instant::now() + recheck_after, generation));
        Ok(())
    }
}

/// Returns whether the Certificate already matched the spec, and its Secret exists and has an owner.
async fn ensure_certificate(
    certificates: &ClusterCertificates<'_>,
    side: Side,
    desired: &Certificate,
) -> Result<bool, KubernetesError> {
    let writer = &certificates.secrets.writer;
    let Some(existing) = writer.read_certificate(&certificates.namespace(), &desired.name_any()).await?
    else {
        writer.create_certificate(desired).await?;
        return Ok(false);
    };
    if !is_owned(existing.meta(), desired.meta()) {
        return Err(KubernetesError::Foreign { kind: "Certificate", name: desired.name_any() });
    }

    let stored = common_metadata::stored_record(existing.meta());
    if let Some(patch) = common_metadata::patch(stored, &desired.spec.secret_template, &ObjectMeta::default())
    {
        writer.patch_certificate_metadata(&existing, &patch).await?;
    }

    // The template of an existing Certificate is not read.
    let mut current = existing.spec.clone();
    current.secret_template.clone_from(&desired.spec.secret_template);
    let is_current = current == desired.spec;
    if !is_current || owner(existing.meta()).is_none() {
        writer.update_certificate(&existing, desired).await?;
        return Ok(false);
    }

    if needs_new_ca(certificates, side, &existing).await {
        writer.renew_certificate(&existing).await?;
    }
    set_secret_owner(certificates, &existing).await
}

/// Returns whether a certificate must be renewed now, because of its CA.
async fn needs_new_ca(certificates: &ClusterCertificates<'_>, side: Side, certificate: &Certificate) -> bool {
    let Ok(Some(files)) = certificates.external_secret(&certificate.spec.secret_name).await else {
        return false;
    };

    let extra_cas = certificates.ca_bundle(side).await.unwrap_or_default();
    let cas: Vec<_> = files
        .get("ca.crt")
        .into_iter()
        .chain(&extra_cas)
        .flat_map(|pem| pki::bundle(pem))
        .flatten()
        .collect();

    let due = files.get("tls.crt").and_then(|pem| {
        let leaf = pki::Certificate::read(pem).ok()?;
        let ca = pki::first_expiring_ca(pem, &cas)?;
        early_renewal(&leaf, &ca)
    });
    due.is_some_and(|due| due <= Timestamp::now())
}

/// Returns when to renew a certificate that would outlive its CA, which cert-manager neither prevents nor notices.
///
/// By default, cert-manager renews a CA after two thirds of its lifetime. The first attempt comes a third of the remaining
/// time later. If the result still has the old CA, attempts follow at shorter intervals.
fn early_renewal(leaf: &pki::Certificate, ca: &pki::Certificate) -> Option<Timestamp> {
    if leaf.until < ca.until {
        return None;
    }

    let start = renewal(ca.since, ca.until).max(leaf.since);
    let min_delay = ca.until.duration_since(ca.since) / 100;
    let delay = (ca.until.duration_since(start) / 3).max(min_delay);
    start.checked_add(delay).ok()
}

/// Makes a Certificate the owner of its Secret, so that the Secret is deleted with the cluster. By default,
/// cert-manager leaves it behind. Returns whether the Secret exists and has an owner.
async fn set_secret_owner(
    certificates: &ClusterCertificates<'_>,
    certificate: &Certificate,
) -> Result<bool, KubernetesError> {
    let Some(secret) = certificates.secret(&certificate.spec.secret_name).await? else {
        return Ok(false);
    };
    if secret.owner.is_some() {
        return Ok(true);
    }

    let owner = render::owner(certificate);
    let result = certificates
        .secrets
        .set_owner(&secret.identity, &certificates.uid(), Some(&owner))
        .await;
    if let Err(error) = &result {
        // The certificate is usable anyway. The write may have raced with cert-manager.
        debug!(secret = secret.identity.name, %error, "failed to set the owner of a cert-manager Secret");
    }
    Ok(result.is_ok())
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_certificate_is_renewed_before_its_ca_expires() {
        let day = |day: i64| Timestamp::from_second(day * 86_400).unwrap();
        let valid = |since, until| {
            let mut facts = pki::Ca::generate("ours", day(1), RECHECK_AFTER).unwrap().facts().clone();
            (facts.since, facts.until) = (day(since), day(until));
            facts
        };
        for (case, leaf, expected) in [
            ("it expires first", valid(0, 899), None),
            ("issued just before the CA was renewed", valid(590, 1490), Some(day(700))),
            ("the CA has not been renewed", valid(750, 1650), Some(day(800))),
            ("the CA has expired", valid(901, 1801), Some(day(910))),
        ] {
            assert_eq!(early_renewal(&leaf, &valid(0, 900)), expected, "{case}");
        }
    }

    #[test]
    fn an_orphaned_certificate_belongs_to_the_cluster_of_the_same_name() {
        let meta = |label: Option<&str>, owner: Option<&str>| {
            let owner =
                owner.map(|uid| json!({ "apiVersion": "v1", "kind": "x", "name": "demo", "uid": uid }));
            let labels = label.map(|name| json!({ labels::CLUSTER: name }));
            let owners: Vec<_> = owner.into_iter().collect();
            serde_json::from_value::<ObjectMeta>(json!({ "labels": labels, "ownerReferences": owners }))
                .unwrap()
        };
        let desired = meta(Some("demo"), Some("new"));
        for (case, label, owner, expected) in [
            ("its own", Some("demo"), Some("new"), true),
            ("its own, without its label", None, Some("new"), true),
            ("left behind", Some("demo"), None, true),
            ("owned by a deleted cluster", Some("demo"), Some("old"), false),
            ("another cluster's", Some("other"), None, false),
            ("created by a user", None, None, false),
        ] {
            assert_eq!(is_owned(&meta(label, owner), &desired), expected, "{case}");
        }
    }
}
