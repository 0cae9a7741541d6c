//! The certificates of a trial.
//!
//! etcd trusts only a CA that exists for this trial. So it serves no other client, even if it presents the member's certificate.

use std::{
    fs, io,
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use jiff::Timestamp;
use quorate_etcd::crypto_provider;
use quorate_pki::{Ca, Certificate, Issued, PkiError, Request, SecretKey};
use quorate_plan::Side;
use rustls::{
    ALL_VERSIONS, ClientConfig, DigitallySignedStruct, SignatureAlgorithm, SignatureScheme,
    SupportedProtocolVersion,
    client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier},
    crypto::ring::sign::any_supported_type,
    pki_types::{
        CertificateDer, PrivateKeyDer, ServerName, UnixTime,
        pem::{self, PemObject},
    },
    version::TLS12,
};

/// The certificates are valid from 1970 for this long, so that no step of the clock affects a trial.
const LIFETIME: Duration = Duration::from_secs(200 * 365 * 24 * 3600);

/// The reason why a trial has no certificates.
#[derive(Debug, thiserror::Error)]
pub(super) enum TlsError {
    #[error(transparent)]
    Issue(#[from] PkiError),
    #[error(transparent)]
    Parse(#[from] pem::Error),
    #[error(transparent)]
    Configure(#[from] rustls::Error),
    #[error("cannot write a certificate: {0}")]
    Write(#[from] io::Error),
}

/// The key with which etcd serves in a trial. Its type determines which cipher suites work.
#[derive(Clone, PartialEq, Eq)]
pub(super) enum ServerKey {
    /// A new ECDSA key.
    Generated,
    /// The member's own files, because Quorate cannot generate a key of their type.
    Member { certificate: PathBuf, key: PathBuf },
}

impl ServerKey {
    /// Chooses the key for a member with these files. A member without a usable pair gets an ECDSA key when it starts.
    pub(super) fn for_member(certificate: &str, key: &str) -> Self {
        match key_type(certificate, key) {
            Some(SignatureAlgorithm::ECDSA) | None => Self::Generated,
            Some(_) => Self::Member { certificate: certificate.into(), key: key.into() },
        }
    }
}

fn key_type(certificate_file: &str, key_file: &str) -> Option<SignatureAlgorithm> {
    let certificate = Certificate::read(&fs::read_to_string(certificate_file).ok()?).ok()?;
    let key = SecretKey::new(fs::read_to_string(key_file).ok()?);
    if !certificate.fits(&key) {
        return None;
    }

    let der = PrivateKeyDer::from_pem_slice(key.reveal().as_bytes()).ok()?;
    Some(any_supported_type(&der).ok()?.algorithm())
}

/// Returns how etcd's TLS flags for `side` begin.
pub(super) fn flag_prefix(side: Side) -> &'static str {
    match side {
        Side::Peer => "peer-",
        Side::Client => "",
    }
}

/// The TLS configurations of a trial's clients.
pub(super) struct Clients {
    pub(super) any_version: Arc<ClientConfig>,
    pub(super) tls_1_2: Arc<ClientConfig>,
}

/// The CA of one trial. Its key stays in memory.
pub(super) struct TrialCa(Ca);

impl TrialCa {
    pub(super) fn generate() -> Result<Self, TlsError> {
        Ok(Self(Ca::generate("trial CA", Timestamp::UNIX_EPOCH, LIFETIME)?))
    }

    /// Writes the files for one side into `dir`, and returns etcd's flags for them.
    pub(super) fn set_up_server(
        &self,
        side: Side,
        key: &ServerKey,
        dir: &Path,
    ) -> Result<Vec<String>, TlsError> {
        let trusted = write(dir, "ca.crt", self.0.certificate())?;
        let (certificate, key) = match key {
            ServerKey::Member { certificate, key } => (certificate.clone(), key.clone()),
            ServerKey::Generated => {
                let issued = self.issue(vec!["127.0.0.1".to_owned()])?;
                let certificate = write(dir, &format!("{side}.crt"), &issued.certificate)?;
                let key = write(dir, &format!("{side}.key"), issued.key.reveal())?;
                (certificate, key)
            }
        };

        let prefix = flag_prefix(side);
        Ok(vec![
            format!("--{prefix}cert-file={}", certificate.display()),
            format!("--{prefix}key-file={}", key.display()),
            format!("--{prefix}trusted-ca-file={}", trusted.display()),
            format!("--{prefix}client-cert-auth=true"),
        ])
    }

    pub(super) fn clients(&self) -> Result<Clients, TlsError> {
        let issued = self.issue(Vec::new())?;
        Ok(Clients {
            any_version: client_config(&issued, ALL_VERSIONS)?,
            tls_1_2: client_config(&issued, &[&TLS12])?,
        })
    }

    fn issue(&self, names: Vec<String>) -> Result<Issued, PkiError> {
        self.0
            .issue(&Request { common_name: "trial".to_owned(), names }, Timestamp::UNIX_EPOCH, LIFETIME)
    }
}

fn write(dir: &Path, name: &str, text: &str) -> io::Result<PathBuf> {
    let path = dir.join(name);
    fs::write(&path, text)?;
    Ok(path)
}

fn client_config(
    issued: &Issued,
    versions: &[&'static SupportedProtocolVersion],
) -> Result<Arc<ClientConfig>, TlsError> {
    let certificate = CertificateDer::from_pem_slice(issued.certificate.as_bytes())?;
    let key = PrivateKeyDer::from_pem_slice(issued.key.reveal().as_bytes())?;
    let config = ClientConfig::builder_with_provider(Arc::new(crypto_provider()))
        .with_protocol_versions(versions)?
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(AnyServer))
        .with_client_auth_cert(vec![certificate], key)?;
    Ok(Arc::new(config))
}

/// Accepts any certificate, because the member's own need not be valid for loopback. The server is a child process on a
/// reserved port, and receives no secret.
#[derive(Debug)]
struct AnyServer;

impl ServerCertVerifier for AnyServer {
    fn verify_server_cert(
        &self,
        _: &CertificateDer<'_>,
        _: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: &[u8],
        _: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        _: &[u8],
        _: &CertificateDer<'_>,
        _: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        Ok(HandshakeSignatureValid::assertion())
    }

    fn verify_tls13_signature(
        &self,
        _: &[u8],
        _: &CertificateDer<'_>,
        _: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        Ok(HandshakeSignatureValid::assertion())
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        crypto_provider().signature_verification_algorithms.supported_schemes()
    }
}
