//! Validates a member's certificates before etcd starts, and loads them for the guard's own connections.

use std::{collections::BTreeSet, fs, path::Path, sync::Arc};

use jiff::Timestamp;
use quorate_etcd::{Credentials, Identity};
use quorate_pki::{Certificate, SecretKey, bundle, first_expiring_ca};
use quorate_plan::{Side, Sides, transport::CaId};
use rustls::{ClientConfig, pki_types::ServerName};

use super::{
    command,
    protocol::{Assignment, SnapshotCredentials},
};
use crate::CertificateFiles;

/// Checks that etcd can start with the certificates in `dir`. The kubelet writes the files from the member's
/// Secret when the Pod is created, and updates them within a minute or two of a change.
pub(super) fn check(assignment: &Assignment, dir: &Path, now: Timestamp) -> Result<(), String> {
    let files = command::certificates(assignment, dir);
    for side in Side::ALL {
        let Some(files) = files.get(side) else {
            continue;
        };

        let trust = &assignment.transport.get(side).trust;
        read(files)
            .and_then(|identity| validate(&identity, trust, now))
            .map_err(|error| {
                format!("cannot use the {side} TLS certificates from the member's Secret: {error}")
            })?;
    }
    Ok(())
}

/// Returns the guard's credentials. A side whose certificates are unusable gets no TLS configuration.
pub(super) fn credentials(assignment: &Assignment, dir: &Path) -> Credentials {
    let files = command::certificates(assignment, dir);
    Credentials {
        client: tls_config(&files, Side::Client),
        peer: tls_config(&files, Side::Peer),
        // Peers are dialed at the addresses of this DNS name, which every peer certificate contains.
        names: Sides { peer: ServerName::try_from(assignment.peers.clone()).ok(), client: None },
        login: None,
    }
}

fn tls_config(files: &Sides<Option<CertificateFiles>>, side: Side) -> Option<Arc<ClientConfig>> {
    let identity = read(files.get(side).as_ref()?);
    match identity.and_then(|identity| identity.config().map_err(|error| error.to_string())) {
        Ok(config) => Some(Arc::new(config)),
        Err(error) => {
            tracing::warn!(usage = %side, error, "failed to load TLS certificates");
            None
        }
    }
}

/// Opens the credentials that the operator has sealed for this member.
pub(super) fn unseal_credentials(
    assignment: &Assignment,
    dir: &Path,
    sealed: &str,
) -> Result<Credentials, String> {
    let files = command::certificates(assignment, dir)
        .client
        .ok_or("the member has no client TLS")?;
    let own_certificate = read(&files)?;
    let SnapshotCredentials { certificate, key, password } =
        SnapshotCredentials::unseal(sealed, &own_certificate.key)
            .ok_or("the kubelet has not updated the member's certificate yet")?;

    let config = Identity { certificate, key: SecretKey::new(key), ..own_certificate }.config();
    let client = Some(Arc::new(config.map_err(|error| error.to_string())?));
    Ok(Credentials { client, ..Credentials::default() }.with_password(password))
}

fn read(files: &CertificateFiles) -> Result<Identity, String> {
    let text = |path: &String| fs::read_to_string(path).map_err(|error| format!("{path}: {error}"));
    Ok(Identity {
        certificate: text(&files.certificate)?,
        key: SecretKey::new(text(&files.key)?),
        authorities: text(&files.authorities)?,
    })
}

/// Validates a certificate, its key and the CA bundle. etcd starts with almost any certificate, and only its
/// TLS handshakes fail later.
///
/// # Errors
/// Returns why a guard would not start etcd with them.
pub fn validate(identity: &Identity, trust: &BTreeSet<CaId>, now: Timestamp) -> Result<(), String> {
    let authorities = bundle(&identity.authorities).map_err(|error| error.to_string())?;
    let missing: Vec<_> = trust
        .iter()
        .filter(|id| !authorities.iter().any(|authority| authority.id == **id))
        .map(|id| id.0.as_str())
        .collect();
    if !missing.is_empty() {
        return Err(format!("the CA bundle does not contain CA {} yet", missing.join(", ")));
    }

    let own_certificate = Certificate::read(&identity.certificate).map_err(|error| error.to_string())?;
    if !own_certificate.fits(&identity.key) {
        return Err("the private key does not match the certificate".into());
    }
    if first_expiring_ca(&identity.certificate, &authorities).is_none() {
        return Err("the certificate is not signed by a trusted CA".into());
    }

    if now >= own_certificate.until {
        return Err(format!("the certificate expired at {:.0}", own_certificate.until));
    }
    if now < own_certificate.since {
        return Err(format!(
            "the certificate is not valid before {:.0}; check the clock of the node",
            own_certificate.since
        ));
    }

    Ok(())
}

#[cfg(test)]
mod tests {
    use quorate_pki::{Ca, Request};

    use super::*;

    const YEAR: std::time::Duration = std::time::Duration::from_secs(365 * 24 * 3600);

    fn now() -> jiff::Timestamp {
        "2026-01-01T00:00:00Z".parse().unwrap()
    }

    #[test]
    fn etcd_is_not_started_with_invalid_certificates() {
        let [old, new] = ["old", "new"].map(|name| Ca::generate(name, now(), 10 * YEAR).unwrap());
        let request = Request { common_name: "demo-a".into(), names: vec!["demo-a.demo-peers".into()] };
        let leaf = old.issue(&request, now(), YEAR).unwrap();
        let other = old.issue(&request, now(), YEAR).unwrap();
        let both = [old.certificate(), new.certificate()].concat();
        let message = |change: &dyn Fn(&mut Identity), trust: &[&Ca], at: Timestamp| {
            let mut identity = Identity {
                certificate: leaf.certificate.clone(),
                key: leaf.key.clone(),
                authorities: both.clone(),
            };
            change(&mut identity);
            validate(&identity, &trust.iter().map(|authority| authority.id().clone()).collect(), at)
                .err()
                .unwrap_or_default()
        };
        let only = |authority: &Ca| {
            let text = authority.certificate().to_owned();
            move |identity: &mut Identity| identity.authorities.clone_from(&text)
        };
        assert_eq!(message(&|_| {}, &[&old, &new], now()), "");
        assert_eq!(message(&|_| {}, &[&old], now()), "", "an additional CA in the bundle is allowed");
        for (change, trust, at, expected) in [
            (&only(&old) as &dyn Fn(&mut Identity), vec![&old, &new], now(), "does not contain CA"),
            (&only(&new), vec![&new], now(), "not signed by a trusted CA"),
            (&|identity| identity.key = other.key.clone(), vec![&old], now(), "private key"),
            (
                &|identity| identity.certificate = "garbage".into(),
                vec![&old],
                now(),
                "no valid PEM certificate",
            ),
            (&|identity| identity.authorities = String::new(), vec![], now(), "no valid PEM certificate"),
            (&|_| {}, vec![&old], now() + YEAR, "expired at 2027-01-01"),
            (&|_| {}, vec![&old], now() - YEAR, "check the clock"),
        ] {
            let message = message(change, &trust, at);
            assert!(message.contains(expected), "{expected}: {message}");
            assert!(!message.contains("PRIVATE KEY"), "{message}");
        }
    }
}
