//! The TLS configuration and the password for connecting to a cluster's members.

use std::{fmt, sync::Arc};

use quorate_pki::{Certificate, Password, SecretKey};
use quorate_plan::Sides;
use rustls::{
    ClientConfig, ConfigBuilder, RootCertStore, WantsVerifier,
    client::Resumption,
    crypto::{CryptoProvider, ring::sign::any_supported_type},
    pki_types::{CertificateDer, PrivateKeyDer, ServerName, pem::PemObject},
    sign::{CertifiedKey, SingleCertAndKey},
};

use super::login::Login;

/// The credentials for the members of one cluster. The default uses neither TLS nor a password.
#[derive(Clone, Default)]
pub struct Credentials {
    /// The TLS configuration for client URLs.
    pub client: Option<Arc<ClientConfig>>,
    /// The TLS configuration for peer URLs.
    pub peer: Option<Arc<ClientConfig>>,
    /// The server name that all member certificates share. It is verified when members are dialed at
    /// addresses that their certificates do not list.
    pub names: Sides<Option<ServerName<'static>>>,
    /// The user and password, for when no client certificate identifies the user.
    pub login: Option<Login>,
}

/// The reason why PEM data cannot be used for TLS. The messages never contain key material.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum CredentialsError {
    /// The CA bundle is malformed or has no usable certificate.
    #[error("invalid CA bundle: {0}")]
    InvalidCas(String),
    /// The certificate is malformed.
    #[error("invalid certificate: {0}")]
    Certificate(String),
    /// The private key is missing or malformed.
    #[error("no usable PEM private key found")]
    Key,
    /// The key is of an unsupported type or does not match the certificate.
    #[error("cannot use the certificate with the private key: {0}")]
    Unusable(String),
}

impl Credentials {
    /// Replaces the login with the admin user and `password`, or removes the login if `password` is `None`.
    pub fn with_password(self, password: Option<Password>) -> Self {
        Self { login: password.map(Login::for_admin), ..self }
    }

    /// Returns the same credentials with a login that does not share its auth token, for use with another cluster.
    pub fn without_token(self) -> Self {
        let login = self.login.as_ref().map(Login::without_token);
        Self { login, ..self }
    }

    /// Returns the common name of the client certificate, which etcd uses as the user name when
    /// authentication is enabled. Returns `None` without a client certificate.
    pub fn user(&self) -> Option<String> {
        let own_certificate = self.client.as_ref()?.client_auth_cert_resolver.resolve(&[], &[])?;
        let (_, certificate) = x509_parser::parse_x509_certificate(own_certificate.cert.first()?).ok()?;
        certificate
            .subject()
            .iter_common_name()
            .find_map(|name| name.as_str().ok())
            .map(str::to_owned)
    }

    /// Returns whether the peer certificate has subject alternative names. etcd accepts such a certificate
    /// only from those addresses, so a member's certificate does not work for another caller.
    pub fn is_bound(&self) -> bool {
        let Some(key_pair) = self
            .peer
            .as_ref()
            .and_then(|peer| peer.client_auth_cert_resolver.resolve(&[], &[]))
        else {
            return false;
        };
        key_pair
            .cert
            .first()
            .is_some_and(|certificate| has_alternative_names(certificate))
    }
}

fn has_alternative_names(der: &[u8]) -> bool {
    let Ok((_, certificate)) = x509_parser::parse_x509_certificate(der) else {
        return false;
    };
    certificate.subject_alternative_name().is_ok_and(|names| names.is_some())
}

/// TLS configurations are compared by pointer, so they are equal only if they are clones.
impl PartialEq for Credentials {
    fn eq(&self, other: &Self) -> bool {
        self.client.as_ref().map(Arc::as_ptr) == other.client.as_ref().map(Arc::as_ptr)
            && self.peer.as_ref().map(Arc::as_ptr) == other.peer.as_ref().map(Arc::as_ptr)
            && self.names == other.names
            && self.login == other.login
    }
}

impl fmt::Debug for Credentials {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let describe = |config: &Option<_>| if config.is_some() { "TLS" } else { "plain text" };
        f.debug_struct("Credentials")
            .field("client", &describe(&self.client))
            .field("peer", &describe(&self.peer))
            .finish()
    }
}

/// Builds a TLS client configuration that trusts only the CAs in the PEM bundle `authorities`. `key_pair` is the
/// optional client certificate with its key.
///
/// # Errors
/// Fails if the bundle, the certificate or the key is invalid.
pub fn config(
    authorities: &str,
    key_pair: Option<(&str, &SecretKey)>,
) -> Result<ClientConfig, CredentialsError> {
    let mut roots = RootCertStore::empty();
    let cas = certificates(authorities).map_err(CredentialsError::InvalidCas)?;
    let (added, _ignored) = roots.add_parsable_certificates(cas);
    if added == 0 {
        return Err(CredentialsError::InvalidCas("no CA certificate found".into()));
    }

    let builder = builder()?.with_root_certificates(roots);
    let mut config = match key_pair {
        None => builder.with_no_client_auth(),
        Some((certificate, key)) => {
            let resolver = SingleCertAndKey::from(certified_key(certificate, key)?);
            builder.with_client_cert_resolver(Arc::new(resolver))
        }
    };

    // All members share one server name but can resume only their own sessions, so a cache would not help.
    config.resumption = Resumption::disabled();
    Ok(config)
}

/// Pairs a certificate chain with its key. rustls's own check of the pair rejects version 1 certificates, which
/// etcd accepts and which `openssl x509 -req` issues without extensions.
fn certified_key(chain: &str, key: &SecretKey) -> Result<CertifiedKey, CredentialsError> {
    let der = PrivateKeyDer::from_pem_slice(key.reveal().as_bytes()).map_err(|_| CredentialsError::Key)?;
    let parsed = certificates(chain).map_err(CredentialsError::Certificate)?;
    let signer = any_supported_type(&der).map_err(|error| CredentialsError::Unusable(error.to_string()))?;

    let own_certificate =
        Certificate::read(chain).map_err(|error| CredentialsError::Certificate(error.to_string()))?;
    if !own_certificate.fits(key) {
        return Err(CredentialsError::Unusable("the key belongs to another certificate".into()));
    }

    Ok(CertifiedKey::new(parsed, signer))
}

/// Returns the cryptography of all of Quorate's TLS connections.
#[expect(
    deprecated,
    reason = "ring has no post-quantum key exchange, but unlike aws-lc it needs only a C compiler"
)]
pub fn crypto_provider() -> CryptoProvider {
    rustls::crypto::ring::default_provider()
}

/// Returns a configuration builder for TLS 1.2 and 1.3 with the `ring` provider.
pub fn builder() -> Result<ConfigBuilder<ClientConfig, WantsVerifier>, CredentialsError> {
    ClientConfig::builder_with_provider(Arc::new(crypto_provider()))
        .with_safe_default_protocol_versions()
        .map_err(|error| CredentialsError::Unusable(error.to_string()))
}

/// Returns a copy of `config` that negotiates HTTP/2 through ALPN, as gRPC requires.
pub fn speaking_h2(config: &ClientConfig) -> Arc<ClientConfig> {
    let mut config = config.clone();
    config.alpn_protocols = vec![b"h2".to_vec()];
    Arc::new(config)
}

fn certificates(pem: &str) -> Result<Vec<CertificateDer<'static>>, String> {
    CertificateDer::pem_slice_iter(pem.as_bytes())
        .collect::<Result<_, _>>()
        .map_err(|error| error.to_string())
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use jiff::Timestamp;
    use quorate_pki::{Ca, Request};

    use super::*;

    #[test]
    fn invalid_credentials_are_reported_without_the_key() {
        let year = Duration::from_secs(365 * 24 * 3600);
        let authority = Ca::generate("demo", Timestamp::now(), year).unwrap();
        let request = Request { common_name: "client".into(), names: Vec::new() };
        let issued = authority.issue(&request, Timestamp::now(), year).unwrap();
        let good = authority.certificate();
        let client = config(good, Some((&issued.certificate, &issued.key))).unwrap();
        let credentials = Credentials { client: Some(Arc::new(client)), ..Credentials::default() };
        assert_eq!(credentials.user().as_deref(), Some("client"));
        let shown = |names: &[&str]| {
            let names = names.iter().map(|name| (*name).to_owned()).collect();
            let request = Request { common_name: "peer".into(), names };
            let issued = authority.issue(&request, Timestamp::now(), year).unwrap();
            let peer = config(good, Some((&issued.certificate, &issued.key))).unwrap();
            Credentials { peer: Some(Arc::new(peer)), ..Credentials::default() }
        };
        assert!(shown(&["10.0.0.1"]).is_bound() && !shown(&[]).is_bound() && !credentials.is_bound());
        assert_eq!(Credentials::default().user(), None);
        let error = |error: Result<ClientConfig, _>| format!("{:?}", error.unwrap_err());
        assert!(error(config("", None)).starts_with("InvalidCas"));
        assert_eq!(error(config(good, Some((&issued.certificate, &SecretKey::new("garbage"))))), "Key");
        let other = error(config(good, Some((&issued.certificate, authority.key()))));
        assert!(other.starts_with("Unusable") && !other.contains("BEGIN"), "{other}");
    }
}
