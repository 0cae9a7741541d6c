//! Renders the cert-manager Certificates for members and clients.

use kube::{CustomResource, ResourceExt};
use quorate_api::{CertificateOptions, CommonMetadata, EtcdCluster, ExternalCertificates, IssuerRef, Tls};
use quorate_plan::Side;
use serde::{Deserialize, Serialize};

use super::{common_metadata, meta};
use crate::labels;

/// The fields of a cert-manager Certificate spec that the operator sets.
#[derive(CustomResource, Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[kube(group = "cert-manager.io", version = "v1", kind = "Certificate", namespaced, schema = "disabled")]
#[kube(status = "CertificateStatus")]
#[serde(rename_all = "camelCase")]
pub(crate) struct CertificateSpec {
    /// The Secret in which cert-manager stores the certificate.
    pub secret_name: String,
    /// The common name, which etcd uses as the user name.
    pub common_name: String,
    /// The DNS subject alternative names.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub dns_names: Vec<String>,
    /// The IP subject alternative names.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub ip_addresses: Vec<String>,
    /// The key usages, such as `server auth`.
    pub usages: Vec<String>,
    /// The private key settings.
    pub private_key: PrivateKey,
    /// The issuer that signs the certificate.
    pub issuer_ref: Issuer,
    /// The lifetime of the certificate, such as `2160h`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub duration: Option<String>,
    /// How long before its expiry the certificate is renewed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub renew_before: Option<String>,
    /// The labels and annotations of the Secret. Not read, because others may add to them.
    #[serde(skip_deserializing, skip_serializing_if = "CommonMetadata::is_empty")]
    pub secret_template: CommonMetadata,
}

/// The fields of a cert-manager Certificate status that the operator reads.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct CertificateStatus {
    /// The conditions, such as `Issuing`.
    #[serde(default)]
    pub conditions: Vec<serde_json::Value>,
}

/// The private key settings of a Certificate.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct PrivateKey {
    /// The key algorithm, such as `ECDSA`.
    pub algorithm: String,
    /// The key size in bits.
    pub size: u16,
    /// The key encoding, such as `PKCS8`.
    pub encoding: String,
    /// Whether each renewal generates a new key (`Always` or `Never`).
    pub rotation_policy: String,
}

/// A reference to a cert-manager issuer.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Issuer {
    pub name: String,
    pub kind: String,
    pub group: String,
}

/// Returns the sides (peer, client) whose certificates come from cert-manager.
pub(crate) fn issued_sides(cluster: &EtcdCluster) -> impl Iterator<Item = Side> {
    issuers(cluster).map(|(side, _)| side)
}

fn issuers(cluster: &EtcdCluster) -> impl Iterator<Item = (Side, IssuerRef)> {
    Side::ALL
        .into_iter()
        .filter_map(|side| match Tls::external_source(cluster.spec.tls.as_ref(), side)? {
            ExternalCertificates::Issuer(issuer) => Some((side, issuer)),
            ExternalCertificates::Secrets { .. } => None,
        })
}

/// Renders a cluster's Certificates, each with the side that uses it.
pub(crate) fn certificates(cluster: &EtcdCluster, cluster_domain: &str) -> Vec<(Side, Certificate)> {
    let name = cluster.name_any();

    let mut certificates = Vec::new();
    for (side, issuer) in issuers(cluster) {
        let options = Tls::certificate_options(cluster.spec.tls.as_ref(), side)
            .cloned()
            .unwrap_or_default();
        let names = member_names(cluster, cluster_domain, side, &options);
        let for_members = certificate(cluster, labels::issued_secret(&name, side), names, &issuer, &options);
        certificates.push((side, for_members));

        if side == Side::Client {
            let for_clients =
                certificate(cluster, labels::issued_client_secret(&name), Vec::new(), &issuer, &options);
            certificates.push((side, for_clients));
        }
    }

    certificates
}

/// Returns the subject alternative names of the members' Certificate.
fn member_names(
    cluster: &EtcdCluster,
    cluster_domain: &str,
    side: Side,
    options: &CertificateOptions,
) -> Vec<String> {
    let mut names = shared_names(cluster, cluster_domain, side);
    if side == Side::Client {
        names.extend(Tls::extra_names(cluster.spec.tls.as_ref()));
    }
    if !options.omit_short_names {
        names.push("localhost".to_owned());
    }

    if side == Side::Client {
        let service = labels::client_service(&cluster.name_any());
        let namespace = cluster.namespace().unwrap_or_default();
        names.push(format!("{service}.{namespace}.svc"));
        if !options.omit_short_names {
            names.extend([format!("{service}.{namespace}"), service]);
        }
    }

    names
}

/// Renders a Certificate for members, or for a client if there are no `names`.
fn certificate(
    cluster: &EtcdCluster,
    name: String,
    names: Vec<String>,
    issuer: &IssuerRef,
    options: &CertificateOptions,
) -> Certificate {
    let (algorithm, size) = options.key();
    let mut usages = vec!["digital signature"];
    if algorithm == "RSA" {
        usages.push("key encipherment");
    }
    if !names.is_empty() {
        usages.push("server auth");
    }
    // Members need this too: they connect to each other, and etcd's JSON gateway is a client of its own member.
    usages.push("client auth");

    let (ip_addresses, dns_names) =
        names.into_iter().partition(|name| name.parse::<core::net::IpAddr>().is_ok());
    let spec = CertificateSpec {
        secret_name: name.clone(),
        common_name: format!("{name}{}", options.common_name_suffix.as_deref().unwrap_or_default()),
        dns_names,
        ip_addresses,
        usages: usages.into_iter().map(str::to_owned).collect(),
        private_key: PrivateKey {
            algorithm: algorithm.to_owned(),
            size,
            encoding: "PKCS8".to_owned(),
            rotation_policy: "Always".to_owned(),
        },
        issuer_ref: Issuer {
            name: issuer.name.clone(),
            kind: issuer.kind.clone().unwrap_or_else(|| "Issuer".to_owned()),
            group: issuer.group.clone().unwrap_or_else(|| "cert-manager.io".to_owned()),
        },
        duration: options.duration.clone(),
        renew_before: options.renew_before.clone(),
        secret_template: common_metadata::desired(cluster),
    };

    Certificate { metadata: meta::for_cluster(name, cluster), spec, status: None }
}

/// Returns the names that a certificate must cover if all members share it.
pub(crate) fn shared_names(cluster: &EtcdCluster, cluster_domain: &str, side: Side) -> Vec<String> {
    let namespace = cluster.namespace().unwrap_or_default();
    let peers = super::peer_domain(&cluster.name_any(), &namespace, cluster_domain);

    let mut names = vec![format!("*.{peers}")];
    match side {
        // etcd resolves this name and expects the connecting peer's address among the results.
        Side::Peer => names.push(peers),
        Side::Client => {
            let service = labels::client_service(&cluster.name_any());
            names.push(format!("{service}.{namespace}.svc.{cluster_domain}"));
            names.push("127.0.0.1".to_owned());
        }
    }

    names.iter().map(|name| name.to_lowercase()).collect()
}

#[cfg(test)]
mod tests {
    use quorate_api::EtcdClusterSpec;
    use serde_json::json;

    use super::*;

    #[test]
    fn certificates_request_exactly_the_required_names_and_usages() {
        let cluster = |tls| {
            let spec: EtcdClusterSpec = serde_json::from_value(json!({ "size": 3, "tls": tls })).unwrap();
            let mut cluster = EtcdCluster::new("demo", spec);
            cluster.metadata.namespace = Some("ns".into());
            let certificates = certificates(&cluster, "cluster.local").into_iter();
            certificates.map(|(_, certificate)| certificate).collect::<Vec<_>>()
        };
        let issuer = json!({ "mode": "CertManager", "issuerRef": { "name": "ours" } });
        let all = cluster(json!({ "peer": issuer, "client": issuer }));
        let names: Vec<_> = all.iter().map(|certificate| certificate.spec.secret_name.as_str()).collect();
        assert_eq!(names, ["demo-peer-issued", "demo-client-issued", "demo-issued"]);
        let [peer, members, clients] = all.as_slice() else {
            panic!("{names:?}")
        };
        let peers = ["*.demo-peers.ns.svc.cluster.local", "demo-peers.ns.svc.cluster.local", "localhost"];
        assert_eq!(peer.spec.dns_names, peers);
        assert!(members.spec.dns_names.iter().any(|name| name == "demo.ns.svc"));
        assert_eq!(members.spec.ip_addresses, ["127.0.0.1"]);
        for presented in [peer, members] {
            assert_eq!(presented.spec.usages, ["digital signature", "server auth", "client auth"]);
        }
        assert_eq!(clients.spec.usages, ["digital signature", "client auth"]);
        assert_eq!(clients.spec.issuer_ref.kind, "Issuer");
        let external = json!({ "mode": "Secret", "secretName": "mine" });
        assert_eq!(cluster(json!({ "peer": external })).len(), 0);
    }
}
