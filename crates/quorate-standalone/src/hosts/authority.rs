//! The agent CA. It is separate from etcd's CAs, because etcd accepts any peer with a certificate from the
//! peer CA.
//!
//! Every host has the CA key, so any host can replace a lost administrator's machine. Each process issues its
//! own certificate and never stores it. All certificates have the same name: agents are identified by their
//! ID, not by their address.

use std::{error::Error, sync::Arc, time::Duration};

use jiff::Timestamp;
use quorate_etcd::tls_config;
use quorate_pki::{Ca, Issued, Request, SecretKey};
use quorate_plan::{certificates::issued_at, transport::CaId};
use ring::hmac;
use rustls::{
    ClientConfig, RootCertStore, ServerConfig,
    pki_types::{CertificateDer, PrivateKeyDer, pem::PemObject},
    server::WebPkiClientVerifier,
};

use super::stored_state::StoredState;
use crate::error::{HostsError, Result};

/// The name in every certificate.
pub(super) const NAME: &str = "quorate-agent";
/// The lifetime of the CA. It must not expire, because only `quorate host rekey` can replace it, over SSH.
const LIFETIME: Duration = Duration::from_secs(100 * 365 * 24 * 3600);
const KEY_HEADER: &str = "-----BEGIN PRIVATE KEY";

/// The agent CA and the certificate of this process.
#[derive(Debug)]
pub(super) struct AgentCa {
    authority: Ca,
    certificate: Issued,
}

impl AgentCa {
    /// Generates a CA and returns its certificate and key as one PEM document.
    pub(crate) fn generate() -> Result<SecretKey> {
        let generated = Ca::generate("quorate agents", Timestamp::now(), LIFETIME)?;
        Ok(SecretKey::new([generated.certificate(), generated.key().reveal()].concat()))
    }

    pub(crate) fn load(pem: &SecretKey) -> Result<Self> {
        let key_start = pem.reveal().find(KEY_HEADER).unwrap_or_default();
        let (certificate, key) = pem.reveal().split_at(key_start);
        let authority = Ca::load(certificate, SecretKey::new(key.trim())).map_err(|error| {
            HostsError::Failed(format!("cannot load agents.pem: {error}; copy it from another host"))
        })?;

        let request = Request { common_name: NAME.into(), names: vec![NAME.into()] };
        // Dated like the CA, because the clock of a host that has just booted may be wrong.
        let issued = authority.issue(&request, issued_at(authority.facts().since), LIFETIME)?;
        Ok(Self { authority, certificate: issued })
    }

    pub(crate) fn id(&self) -> CaId {
        self.authority.id().clone()
    }

    pub(crate) fn client(&self) -> Result<ClientConfig> {
        Ok(tls_config(
            self.authority.certificate(),
            Some((&self.certificate.certificate, &self.certificate.key)),
        )?)
    }

    /// Returns a server configuration that requires a client certificate issued by this CA.
    pub(crate) fn server(&self) -> Result<ServerConfig> {
        self.build_server_config()
            .map_err(|error| HostsError::Failed(format!("cannot use agents.pem: {error}")))
    }

    fn build_server_config(&self) -> std::result::Result<ServerConfig, Box<dyn Error>> {
        let provider = Arc::new(quorate_etcd::crypto_provider());
        let mut roots = RootCertStore::empty();
        roots.add(CertificateDer::from_pem_slice(self.authority.certificate().as_bytes())?)?;
        let clients =
            WebPkiClientVerifier::builder_with_provider(roots.into(), Arc::clone(&provider)).build()?;

        let certificate = CertificateDer::from_pem_slice(self.certificate.certificate.as_bytes())?;
        let key = PrivateKeyDer::from_pem_slice(self.certificate.key.reveal().as_bytes())?;

        let builder = ServerConfig::builder_with_provider(provider)
            .with_protocol_versions(&[&rustls::version::TLS13])?;
        Ok(builder
            .with_client_cert_verifier(clients)
            .with_single_cert(vec![certificate], key)?)
    }

    /// Encodes the cluster state for storage in etcd: JSON, a newline, and the HMAC in hex. The signature is
    /// needed because any etcd client can write the key, and the cluster state determines what runs on the
    /// hosts.
    pub(crate) fn sign(&self, state: &StoredState) -> Result<Vec<u8>> {
        let json = serde_json::to_string(state)?;
        let tag: String = hmac::sign(&self.key(), json.as_bytes())
            .as_ref()
            .iter()
            .map(|byte| format!("{byte:02x}"))
            .collect();
        Ok(format!("{json}\n{tag}").into_bytes())
    }

    /// Decodes a value written by [`Self::sign`]. Returns `None` unless an agent of this cluster signed it.
    pub(crate) fn verify(&self, value: &[u8]) -> Option<StoredState> {
        let (json, hex) = std::str::from_utf8(value).ok()?.split_once('\n')?;
        let tag = (0..hex.len())
            .step_by(2)
            .map(|index| u8::from_str_radix(hex.get(index..index + 2)?, 16).ok())
            .collect::<Option<Vec<_>>>()?;

        hmac::verify(&self.key(), json.as_bytes(), &tag).ok()?;
        serde_json::from_str(json).ok()
    }

    fn key(&self) -> hmac::Key {
        hmac::Key::new(hmac::HMAC_SHA256, self.authority.key().reveal().as_bytes())
    }
}
