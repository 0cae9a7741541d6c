//! Reads and validates externally issued certificates (the TLS modes `Secret` and `CertManager`).

use jiff::Timestamp;
use kube::ResourceExt;
use quorate_api::{ExternalCertificates, Tls};
use quorate_pki::{self as pki, ExternalCertificate, Usage};
use quorate_plan::Side;

use super::{ClusterCertificates, leaves, transition::ExternalFiles, trial};
use crate::{
    error::KubernetesError,
    labels,
    render::{self, SecretData},
};

impl ClusterCertificates<'_> {
    /// Reads the external peer or client certificates from their Secrets. Returns them with a
    /// warning about features that do not work with them, or the reason why they are unusable.
    pub(super) async fn external(
        &self,
        side: Side,
        location: &ExternalCertificates,
    ) -> Result<(ExternalFiles, Option<String>), String> {
        let [members, clients] = self.external_secret_names(side, location);
        let mut files = ExternalFiles { members: self.key_pair(&members, location).await?, clients: None };
        add_cas(&mut files.members, self.ca_bundle(side).await?);

        let is_issued = matches!(location, ExternalCertificates::Issuer(_));
        if is_issued && files.members.get("ca.crt").is_none_or(String::is_empty) {
            return Err(format!(
                "Secret {members}: the issuer provides no ca.crt; name its CA in spec.tls.{side}.caBundle"
            ));
        }

        let now = Timestamp::now();
        let certificate = ExternalCertificate::from_entries(&files.members, now);
        self.check_member_certificate(side, &certificate, now)
            .map_err(|reason| format!("Secret {members}: {reason}"))?;

        let can_issue_for_clients = members == clients && certificate.authorities.issuer().is_some();
        if side == Side::Client && !can_issue_for_clients {
            let mut pair = self.key_pair(&clients, location).await?;
            // cert-manager renews each certificate separately, so they can have different CAs for weeks. Of the user's
            // Secrets, only the members' defines which CAs are trusted.
            if is_issued {
                add_cas(&mut files.members, pair.remove("ca.crt"));
            }
            pair.insert(
                "ca.crt".into(),
                ExternalCertificate::from_entries(&files.members, now).authorities.bundle(),
            );
            check_client(&ExternalCertificate::from_entries(&pair, now), now)
                .map_err(|reason| format!("Secret {clients}: {reason}"))?;
            files.clients = Some(pair);
        }

        // Clients can still connect, so the certificate is used. Rejecting a renewal would cut them off when the current
        // certificate expires.
        let warning = certificate.lacks(&[], true, true).map(|reason| {
            format!("Secret {members}: {reason}; until then, etcd's JSON gateway and etcdctl in member Pods do not work")
        });
        Ok((files, warning))
    }

    fn check_member_certificate(
        &self,
        side: Side,
        certificate: &ExternalCertificate,
        now: Timestamp,
    ) -> Result<(), String> {
        let authorities = &certificate.authorities;
        if let Some(reason) = authorities.observed().problem {
            return Err(reason);
        }

        let names = render::shared_names(self.cluster, self.cluster_domain, side);
        if let Some(reason) = certificate.lacks(&names, true, side == Side::Peer) {
            return Err(reason);
        }

        let name = self.cluster.name_any();
        let request = self.request(&format!("{name}-trial"), side, &[]);
        // The operator issues its own client certificate from a CA.
        let usages = if certificate.leaf.is_some() {
            leaves::usages(side)
        } else {
            &Usage::BOTH
        };
        trial::sample(certificate.leaf.as_ref(), authorities, &request, now)
            .and_then(|sample| pki::verify(&sample, &authorities.bundle(), usages, now))
            .map_err(|rejection| rejection.to_string())
    }

    /// Returns the names of the Secrets with the members' certificate and with the operator's.
    fn external_secret_names(&self, side: Side, location: &ExternalCertificates) -> [String; 2] {
        let name = self.cluster.name_any();
        match location {
            ExternalCertificates::Secrets { members, clients } => [members.clone(), clients.clone()],
            ExternalCertificates::Issuer(_) => {
                [labels::issued_secret(&name, side), labels::issued_client_secret(&name)]
            }
        }
    }

    /// Returns the resource versions of all Secrets that [`Self::external`] reads.
    pub(crate) async fn external_versions(&self) -> Result<Vec<Option<u64>>, KubernetesError> {
        let mut versions = Vec::new();
        for side in Side::ALL {
            let Some(location) = Tls::external_source(self.cluster.spec.tls.as_ref(), side) else {
                continue;
            };

            let [members, clients] = self.external_secret_names(side, &location);
            let mut names = vec![members];
            if side == Side::Client {
                names.push(clients);
            }
            if let Some(bundle) = Tls::ca_bundle(self.cluster.spec.tls.as_ref(), side) {
                names.push(bundle.secret_name.clone());
            }

            for name in names {
                versions.push(self.secret(&name).await?.map(|secret| secret.identity.version));
            }
        }

        Ok(versions)
    }

    /// Reads `ca.crt`, `tls.crt` and `tls.key` from an external Secret.
    async fn key_pair(&self, name: &str, location: &ExternalCertificates) -> Result<SecretData, String> {
        let mut data = self.external_secret(name).await?.ok_or_else(|| match location {
            ExternalCertificates::Secrets { .. } => {
                format!("Secret {name} is missing: create it with the keys ca.crt, tls.crt and tls.key")
            }
            ExternalCertificates::Issuer(_) => {
                format!("Secret {name} is missing: cert-manager creates it; check `kubectl describe certificate {name}`")
            }
        })?;

        data.retain(|key, _| matches!(key.as_str(), "ca.crt" | "tls.crt" | "tls.key"));
        Ok(data)
    }

    /// Reads the CAs that `caBundle` refers to, if it is set.
    pub(super) async fn ca_bundle(&self, side: Side) -> Result<Option<String>, String> {
        let Some(bundle) = Tls::ca_bundle(self.cluster.spec.tls.as_ref(), side) else {
            return Ok(None);
        };

        let name = &bundle.secret_name;
        let key = bundle.key.as_deref().unwrap_or("ca.crt");
        let pem = self.external_secret(name).await?.and_then(|mut data| data.remove(key));
        let pem = pem.ok_or_else(|| {
            format!("spec.tls.{side}.caBundle: Secret {name} is missing, or lacks the key {key}")
        })?;

        pki::bundle(&pem).map_err(|error| format!("Secret {name}: {key}: {error}"))?;
        Ok(Some(pem))
    }

    /// Returns the entries of an external Secret. A Secret that the operator manages is an error.
    pub(super) async fn external_secret(&self, name: &str) -> Result<Option<SecretData>, String> {
        let secret = self
            .secret(name)
            .await
            .map_err(|error| format!("cannot read Secret {name}: {error}"))?;
        let Some(secret) = secret else {
            return Ok(None);
        };

        let cluster = self.cluster.name_any();
        let issued = Side::ALL.map(|side| labels::issued_secret(&cluster, side));
        // The Secrets that cert-manager issues carry the cluster's UID label too.
        let is_from_cert_manager =
            issued.iter().any(|secret| secret == name) || name == labels::issued_client_secret(&cluster);
        // Only the label counts. Users may make the cluster the owner of their own Secrets, so that
        // they are deleted with it.
        let has_cluster_label = secret.cluster_uid.is_some() && secret.cluster_uid == self.cluster.uid();
        if has_cluster_label && !is_from_cert_manager {
            return Err(format!(
                "Secret {name} is managed by the operator; name a different Secret in spec.tls"
            ));
        }

        Ok(Some(secret.held))
    }
}

fn add_cas(data: &mut SecretData, pem: Option<String>) {
    for block in pem.iter().flat_map(|pem| pki::blocks(pem)) {
        let bundle = data.entry("ca.crt".into()).or_default();
        if !bundle.contains(block.trim()) {
            bundle.insert_str(0, &block);
        }
    }
}

fn check_client(certificate: &ExternalCertificate, now: Timestamp) -> Result<(), String> {
    if let Some(reason) = certificate.authorities.observed().problem {
        return Err(reason);
    }
    if let Some(reason) = certificate.lacks(&[], false, true) {
        return Err(reason);
    }
    let Some((_, issued)) = &certificate.leaf else {
        return Err("tls.crt is a CA certificate, not a client certificate".into());
    };

    pki::verify(&issued.certificate, &certificate.authorities.bundle(), &[Usage::Client], now)
        .map_err(|rejection| rejection.to_string())
}
