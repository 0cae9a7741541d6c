//! The agents' authority: one of its own, since etcd lets in whoever the authority of its peers signed.
//!
//! Every host has its key, so that each can take the place of an admin's machine that is gone. Whoever has the key signs a
//! certificate for itself, which is never stored. All have one name: an agent is told from another by its ID, not by its address.

use std::{error::Error, sync::Arc, time::Duration};

use jiff::Timestamp;
use quorate_etcd::tls_config;
use quorate_pki::{Authority, Issued, Request, SecretKey};
use quorate_plan::certificates::made;
use ring::hmac;
use rustls::{
    ClientConfig, RootCertStore, ServerConfig,
    pki_types::{CertificateDer, PrivateKeyDer, pem::PemObject},
    server::WebPkiClientVerifier,
};

use super::{
    error::{HostsError, Result},
    register::Register,
};

/// The name in every certificate.
pub(super) const NAME: &str = "quorate-agent";
/// Another one comes only by ssh, with `quorate host rekey`, so it must not run out by itself.
const LIFE: Duration = Duration::from_secs(100 * 365 * 24 * 3600);
const KEY_BEGINS: &str = "-----BEGIN PRIVATE KEY";

/// The authority, and the certificate of this process.
#[derive(Debug)]
pub(super) struct AgentAuthority {
    authority: Authority,
    own: Issued,
}

impl AgentAuthority {
    /// The certificate and key of a new one, as one PEM.
    pub fn generate() -> Result<SecretKey> {
        let made = Authority::generate("quorate agents", Timestamp::now(), LIFE)?;
        Ok(SecretKey::new([made.certificate(), made.key().reveal()].concat()))
    }

    pub fn load(pem: &SecretKey) -> Result<Self> {
        let (certificate, key) = pem.reveal().split_at(pem.reveal().find(KEY_BEGINS).unwrap_or_default());
        let authority = Authority::load(certificate, SecretKey::new(key.trim()))
            .map_err(|error| HostsError::Failed(format!("agents.pem: {error}; copy it from another host")))?;
        let request = Request { common_name: NAME.into(), names: vec![NAME.into()] };
        // As old as the authority: the clock of a host that has just booted may be anything.
        let own = authority.issue(&request, made(authority.facts().since), LIFE)?;
        Ok(Self { authority, own })
    }

    pub fn client(&self) -> Result<ClientConfig> {
        Ok(tls_config(self.authority.certificate(), Some((&self.own.certificate, &self.own.key)))?)
    }

    /// Lets nobody in who has no certificate of this authority.
    pub fn server(&self) -> Result<ServerConfig> {
        let build = || -> std::result::Result<_, Box<dyn Error>> {
            let provider = Arc::new(rustls::crypto::ring::default_provider());
            let mut roots = RootCertStore::empty();
            roots.add(CertificateDer::from_pem_slice(self.authority.certificate().as_bytes())?)?;
            let clients =
                WebPkiClientVerifier::builder_with_provider(roots.into(), Arc::clone(&provider)).build()?;
            let certificate = CertificateDer::from_pem_slice(self.own.certificate.as_bytes())?;
            let key = PrivateKeyDer::from_pem_slice(self.own.key.reveal().as_bytes())?;
            let builder = ServerConfig::builder_with_provider(provider)
                .with_protocol_versions(&[&rustls::version::TLS13])?;
            Ok(builder.with_client_cert_verifier(clients).with_single_cert(vec![certificate], key)?)
        };
        build().map_err(|error| HostsError::Failed(format!("agents.pem can't be used: {error}")))
    }

    /// The register as it stands in etcd: JSON, and its HMAC behind it. Every client can write that key, and the register says
    /// what runs on the hosts.
    pub fn sign(&self, register: &Register) -> Result<Vec<u8>> {
        let json = serde_json::to_string(register)?;
        let tag: String = hmac::sign(&self.key(), json.as_bytes())
            .as_ref()
            .iter()
            .map(|byte| format!("{byte:02x}"))
            .collect();
        Ok(format!("{json}\n{tag}").into_bytes())
    }

    /// The register in a value, if an agent wrote it.
    pub fn verify(&self, value: &[u8]) -> Option<Register> {
        let (json, hex) = std::str::from_utf8(value).ok()?.split_once('\n')?;
        let tag: Option<Vec<_>> =
            (0..hex.len()).step_by(2).map(|at| u8::from_str_radix(hex.get(at..at + 2)?, 16).ok()).collect();
        hmac::verify(&self.key(), json.as_bytes(), &tag?).ok()?;
        serde_json::from_str(json).ok()
    }

    fn key(&self) -> hmac::Key {
        hmac::Key::new(hmac::HMAC_SHA256, self.authority.key().reveal().as_bytes())
    }
}
