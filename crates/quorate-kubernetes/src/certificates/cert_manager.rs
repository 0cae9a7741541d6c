//! The mode CertManager: Certificates of cert-manager that ask an issuer for what members and clients show.
//!
//! What cert-manager makes of them are Secrets like those that a person keeps, and they are used in the same way.

use std::time::{Duration, Instant};

use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use kube::{Resource, ResourceExt};
use parking_lot::Mutex;
use tracing::debug;

use super::{ClusterCertificates, secrets::FRESH};
use crate::{
    error::KubernetesError,
    labels,
    render::{self, Certificate, CertificateSpec},
};

/// How long Certificates that were seen to be right count as right, once their Secrets are there as well.
const TRUSTED_FOR: Duration = Duration::from_secs(60);

/// What was asked of cert-manager for one cluster, last.
#[derive(Debug, Default)]
pub(crate) struct CertificateRequests(Mutex<Asked>);

#[derive(Debug, Default)]
struct Asked {
    /// What was seen to be there, and until when that is believed.
    right: Option<(Instant, Vec<CertificateSpec>)>,
    /// Why it could not be asked.
    problem: Option<String>,
}

fn owner(meta: &ObjectMeta) -> Option<&str> {
    Some(meta.owner_references.as_ref()?.first()?.uid.as_str())
}

/// Whether a Certificate that is there belongs to the same cluster as the one that is wanted. One without an owner is what a
/// cluster of this name left whose EtcdCluster was deleted alone.
fn is_own(found: &ObjectMeta, wanted: &ObjectMeta) -> bool {
    let cluster = |meta: &ObjectMeta| meta.labels.as_ref()?.get(labels::CLUSTER).cloned();
    match owner(found) {
        Some(uid) => owner(wanted) == Some(uid),
        None => cluster(found).is_some() && cluster(found) == cluster(wanted),
    }
}

impl CertificateRequests {
    /// Makes the Certificates, and corrects those that are not as they should be.
    pub(crate) async fn ensure(&self, certificates: &ClusterCertificates<'_>) {
        let made = self.make(certificates).await;
        self.0.lock().problem =
            made.err().map(|error| format!("cert-manager could not be asked for certificates: {error}"));
    }

    /// Why cert-manager could not be asked, last.
    pub(super) fn problem(&self) -> Option<String> {
        self.0.lock().problem.clone()
    }

    async fn make(&self, certificates: &ClusterCertificates<'_>) -> Result<(), KubernetesError> {
        let wanted = render::certificates(certificates.cluster, certificates.cluster_domain);
        let specs: Vec<_> = wanted.iter().map(|one| one.spec.clone()).collect();
        let is_right = |(until, seen): &(Instant, Vec<_>)| *seen == specs && Instant::now() < *until;
        if wanted.is_empty() || self.0.lock().right.as_ref().is_some_and(is_right) {
            return Ok(());
        }
        let writer = &certificates.secrets.writer;
        let mut trusted_for = TRUSTED_FOR;
        for one in &wanted {
            match writer.certificate(&certificates.namespace(), &one.name_any()).await? {
                None => writer.make_certificate(one).await?,
                Some(found) if !is_own(found.meta(), one.meta()) => {
                    return Err(KubernetesError::Foreign { kind: "Certificate", name: one.name_any() });
                }
                Some(found) if found.spec == one.spec && owner(found.meta()).is_some() => {
                    if own_secret(certificates, &found).await? {
                        continue;
                    }
                }
                Some(found) => writer.change_certificate(&found, one).await?,
            }
            trusted_for = FRESH;
        }
        self.0.lock().right = Some((Instant::now() + trusted_for, specs));
        Ok(())
    }
}

/// Has the Secret that cert-manager made go with its Certificate, and so with the cluster: cert-manager itself leaves it behind
/// unless it is told otherwise. Answers whether that is so.
async fn own_secret(
    certificates: &ClusterCertificates<'_>,
    certificate: &Certificate,
) -> Result<bool, KubernetesError> {
    let found = certificates.secret(&certificate.spec.secret_name, FRESH).await?;
    let Some(secret) = found else { return Ok(false) };
    if secret.owner.is_some() {
        return Ok(true);
    }
    let (uid, owner) = (certificates.uid(), render::owner(certificate));
    let owned = certificates.secrets.own(&secret.identity, &uid, &owner).await;
    if let Err(error) = &owned {
        // The certificate is as good without; cert-manager may just have written it.
        debug!(%error, "a Secret of cert-manager does not go with its Certificate yet");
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

    /// Objects by path. What is made gets a UID, and changes merge into the metadata.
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
            let mut made = body.clone();
            made["metadata"]["uid"] = json!(format!("uid-of-{name}"));
            objects.insert(format!("{path}/{name}"), made.clone());
            return (StatusCode::CREATED, made.to_string());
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
    async fn what_cert_manager_made_goes_with_its_certificate() {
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
        // Each time by an operator that knows of nothing yet.
        let look = async || {
            let secrets = Secrets::new(ApiWriter::new(client.clone(), Arc::default()));
            let certificates =
                ClusterCertificates { secrets: &secrets, cluster: &cluster, cluster_domain: "cluster.local" };
            let requests = CertificateRequests::default();
            requests.ensure(&certificates).await;
            assert_eq!(requests.problem(), None);
        };
        look().await;
        let made = json!({ "metadata": { "name": "demo-peer-issued", "namespace": "ns", "uid": "s" } });
        objects.lock().insert(secret.to_owned(), made);
        look().await;
        let owner = owners(&objects)[0].clone();
        assert_eq!(
            (&owner["kind"], &owner["uid"]),
            (&json!("Certificate"), &json!("uid-of-demo-peer-issued"))
        );
        objects.lock().get_mut(secret).unwrap()["metadata"]["ownerReferences"][0]["uid"] = json!("other");
        look().await;
        assert_eq!(owners(&objects)[0]["uid"], "other", "it goes with somebody already");
    }

    #[test]
    fn what_a_cluster_that_was_deleted_alone_left_is_this_ones() {
        let meta = |label: Option<&str>, owner: Option<&str>| {
            let owner =
                owner.map(|uid| json!({ "apiVersion": "v1", "kind": "x", "name": "demo", "uid": uid }));
            let labels = label.map(|name| json!({ labels::CLUSTER: name }));
            let owners: Vec<_> = owner.into_iter().collect();
            serde_json::from_value::<ObjectMeta>(json!({ "labels": labels, "ownerReferences": owners }))
                .unwrap()
        };
        let wanted = meta(Some("demo"), Some("new"));
        for (case, label, owner, expected) in [
            ("its own", Some("demo"), Some("new"), true),
            ("its own, without its label", None, Some("new"), true),
            ("left behind", Some("demo"), None, true),
            ("about to go with a former cluster", Some("demo"), Some("old"), false),
            ("another cluster's", Some("other"), None, false),
            ("a person's", None, None, false),
        ] {
            assert_eq!(is_own(&meta(label, owner), &wanted), expected, "{case}");
        }
    }
}
