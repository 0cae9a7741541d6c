//! Reads and validates externally issued certificates (the TLS modes `Secret` and `CertManager`).

use std::time::Duration;

use jiff::Timestamp;
use kube::ResourceExt;
use quorate_api::ExternalCertificates as Place;
use quorate_pki::{Authorities, ExternalCertificate, Issued};
use quorate_plan::{Side, certificates::LeafFacts};

use super::{ClusterCertificates, source::CertificateSource};
use crate::{
    labels,
    render::{self, SecretData},
};

impl ClusterCertificates<'_> {
    /// Reads the external peer or client certificates from Secrets that were cached at most `age` ago.
    pub(super) async fn external(&self, side: Side, location: &Place, age: Duration) -> CertificateSource {
        let name = self.cluster.name_any();
        let (members, clients) = match location {
            Place::Secrets { members, clients } => (members.clone(), clients.clone()),
            Place::Issuer(_) if side == Side::Client => {
                (labels::issued_secret(&name, side), labels::issued_client_secret(&name))
            }
            Place::Issuer(_) => (labels::issued_secret(&name, side), labels::issued_secret(&name, side)),
        };
        let remedy = |secret: &str| match location {
            Place::Secrets { .. } => "create it with the keys ca.crt, tls.crt and tls.key".to_owned(),
            Place::Issuer(_) => {
                format!("cert-manager creates it; check `kubectl describe certificate {secret}`")
            }
        };
        let now = Timestamp::now();
        let unusable = |reason| CertificateSource {
            authorities: Authorities::unusable(reason),
            is_external: true,
            ..CertificateSource::default()
        };
        let data = match self.external_secret(&members, age).await {
            Ok(Some(data)) => data,
            Ok(None) => return unusable(format!("Secret {members} is missing: {}", remedy(&members))),
            Err(error) => return unusable(error),
        };
        let found = ExternalCertificate::of(&data, now);
        let names = render::shared_names(self.cluster, self.cluster_domain, side);
        let mut problem = found.lacks(&names, true, side == Side::Peer);
        if let Some(reason) = &problem {
            problem = Some(format!("Secret {members}: {reason}"));
        }
        let mut source = CertificateSource { is_external: true, ..CertificateSource::default() };
        if side == Side::Client && !(members == clients && found.authorities.issuer().is_some()) {
            match self.external_clients(&clients, &data, &remedy(&clients), age).await {
                Ok(leaf) => source.clients = Some(leaf),
                Err(error) => _ = problem.get_or_insert(error),
            }
        }
        if problem.is_none() {
            // Clients can still connect, so the certificate is used. Rejecting a renewal would cut them off
            // when the current certificate expires.
            source.warning = found.lacks(&[], true, true).map(|reason| {
                format!(
                    "Secret {members}: {reason}; until then, etcd's JSON gateway and etcdctl in member Pods do \
                     not work"
                )
            });
            source.members = found.leaf;
        }
        let authorities = found.authorities.kept_in(&format!("Secret {members}"));
        source.authorities = match problem {
            Some(reason) => authorities.or_problem(reason),
            None => authorities,
        };
        source
    }

    /// Reads the client certificate from Secret `name`, and validates it against the CAs in `members`.
    async fn external_clients(
        &self,
        name: &str,
        members: &SecretData,
        remedy: &str,
        age: Duration,
    ) -> Result<(LeafFacts, Issued), String> {
        let own_secret = self.external_secret(name, age).await?;
        let mut entries = own_secret.ok_or_else(|| format!("Secret {name} is missing: {remedy}"))?;
        // Only the members' Secret defines which CAs are trusted.
        entries.remove("ca.crt");
        entries.extend(members.get("ca.crt").map(|text| ("ca.crt".to_owned(), text.clone())));
        let found = ExternalCertificate::of(&entries, Timestamp::now());
        let problem = found.authorities.observed().problem.or_else(|| found.lacks(&[], false, true));
        match (problem, found.leaf) {
            (None, Some(leaf)) => Ok(leaf),
            (Some(reason), _) => Err(format!("Secret {name}: {reason}")),
            (None, None) => {
                Err(format!("Secret {name}: tls.crt is a CA certificate, not a client certificate"))
            }
        }
    }

    /// Returns the entries of an external Secret. A Secret that the operator manages is an error.
    async fn external_secret(&self, name: &str, age: Duration) -> Result<Option<SecretData>, String> {
        let cluster = self.cluster.name_any();
        let issued = Side::ALL.map(|side| labels::issued_secret(&cluster, side));
        // The Secrets that cert-manager issues carry the cluster's UID label too.
        let external =
            issued.iter().any(|secret| secret == name) || name == labels::issued_client_secret(&cluster);
        match self.secret(name, age).await {
            // Only the label counts. Users may make the cluster the owner of their own Secrets, so that
            // they are deleted with it.
            Ok(Some(secret))
                if !external && secret.cluster_uid.is_some() && secret.cluster_uid == self.cluster.uid() =>
            {
                Err(format!("Secret {name} is managed by the operator; name a different Secret in spec.tls"))
            }
            Ok(secret) => Ok(secret.map(|secret| secret.held)),
            Err(error) => Err(format!("cannot read Secret {name}: {error}")),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::{collections::BTreeMap, sync::Arc};

    use axum::{Router, extract::Path, routing::get};
    use k8s_openapi::{ByteString, api::core::v1::Secret};
    use kube::{Client, Config};
    use quorate_pki::{Authority, Request, SecretKey};
    use rcgen::{CertificateParams, ExtendedKeyUsagePurpose::ServerAuth, Issuer, KeyPair};
    use serde_json::json;

    use super::*;
    use crate::{api_server::writes::ApiWriter, certificates::Secrets};

    const YEAR: std::time::Duration = std::time::Duration::from_secs(365 * 24 * 3600);

    /// Issues a server certificate that lacks the `clientAuth` usage.
    fn for_servers(authority: &Authority) -> Issued {
        let names = ["*.demo-peers.ns.svc.cluster.local", "demo.ns.svc.cluster.local", "127.0.0.1"];
        let signs = KeyPair::from_pem(authority.key().reveal()).unwrap();
        let issuer = Issuer::from_ca_cert_pem(authority.certificate(), signs).unwrap();
        let mut params = CertificateParams::new(names.map(str::to_owned)).unwrap();
        params.extended_key_usages = vec![ServerAuth];
        params.use_authority_key_identifier_extension = true;
        let key = KeyPair::generate().unwrap();
        let certificate = params.signed_by(&key, &issuer).unwrap().pem();
        Issued { certificate, key: SecretKey::new(key.serialize_pem()) }
    }

    #[tokio::test]
    async fn a_certificate_without_client_auth_is_reported_and_used() {
        let authority = Authority::generate("ours", Timestamp::now(), YEAR).unwrap();
        let request = Request { common_name: "client".into(), names: Vec::new() };
        let client = authority.issue(&request, Timestamp::now(), YEAR).unwrap();
        let stored = [("my-server", for_servers(&authority)), ("my-client", client)].map(|(name, issued)| {
            let entries = [
                ("ca.crt", authority.certificate()),
                ("tls.crt", &*issued.certificate),
                ("tls.key", issued.key.reveal()),
            ];
            let entries = entries.map(|(entry, text)| (entry.to_owned(), ByteString(text.into())));
            let mut secret = Secret { data: Some(entries.into()), ..Secret::default() };
            secret.metadata.name = Some(name.to_owned());
            (name.to_owned(), secret)
        });
        let stored = Arc::new(BTreeMap::from(stored));
        let read = async move |Path(name): Path<String>| json!(stored[&name]).to_string();
        let routes = Router::new().route("/api/v1/namespaces/ns/secrets/{name}", get(read));
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = format!("http://{}", listener.local_addr().unwrap());
        tokio::spawn(async move { axum::serve(listener, routes).await });
        let server = Client::try_from(Config::new(address.parse().unwrap())).unwrap();
        let secrets = Secrets::new(ApiWriter::new(server, Arc::default()));
        let cluster = serde_json::from_value(json!({
            "metadata": { "name": "demo", "namespace": "ns", "uid": "c" }, "spec": { "size": 3 },
        }));
        let cluster = cluster.unwrap();
        let certificates =
            ClusterCertificates { secrets: &secrets, cluster: &cluster, cluster_domain: "cluster.local" };
        let location = Place::Secrets { members: "my-server".into(), clients: "my-client".into() };
        let source = certificates.external(Side::Client, &location, Duration::ZERO).await;
        assert_eq!(source.authorities.observed().problem, None);
        assert!(source.members.is_some() && source.clients.is_some());
        let warning = source.warning.unwrap();
        assert!(
            warning.starts_with("Secret my-server: tls.crt lacks the extended key usage clientAuth"),
            "{warning}"
        );
    }
}
