//! Verifies a certificate as the other side of a TLS connection would.
//!
//! webpki, which rustls uses, builds the chain. etcd uses Go's verifier, which differs in two ways: it also checks
//! the validity and the key usages of a trusted CA, and it supports more algorithms and kinds of names.

use std::time::Duration;

use jiff::Timestamp;
use rustls::pki_types::{CertificateDer, UnixTime};
use webpki::{ALL_VERIFICATION_ALGS, EndEntityCert, Error, KeyUsage, anchor_from_trusted_cert};
use x509_parser::{
    extensions::{GeneralName, ParsedExtension},
    prelude::{FromDer, X509Certificate},
};

use super::{Certificate, PkiError, bundle};

/// The side of a TLS connection that presents a certificate.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Usage {
    /// The side that accepts the connection.
    Server,
    /// The side that connects.
    Client,
}

impl Usage {
    /// The usages of a member's certificates.
    pub const BOTH: [Self; 2] = [Self::Server, Self::Client];
}

/// The reason why a certificate fails verification.
#[derive(Debug, thiserror::Error)]
pub enum Rejection {
    /// The certificate or the trusted CAs cannot be parsed.
    #[error(transparent)]
    Malformed(#[from] PkiError),
    /// No chain leads to a trusted CA.
    #[error("the certificate is not signed by a trusted CA")]
    Untrusted,
    /// A certificate of the chain, given by its common name, has expired or is not yet valid.
    #[error("the certificate {0:?} is valid only from {1} to {2}")]
    Validity(String, Timestamp, Timestamp),
    /// A certificate of the chain, given by its common name, lacks a key usage.
    #[error("the certificate {0:?} lacks the key usage {1}")]
    KeyUsage(String, &'static str),
    /// A CA of the chain may not certify one of these names.
    #[error("the name constraints of the CA do not permit a certificate for {}", .0.join(", "))]
    NameConstraints(Vec<String>),
    /// The chain is too long for one of its CAs, or an issuer is not a CA.
    #[error("the basic constraints of an issuer do not permit the certificate chain")]
    BasicConstraints,
    /// rustls rejects the chain, but etcd may accept it.
    #[error("Quorate's TLS library does not support the certificate chain: {0}")]
    Unsupported(String),
}

/// Verifies `chain`, which is a certificate followed by its intermediate CAs, against the CAs in `trusted`. Both
/// are PEM. The host name is not checked.
///
/// # Errors
/// Returns an error only if etcd would reject the certificate for one of `usages`.
pub fn verify(chain: &str, trusted: &str, usages: &[Usage], now: Timestamp) -> Result<(), Rejection> {
    usages.iter().try_for_each(|usage| match verify_strictly(chain, trusted, &[*usage], now) {
        Err(Rejection::Unsupported(_)) => Ok(()),
        verdict => verdict,
    })
}

/// Like [`verify`], for a certificate that Quorate's own clients and servers must accept too.
///
/// # Errors
/// Returns an error if etcd or rustls would reject the certificate for one of `usages`.
pub fn verify_strictly(
    chain: &str,
    trusted: &str,
    usages: &[Usage],
    now: Timestamp,
) -> Result<(), Rejection> {
    let (chain, trusted) = (bundle(chain)?, bundle(trusted)?);
    let (leaf, intermediates) = chain.split_first().ok_or(Rejection::Untrusted)?;
    usages.iter().try_for_each(|usage| {
        allows(leaf, *usage, now)?;
        let mut rejection = Rejection::Untrusted;
        for authority in &trusted {
            match verify_against(leaf, intermediates, authority, *usage, now) {
                Ok(()) => return Ok(()),
                Err(Rejection::Untrusted) => {}
                // One chain that etcd may accept outweighs the others.
                Err(_) if matches!(rejection, Rejection::Unsupported(_)) => {}
                Err(other) => rejection = other,
            }
        }
        Err(rejection)
    })
}

fn verify_against(
    leaf: &Certificate,
    intermediates: &[Certificate],
    authority: &Certificate,
    usage: Usage,
    now: Timestamp,
) -> Result<(), Rejection> {
    let chain = || std::iter::once(leaf).chain(intermediates);
    let outcome = build_chain(leaf, intermediates, authority, usage, now);
    // Go accepts a certificate that is itself trusted.
    if leaf == authority {
        return outcome.map_err(|error| Rejection::Unsupported(error.to_string()));
    }
    if outcome.is_err() && !chain().any(|certificate| certificate.is_signed_by(authority)) {
        return Err(Rejection::Untrusted);
    }
    allows(authority, usage, now)?;
    if has_extension(authority, forbids_signing) {
        return Err(Rejection::KeyUsage(authority.common_name.clone(), "keyCertSign"));
    }
    let Err(error) = outcome else { return Ok(()) };
    let has_other_names =
        chain().chain([authority]).any(|certificate| has_extension(certificate, has_unsupported_names));
    match error {
        Error::UnknownIssuer | Error::InvalidSignatureForPublicKey => return Err(Rejection::Untrusted),
        Error::EndEntityUsedAsCa | Error::PathLenConstraintViolated => {
            return Err(Rejection::BasicConstraints);
        }
        Error::NameConstraintViolation if !has_other_names => {
            return Err(Rejection::NameConstraints(leaf.names.clone()));
        }
        Error::CertExpired { .. } | Error::CertNotValidYet { .. } | Error::RequiredEkuNotFoundContext(_) => {
            intermediates.iter().try_for_each(|intermediate| allows(intermediate, usage, now))?;
        }
        _ => {}
    }
    Err(Rejection::Unsupported(error.to_string()))
}

fn build_chain(
    leaf: &Certificate,
    intermediates: &[Certificate],
    authority: &Certificate,
    usage: Usage,
    now: Timestamp,
) -> Result<(), Error> {
    let (leaf, authority) = (der(leaf), der(authority));
    let intermediates: Vec<_> = intermediates.iter().map(der).collect();
    let anchors = [anchor_from_trusted_cert(&authority)?];
    let time = UnixTime::since_unix_epoch(Duration::from_secs(now.as_second().max(0).unsigned_abs()));
    let usage = match usage {
        Usage::Server => KeyUsage::server_auth(),
        Usage::Client => KeyUsage::client_auth(),
    };
    let leaf = EndEntityCert::try_from(&leaf)?;
    leaf.verify_for_usage(ALL_VERIFICATION_ALGS, &anchors, &intermediates, time, usage, None, None)?;
    Ok(())
}

fn der(certificate: &Certificate) -> CertificateDer<'_> {
    CertificateDer::from(certificate.der.as_slice())
}

/// Checks the validity period and the extended key usage.
fn allows(certificate: &Certificate, usage: Usage, now: Timestamp) -> Result<(), Rejection> {
    let name = certificate.common_name.clone();
    if now < certificate.since || now > certificate.until {
        return Err(Rejection::Validity(name, certificate.since, certificate.until));
    }
    match usage {
        Usage::Server if !certificate.for_servers => Err(Rejection::KeyUsage(name, "serverAuth")),
        Usage::Client if !certificate.for_clients => Err(Rejection::KeyUsage(name, "clientAuth")),
        _ => Ok(()),
    }
}

fn has_extension(certificate: &Certificate, wanted: fn(&ParsedExtension<'_>) -> bool) -> bool {
    X509Certificate::from_der(&certificate.der)
        .is_ok_and(|(_, parsed)| parsed.extensions().iter().any(|one| wanted(one.parsed_extension())))
}

fn forbids_signing(extension: &ParsedExtension<'_>) -> bool {
    matches!(extension, ParsedExtension::KeyUsage(usage) if !usage.key_cert_sign())
}

/// webpki reports a violation for every constrained name other than a DNS name or an IP address.
fn has_unsupported_names(extension: &ParsedExtension<'_>) -> bool {
    match extension {
        ParsedExtension::SubjectAlternativeName(names) => names
            .general_names
            .iter()
            .any(|name| !matches!(name, GeneralName::DNSName(_) | GeneralName::IPAddress(_))),
        ParsedExtension::NameConstraints(constraints) => constraints
            .permitted_subtrees
            .iter()
            .chain(&constraints.excluded_subtrees)
            .flatten()
            .any(|subtree| matches!(subtree.base, GeneralName::DirectoryName(_))),
        _ => false,
    }
}
