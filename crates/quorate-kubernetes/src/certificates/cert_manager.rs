//! The TLS mode `CertManager`: cert-manager Certificates that request member and client certificates from
//! an issuer.
//!
//! The Secrets that cert-manager writes are used in the same way as user-provided Secrets.

use std::time::{Duration, Instant};

use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use kube::{Resource, ResourceExt};
use parking_lot::Mutex;
use tracing::debug;

use super::{ClusterCertificates, secrets::PASS_MAX_AGE};
use crate::{
    error::KubernetesError,
    labels,
    render::{self, Certificate, CertificateSpec},
};

/// How long Certificates are not checked again once they match the spec and their Secrets exist.
const RECHECK_AFTER: Duration = Duration::from_secs(60);

/// The result of the last reconciliation of a cluster's Certificates.
#[derive(Debug, Default)]
pub(crate) struct CertificateRequests(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    /// When the last check expires, and the specs that it covered.
    verified: Option<(Instant, Vec<CertificateSpec>)>,
    /// Why the last reconciliation failed.
    problem: Option<String>,
}

fn owner(meta: &ObjectMeta) -> Option<&str> {
    Some(meta.owner_references.as_ref()?.first()?.uid.as_str())
}

/// Returns whether an existing Certificate belongs to the same cluster as the desired one. A Certificate
/// without an owner counts if its cluster label matches: `kubectl delete --cascade=orphan` left it behind.
fn is_owned(found: &ObjectMeta, desired: &ObjectMeta) -> bool {
    let cluster = |meta: &ObjectMeta| meta.labels.as_ref()?.get(labels::CLUSTER).cloned();
    match owner(found) {
        Some(uid) => owner(desired) == Some(uid),
        None => cluster(found).is_some() && cluster(found) == cluster(desired),
    }
}

impl CertificateRequests {
    /// Creates missing Certificates, and updates those that differ from the spec.
    pub(crate) async fn ensure(&self, certificates: &ClusterCertificates<'_>) {
        let result = self.reconcile(certificates).await;
        self.0.lock().problem =
            result.err().map(|error| format!("cannot request certificates from cert-manager: {error}"));
    }

    /// Returns why the last call of [`Self::ensure`] failed, if it did.
    pub(super) fn problem(&self) -> Option<String> {
        self.0.lock().problem.clone()
    }

    async fn reconcile(&self, certificates: &ClusterCertificates<'_>) -> Result<(), KubernetesError> {
        let desired = render::certificates(certificates.cluster, certificates.cluster_domain);
        let specs: Vec<_> = desired.iter().map(|certificate| certificate.spec.clone()).collect();
        let is_verified = |(until, seen): &(Instant, Vec<_>)| *seen == specs && Instant::now() < *until;
        if desired.is_empty() || self.0.lock().verified.as_ref().is_some_and(is_verified) {
            return Ok(());
        }
        let writer = &certificates.secrets.writer;
        let mut recheck_after = RECHECK_AFTER;
        for certificate in &desired {
            match writer.certificate(&certificates.namespace(), &certificate.name_any()).await? {
                None => writer.create_certificate(certificate).await?,
                Some(found) if !is_owned(found.meta(), certificate.meta()) => {
                    return Err(KubernetesError::Foreign {
                        kind: "Certificate",
                        name: certificate.name_any(),
                    });
                }
                Some(found) if found.spec == certificate.spec && owner(found.meta()).is_some() => {
                    if set_secret_owner(certificates, &found).await? {
                        continue;
                    }
                }
                Some(found) => writer.change_certificate(&found, certificate).await?,
            }
            recheck_after = PASS_MAX_AGE;
        }
        self.0.lock().verified = Some((Instant::now() + recheck_after, specs));
        Ok(())
    }
}

/// Makes a Certificate the owner of its Secret, so that the Secret is deleted with the cluster. By default,
/// cert-manager leaves it behind. Returns whether the Secret exists and has an owner.
async fn set_secret_owner(
    certificates: &ClusterCertificates<'_>,
    certificate: &Certificate,
) -> Result<bool, KubernetesError> {
    let found = certificates.secret(&certificate.spec.secret_name, PASS_MAX_AGE).await?;
    let Some(secret) = found else { return Ok(false) };
    if secret.owner.is_some() {
        return Ok(true);
    }
    let (uid, owner) = (certificates.uid(), render::owner(certificate));
    let owned = certificates.secrets.set_owner(&secret.identity, &uid, &owner).await;
    if let Err(error) = &owned {
        // The certificate is usable anyway. The write may have raced with cert-manager.
        debug!(secret = secret.identity.name, %error, "failed to set the owner of a cert-manager Secret");
    }
    Ok(owned.is_ok())
}

#[cfg(test)]
mod tests {
    use std::{collections::BTreeMap, sync::Arc};

    use axum::{
        Router,
        extract::State,
        http::{Method, StatusCode, Uri},
    };
    use kube::{Client, Config};
    use serde_json::{Value, json};

    use super::*;
    use crate::{api_server::writes::ApiWriter, certificates::Secrets};

    /// The mock API server's objects, by path. A POST assigns a UID, and a patch merges into the metadata.
    type Objects = Arc<Mutex<BTreeMap<String, Value>>>;

    async fn serve(
        State(objects): State<Objects>,
        method: Method,
        uri: Uri,
        body: String,
    ) -> (StatusCode, String) {
        let mut objects = objects.lock();
        let body: Value = serde_json::from_str(&body).unwrap_or_default();
        let path = uri.path().to_owned();
        if method == Method::POST {
            let name = body["metadata"]["name"].as_str().unwrap();
            let mut created = body.clone();
            created["metadata"]["uid"] = json!(format!("uid-of-{name}"));
            objects.insert(format!("{path}/{name}"), created.clone());
            return (StatusCode::CREATED, created.to_string());
        }
        let Some(found) = objects.get_mut(&path) else {
            let status = json!({ "status": "Failure", "reason": "NotFound", "message": "none", "code": 404 });
            return (StatusCode::NOT_FOUND, status.to_string());
        };
        for (field, value) in body["metadata"].as_object().into_iter().flatten() {
            found["metadata"][field] = value.clone();
        }
        (StatusCode::OK, found.to_string())
    }

    #[tokio::test]
    async fn an_issued_secret_is_owned_by_its_certificate() {
        let objects = Objects::default();
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = format!("http://{}", listener.local_addr().unwrap());
        let routes = Router::new().fallback(serve).with_state(Arc::clone(&objects));
        tokio::spawn(async move { axum::serve(listener, routes).await });
        let client = Client::try_from(Config::new(address.parse().unwrap())).unwrap();
        let tls = json!({ "peer": { "mode": "CertManager", "issuerRef": { "name": "ours" } } });
        let cluster = serde_json::from_value(json!({
            "metadata": { "name": "demo", "namespace": "ns", "uid": "c" }, "spec": { "size": 3, "tls": tls },
        }))
        .unwrap();
        let secret = "/api/v1/namespaces/ns/secrets/demo-peer-issued";
        let owners = |objects: &Objects| objects.lock()[secret]["metadata"]["ownerReferences"].clone();
        // Each call starts with empty caches, like a restarted operator.
        let reconcile = async || {
            let secrets = Secrets::new(ApiWriter::new(client.clone(), Arc::default()));
            let certificates =
                ClusterCertificates { secrets: &secrets, cluster: &cluster, cluster_domain: "cluster.local" };
            let requests = CertificateRequests::default();
            requests.ensure(&certificates).await;
            assert_eq!(requests.problem(), None);
        };
        reconcile().await;
        let created = json!({ "metadata": { "name": "demo-peer-issued", "namespace": "ns", "uid": "s" } });
        objects.lock().insert(secret.to_owned(), created);
        reconcile().await;
        let owner = owners(&objects)[0].clone();
        assert_eq!(
            (&owner["kind"], &owner["uid"]),
            (&json!("Certificate"), &json!("uid-of-demo-peer-issued"))
        );
        objects.lock().get_mut(secret).unwrap()["metadata"]["ownerReferences"][0]["uid"] = json!("other");
        reconcile().await;
        assert_eq!(owners(&objects)[0]["uid"], "other", "an existing owner is kept");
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
