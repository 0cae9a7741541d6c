//! The operator's client certificates for a cluster. Certificates issued here are kept only in memory.

use std::{sync::Arc, time::Duration};

use jiff::Timestamp;
use parking_lot::Mutex;
use quorate_pki::{CaSet, Certificate, PkiError, Request, SecretKey};
use quorate_plan::{OPERATOR, Sides, certificates::renewal, transport::CaId};
use rustls::{ClientConfig, pki_types::ServerName};

use super::credentials::{Credentials, CredentialsError, config as tls_config};

/// The reason why the operator has no usable certificate.
#[derive(Debug, thiserror::Error)]
pub enum IdentityError {
    /// The certificate cannot be issued.
    #[error(transparent)]
    Pki(#[from] PkiError),
    /// The certificate cannot be used for TLS.
    #[error(transparent)]
    Credentials(#[from] CredentialsError),
}

/// A certificate, its private key and the trusted CAs, in PEM format.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Identity {
    /// The certificate to present.
    pub certificate: String,
    /// The private key of the certificate.
    pub key: SecretKey,
    /// The bundle of trusted CA certificates.
    pub authorities: String,
}

impl Identity {
    /// Builds the TLS client configuration.
    ///
    /// # Errors
    /// Fails if the certificate, the key or the CA bundle is invalid.
    pub fn config(&self) -> Result<ClientConfig, CredentialsError> {
        tls_config(&self.authorities, Some((&self.certificate, &self.key)))
    }
}

/// The source of the certificate that the operator or `quorate up` uses for peer TLS or client TLS.
#[derive(Debug, Default)]
pub enum OperatorIdentity {
    /// No source. The previous certificate, if any, stays in use.
    #[default]
    Nothing,
    /// A certificate is issued by the signing CA of this set.
    Signed(Box<CaSet>),
    /// A stored certificate is used, because no CA is available to sign.
    Kept(Identity),
    /// A member's certificate is used, because the CA and the stored certificate are both lost. It has no role in etcd, so the
    /// previous certificate, if any, stays in use instead.
    Borrowed(Identity),
}

/// A cache of the operator's certificates for one cluster.
#[derive(Debug, Default)]
pub struct OperatorCredentials(Mutex<Sides<Option<Cached>>>);

#[derive(Debug, Clone)]
struct Cached {
    source: Source,
    /// The creation time. If the clock is set back to before this time, the entry is recreated.
    since: Timestamp,
    /// The renewal time.
    until: Timestamp,
    config: Arc<ClientConfig>,
}

impl Cached {
    fn is_current(&self, source: &Source, now: Timestamp) -> bool {
        self.source == *source && (self.since..self.until).contains(&now)
    }
}

/// The inputs of a cached configuration.
#[derive(Debug, Clone, PartialEq, Eq)]
enum Source {
    /// The signing CA and the trusted CAs.
    Signed(CaId, Vec<CaId>),
    /// The stored certificate.
    Stored(Identity),
}

impl OperatorCredentials {
    /// Returns the credentials for the members.
    ///
    /// A certificate is reissued, with the lifetime `lifetime`, when its source changes or it is due for renewal.
    /// `names` are the server names that all member certificates share, if any.
    ///
    /// # Errors
    /// Fails if a certificate cannot be issued or used.
    pub fn credentials(
        &self,
        identities: &Sides<OperatorIdentity>,
        names: &Sides<String>,
        lifetime: Duration,
    ) -> Result<Credentials, IdentityError> {
        let now = Timestamp::now();
        let mut cached = self.0.lock();
        renew(&mut cached.peer, &identities.peer, now, lifetime)?;
        renew(&mut cached.client, &identities.client, now, lifetime)?;

        let config = |cached: &Option<Cached>| cached.as_ref().map(|cached| Arc::clone(&cached.config));
        let name = |name: &String| ServerName::try_from(name.clone()).ok();
        Ok(Credentials {
            client: config(&cached.client),
            peer: config(&cached.peer),
            names: Sides { peer: name(&names.peer), client: name(&names.client) },
            login: None,
        })
    }
}

fn renew(
    cached: &mut Option<Cached>,
    identity: &OperatorIdentity,
    now: Timestamp,
    lifetime: Duration,
) -> Result<(), IdentityError> {
    let (source, config, until) = match identity {
        OperatorIdentity::Nothing => return Ok(()),
        OperatorIdentity::Borrowed(_) if cached.is_some() => return Ok(()),
        OperatorIdentity::Signed(authorities) => {
            let Some(issuer) = authorities.issuer() else {
                return Ok(());
            };

            let trusted = authorities
                .certificates()
                .into_iter()
                .map(|certificate| certificate.id)
                .collect();
            let source = Source::Signed(issuer.id().clone(), trusted);
            if cached.as_ref().is_some_and(|cached| cached.is_current(&source, now)) {
                return Ok(());
            }

            let request = Request { common_name: OPERATOR.to_owned(), names: Vec::new() };
            let issued = issuer.issue(&request, now, lifetime)?;
            let until = renewal(now, Certificate::read(&issued.certificate)?.until);
            let config = tls_config(&authorities.bundle(), Some((&issued.certificate, &issued.key)))?;
            (source, config, until)
        }
        OperatorIdentity::Kept(stored) | OperatorIdentity::Borrowed(stored) => {
            let source = Source::Stored(stored.clone());
            if cached.as_ref().is_some_and(|cached| cached.is_current(&source, now)) {
                return Ok(());
            }

            // No renewal time is needed: a renewed certificate differs from the cached source.
            (source, stored.config()?, Timestamp::MAX)
        }
    };

    *cached = Some(Cached { source, since: now, until, config: Arc::new(config) });
    Ok(())
}
