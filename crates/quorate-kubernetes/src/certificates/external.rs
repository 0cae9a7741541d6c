//! Reads and validates externally issued certificates (the TLS modes `Secret` and `CertManager`).

use jiff::Timestamp;
use kube::ResourceExt;
use quorate_api::{ExternalCertificates as Place, Tls};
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
        location: &Place,
    ) -> Result<(ExternalFiles, Option<String>), String> {
        let name = self.cluster.name_any();
        let [members, clients] = self.external_secret_names(side, location);
        let mut files = ExternalFiles { members: self.key_pair(&members, location).await?, clients: None };
        add_cas(&mut files.members, self.ca_bundle(side).await?);
        let is_issued = matches!(location, Place::Issuer(_));
        if is_issued && files.members.get("ca.crt").is_none_or(String::is_empty) {
            return Err(format!(
                "Secret {members}: the issuer provides no ca.crt; name its CA in spec.tls.{side}.caBundle"
            ));
        }
        let (now, names) = (Timestamp::now(), render::shared_names(self.cluster, self.cluster_domain, side));
        let found = ExternalCertificate::of(&files.members, now);
        if let Some(reason) = found
            .authorities
            .observed()
            .problem
            .or_else(|| found.lacks(&names, true, side == Side::Peer))
        {
            return Err(format!("Secret {members}: {reason}"));
        }
        let request = self.request(&format!("{name}-trial"), side, &[]);
        // The operator issues its own client certificate from a CA.
        let usages = if found.leaf.is_some() {
            leaves::usages(side)
        } else {
            &Usage::BOTH
        };
        trial::sample(found.leaf.as_ref(), &found.authorities, &request, now)
            .and_then(|certificate| pki::verify(&certificate, &found.authorities.bundle(), usages, now))
            .map_err(|rejection| format!("Secret {members}: {rejection}"))?;
        if side == Side::Client && !(members == clients && found.authorities.issuer().is_some()) {
            let mut pair = self.key_pair(&clients, location).await?;
            // cert-manager renews each certificate separately, so they can have different CAs for weeks. Of the user's
            // Secrets, only the members' defines which CAs are trusted.
            add_cas(&mut files.members, pair.remove("ca.crt").filter(|_| is_issued));
            pair.insert("ca.crt".into(), ExternalCertificate::of(&files.members, now).authorities.bundle());
            check_client(&ExternalCertificate::of(&pair, now), now)
                .map_err(|reason| format!("Secret {clients}: {reason}"))?;
            files.clients = Some(pair);
        }
        // Clients can still connect, so the certificate is used. Rejecting a renewal would cut them off when the current
        // certificate expires.
        let warning = found.lacks(&[], true, true).map(|reason| {
            format!("Secret {members}: {reason}; until then, etcd's JSON gateway and etcdctl in member Pods do not work")
        });
        Ok((files, warning))
    }

    /// Returns the names of the Secrets with the members' certificate and with the operator's.
    fn external_secret_names(&self, side: Side, location: &Place) -> [String; 2] {
        let name = self.cluster.name_any();
        match location {
            Place::Secrets { members, clients } => [members.clone(), clients.clone()],
            Place::Issuer(_) => [labels::issued_secret(&name, side), labels::issued_client_secret(&name)],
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
            let bundle = self.added_tls().side(side).ca_bundle.clone().map(|bundle| bundle.secret_name);
            for name in [Some(members), (side == Side::Client).then_some(clients), bundle]
                .into_iter()
                .flatten()
            {
                versions.push(self.secret(&name).await?.map(|secret| secret.identity.version));
            }
        }
        Ok(versions)
    }

    /// Reads `ca.crt`, `tls.crt` and `tls.key` from an external Secret.
    async fn key_pair(&self, name: &str, location: &Place) -> Result<SecretData, String> {
        let mut data = self.external_secret(name).await?.ok_or_else(|| match location {
            Place::Secrets { .. } => format!("Secret {name} is missing: create it with the keys ca.crt, tls.crt and tls.key"),
            Place::Issuer(_) => format!("Secret {name} is missing: cert-manager creates it; check `kubectl describe certificate {name}`"),
        })?;
        data.retain(|key, _| matches!(key.as_str(), "ca.crt" | "tls.crt" | "tls.key"));
        Ok(data)
    }

    /// Reads the CAs that `caBundle` refers to, if it is set.
    pub(super) async fn ca_bundle(&self, side: Side) -> Result<Option<String>, String> {
        let Some(bundle) = self.added_tls().side(side).ca_bundle.clone() else {
            return Ok(None);
        };
        let (name, key) = (&bundle.secret_name, bundle.key.as_deref().unwrap_or("ca.crt"));
        let pem = self.external_secret(name).await?.and_then(|mut data| data.remove(key));
        let pem = pem.ok_or_else(|| {
            format!("spec.tls.{side}.caBundle: Secret {name} is missing, or lacks the key {key}")
        })?;
        pki::bundle(&pem).map_err(|error| format!("Secret {name}: {key}: {error}"))?;
        Ok(Some(pem))
    }

    /// Returns the entries of an external Secret. A Secret that the operator manages is an error.
    pub(super) async fn external_secret(&self, name: &str) -> Result<Option<SecretData>, String> {
        let cluster = self.cluster.name_any();
        let issued = Side::ALL.map(|side| labels::issued_secret(&cluster, side));
        // The Secrets that cert-manager issues carry the cluster's UID label too.
        let external =
            issued.iter().any(|secret| secret == name) || name == labels::issued_client_secret(&cluster);
        match self.secret(name).await {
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

fn add_cas(data: &mut SecretData, pem: Option<String>) {
    for block in pem.iter().flat_map(|pem| pki::blocks(pem)) {
        let bundle = data.entry("ca.crt".into()).or_default();
        if !bundle.contains(block.trim()) {
            bundle.insert_str(0, &block);
        }
    }
}

fn check_client(found: &ExternalCertificate, now: Timestamp) -> Result<(), String> {
    match (found.authorities.observed().problem.or_else(|| found.lacks(&[], false, true)), &found.leaf) {
        (Some(reason), _) => Err(reason),
        (None, None) => Err("tls.crt is a CA certificate, not a client certificate".into()),
        (None, Some((_, issued))) => {
            pki::verify(&issued.certificate, &found.authorities.bundle(), &[Usage::Client], now)
                .map_err(|rejection| rejection.to_string())
        }
    }
}
