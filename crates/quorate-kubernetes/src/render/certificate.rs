//! The Certificates of cert-manager that ask an issuer for what members and clients show.

use kube::{CustomResource, ResourceExt};
use quorate_api::{EtcdCluster, ExternalCertificates, IssuerRef, Tls};
use quorate_plan::Side;
use serde::{Deserialize, Serialize};

use super::meta;
use crate::labels;

/// What is asked of cert-manager: the fields of its Certificate that are used here.
#[derive(CustomResource, Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[kube(group = "cert-manager.io", version = "v1", kind = "Certificate", namespaced, schema = "disabled")]
#[serde(rename_all = "camelCase")]
pub struct CertificateSpec {
    /// Where it puts what it made.
    pub secret_name: String,
    /// The common name; etcd takes it for that of a user.
    pub common_name: String,
    /// The DNS names.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub dns_names: Vec<String>,
    /// The addresses.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub ip_addresses: Vec<String>,
    /// What it is for.
    pub usages: Vec<String>,
    /// Which key it has.
    pub private_key: PrivateKey,
    /// Who signs it.
    pub issuer_ref: Issuer,
}

/// The key of a certificate.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct PrivateKey {
    /// Of which kind.
    pub algorithm: String,
    /// How long.
    pub size: u16,
    /// In which form.
    pub encoding: String,
    /// Whether each certificate gets another one.
    pub rotation_policy: String,
}

/// Who signs.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Issuer {
    /// Its name.
    pub name: String,
    /// Its kind.
    pub kind: String,
    /// The group of that kind.
    pub group: String,
}

/// The sides whose certificates an issuer signs.
pub fn issued_sides(cluster: &EtcdCluster) -> impl Iterator<Item = Side> {
    issuers(cluster).map(|(side, _)| side)
}

fn issuers(cluster: &EtcdCluster) -> impl Iterator<Item = (Side, IssuerRef)> {
    Side::ALL.into_iter().filter_map(|side| match Tls::given(cluster.spec.tls.as_ref(), side)? {
        ExternalCertificates::Issuer(issuer) => Some((side, issuer)),
        ExternalCertificates::Secrets { .. } => None,
    })
}

/// The Certificates of a cluster.
pub fn certificates(cluster: &EtcdCluster, cluster_domain: &str) -> Vec<Certificate> {
    let name = cluster.name_any();
    let mut all = Vec::new();
    for (side, issuer) in issuers(cluster) {
        let extra = Tls::extra_names(cluster.spec.tls.as_ref().filter(|_| side == Side::Client));
        let names = names_of_all(cluster, cluster_domain, side).into_iter().chain(extra);
        let (addresses, mut dns_names): (Vec<_>, Vec<_>) =
            names.partition(|name| name.parse::<core::net::IpAddr>().is_ok());
        dns_names.push("localhost".to_owned());
        if side == Side::Client {
            let namespace = cluster.namespace().unwrap_or_default();
            let service = labels::client_service(&name);
            dns_names.extend([
                format!("{service}.{namespace}.svc"),
                format!("{service}.{namespace}"),
                service,
            ]);
        }
        let own = labels::issued_secret(&name, side);
        // As clients too: members are clients of each other, and etcd's JSON gateway is one of its own member.
        all.push(certificate(cluster, own, (dns_names, addresses), &["server auth", "client auth"], &issuer));
        if side == Side::Client {
            let secret = labels::issued_client_secret(&name);
            all.push(certificate(cluster, secret, (Vec::new(), Vec::new()), &["client auth"], &issuer));
        }
    }
    all
}

fn certificate(
    cluster: &EtcdCluster,
    name: String,
    (dns_names, ip_addresses): (Vec<String>, Vec<String>),
    usages: &[&str],
    issuer: &IssuerRef,
) -> Certificate {
    let usages = ["digital signature"].iter().chain(usages);
    let spec = CertificateSpec {
        secret_name: name.clone(),
        common_name: name.clone(),
        dns_names,
        ip_addresses,
        usages: usages.map(|usage| (*usage).to_owned()).collect(),
        private_key: PrivateKey {
            algorithm: "ECDSA".to_owned(),
            size: 256,
            encoding: "PKCS8".to_owned(),
            rotation_policy: "Always".to_owned(),
        },
        issuer_ref: Issuer {
            name: issuer.name.clone(),
            kind: issuer.kind.clone().unwrap_or_else(|| "Issuer".to_owned()),
            group: issuer.group.clone().unwrap_or_else(|| "cert-manager.io".to_owned()),
        },
    };
    Certificate { metadata: meta::of_cluster(name, cluster), spec }
}

/// The names that a certificate needs that all members show.
pub fn names_of_all(cluster: &EtcdCluster, cluster_domain: &str, side: Side) -> Vec<String> {
    let namespace = cluster.namespace().unwrap_or_default();
    let peers = super::peer_domain(&cluster.name_any(), &namespace, cluster_domain);
    let shared = match side {
        // etcd looks for the peer that connects among the addresses of this name.
        Side::Peer => peers.clone(),
        Side::Client => {
            format!("{}.{namespace}.svc.{cluster_domain}", labels::client_service(&cluster.name_any()))
        }
    };
    let here = (side == Side::Client).then(|| "127.0.0.1".to_owned());
    [format!("*.{peers}"), shared].into_iter().chain(here).map(|name| name.to_lowercase()).collect()
}

#[cfg(test)]
mod tests {
    use quorate_api::EtcdClusterSpec;
    use serde_json::json;

    use super::*;

    #[test]
    fn cert_manager_is_asked_for_what_is_needed_and_for_nothing_else() {
        let cluster = |tls| {
            let spec: EtcdClusterSpec = serde_json::from_value(json!({ "size": 3, "tls": tls })).unwrap();
            let mut cluster = EtcdCluster::new("demo", spec);
            cluster.metadata.namespace = Some("ns".into());
            certificates(&cluster, "cluster.local")
        };
        let issuer = json!({ "mode": "CertManager", "issuerRef": { "name": "ours" } });
        let all = cluster(json!({ "peer": issuer, "client": issuer }));
        let names: Vec<_> = all.iter().map(|one| one.spec.secret_name.as_str()).collect();
        assert_eq!(names, ["demo-peer-issued", "demo-client-issued", "demo-issued"]);
        let [peer, members, clients] = all.as_slice() else { panic!("{names:?}") };
        let peers = ["*.demo-peers.ns.svc.cluster.local", "demo-peers.ns.svc.cluster.local", "localhost"];
        assert_eq!(peer.spec.dns_names, peers);
        assert!(members.spec.dns_names.iter().any(|name| name == "demo.ns.svc"));
        assert_eq!(members.spec.ip_addresses, ["127.0.0.1"]);
        for shown in [peer, members] {
            assert_eq!(shown.spec.usages, ["digital signature", "server auth", "client auth"]);
        }
        assert_eq!(clients.spec.usages, ["digital signature", "client auth"]);
        assert_eq!(clients.spec.issuer_ref.kind, "Issuer");
        let given = json!({ "mode": "Secret", "secretName": "mine" });
        assert_eq!(cluster(json!({ "peer": given })).len(), 0);
    }
}
