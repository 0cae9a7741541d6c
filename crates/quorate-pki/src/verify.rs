//! Verifies a certificate as the other side of a TLS connection would.
//!
//! webpki, which rustls uses, builds the chain. etcd uses Go's verifier, which differs in two ways: it also checks
//! the validity and the key usages of a trusted CA, and it supports more algorithms and kinds of names.

use std::{net::IpAddr, time::Duration};

use jiff::Timestamp;
use rustls::pki_types::{CertificateDer, UnixTime};
use webpki::{ALL_VERIFICATION_ALGS, EndEntityCert, Error, KeyUsage, anchor_from_trusted_cert};
use x509_parser::{
    extensions::{GeneralName, GeneralSubtree, ParsedExtension},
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
    for usage in usages {
        match verify_strictly(chain, trusted, &[*usage], now) {
            Ok(()) | Err(Rejection::Unsupported(_)) => {}
            Err(rejection) => return Err(rejection),
        }
    }
    Ok(())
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
    let chain = bundle(chain)?;
    let trusted = bundle(trusted)?;
    let (leaf, intermediates) = chain.split_first().ok_or(Rejection::Untrusted)?;

    for usage in usages {
        check_validity_and_usage(leaf, *usage, now)?;
        verify_against_any(leaf, intermediates, &trusted, *usage, now)?;
    }
    Ok(())
}

fn verify_against_any(
    leaf: &Certificate,
    intermediates: &[Certificate],
    trusted: &[Certificate],
    usage: Usage,
    now: Timestamp,
) -> Result<(), Rejection> {
    let mut rejection = Rejection::Untrusted;
    for authority in trusted {
        match verify_against(leaf, intermediates, authority, usage, now) {
            Ok(()) => return Ok(()),
            Err(Rejection::Untrusted) => {}
            // One chain that etcd may accept outweighs the others.
            Err(_) if matches!(rejection, Rejection::Unsupported(_)) => {}
            Err(other) => rejection = other,
        }
    }
    Err(rejection)
}

/// Returns whether the name constraints of `authority` permit a DNS name or an IP address. A single name that they do
/// not permit invalidates a whole certificate.
pub fn may_certify(authority: &Certificate, name: &str) -> bool {
    !has_extension(authority, |extension| forbids_name(extension, name))
}

fn forbids_name(extension: &ParsedExtension<'_>, name: &str) -> bool {
    let ParsedExtension::NameConstraints(constraints) = extension else {
        return false;
    };

    let permitted = match_subtrees(name, constraints.permitted_subtrees.as_deref());
    let excluded = match_subtrees(name, constraints.excluded_subtrees.as_deref());
    let is_permitted = permitted.is_empty() || permitted.contains(&true);
    let is_excluded = excluded.contains(&true);
    is_excluded || !is_permitted
}

/// Returns, for each subtree that constrains this kind of name, whether `name` is within it.
fn match_subtrees(name: &str, subtrees: Option<&[GeneralSubtree<'_>]>) -> Vec<bool> {
    subtrees
        .into_iter()
        .flatten()
        .filter_map(|subtree| is_within(name, &subtree.base))
        .collect()
}

/// Returns `None` if the subtree constrains another kind of name.
fn is_within(name: &str, subtree: &GeneralName<'_>) -> Option<bool> {
    match (name.parse::<IpAddr>(), subtree) {
        (Ok(address), GeneralName::IPAddress(range)) => Some(is_in_range(address, range)),
        (Err(_), GeneralName::DNSName(domain)) => Some(is_in_domain(name, domain)),
        _ => None,
    }
}

/// `range` is a network address followed by its mask.
fn is_in_range(address: IpAddr, range: &[u8]) -> bool {
    let address = match address {
        IpAddr::V4(address) => address.octets().to_vec(),
        IpAddr::V6(address) => address.octets().to_vec(),
    };
    let (network, mask) = range.split_at(range.len() / 2);
    if address.len() != network.len() {
        return false;
    }

    let mut bytes = address.iter().zip(network).zip(mask);
    bytes.all(|((address, network), mask)| address & mask == network & mask)
}

fn is_in_domain(name: &str, domain: &str) -> bool {
    let name = name.to_ascii_lowercase();
    let domain = domain.to_ascii_lowercase();

    // A leading dot leaves out the domain itself.
    let is_subdomain = name.ends_with(&format!(".{}", domain.trim_start_matches('.')));
    domain.is_empty() || name == domain || is_subdomain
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

    check_validity_and_usage(authority, usage, now)?;
    if has_extension(authority, forbids_signing) {
        return Err(Rejection::KeyUsage(authority.common_name.clone(), "keyCertSign"));
    }

    let Err(error) = outcome else {
        return Ok(());
    };

    let has_other_names = chain()
        .chain([authority])
        .any(|certificate| has_extension(certificate, has_unsupported_names));
    match error {
        Error::UnknownIssuer | Error::InvalidSignatureForPublicKey => return Err(Rejection::Untrusted),
        Error::EndEntityUsedAsCa | Error::PathLenConstraintViolated => {
            return Err(Rejection::BasicConstraints);
        }
        Error::NameConstraintViolation if !has_other_names => {
            return Err(Rejection::NameConstraints(leaf.names.clone()));
        }
        Error::CertExpired { .. } | Error::CertNotValidYet { .. } | Error::RequiredEkuNotFoundContext(_) => {
            for intermediate in intermediates {
                check_validity_and_usage(intermediate, usage, now)?;
            }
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
    let leaf = der(leaf);
    let authority = der(authority);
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
fn check_validity_and_usage(
    certificate: &Certificate,
    usage: Usage,
    now: Timestamp,
) -> Result<(), Rejection> {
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

fn has_extension(certificate: &Certificate, predicate: impl Fn(&ParsedExtension<'_>) -> bool) -> bool {
    let Ok((_, parsed)) = X509Certificate::from_der(&certificate.der) else {
        return false;
    };
    parsed
        .extensions()
        .iter()
        .any(|extension| predicate(extension.parsed_extension()))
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

#[cfg(test)]
mod tests {
    use rcgen::{
        BasicConstraints, CertificateParams, CidrSubnet, ExtendedKeyUsagePurpose, GeneralSubtree, IsCa,
        KeyPair, KeyUsagePurpose, NameConstraints,
    };

    use super::*;
    use crate::{
        Ca, Request, SecretKey,
        samples::{YEAR, now},
    };

    fn authority(edit: impl FnOnce(&mut CertificateParams)) -> Ca {
        let (key, mut params) = (KeyPair::generate().unwrap(), CertificateParams::default());
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        edit(&mut params);
        Ca::load(&params.self_signed(&key).unwrap().pem(), SecretKey::new(key.serialize_pem())).unwrap()
    }

    fn issue(authority: &Ca, name: &str) -> String {
        let request = Request { common_name: "member".into(), names: vec![name.into()] };
        authority.issue(&request, now(), YEAR).unwrap().certificate
    }

    #[test]
    fn exactly_the_permitted_names_pass_verification() {
        let dns = |name: &str| GeneralSubtree::DnsName(name.into());
        let network = GeneralSubtree::IpAddress(CidrSubnet::from_v4_prefix([10, 0, 0, 0], 8));
        let ca = authority(|params| {
            params.name_constraints = Some(NameConstraints {
                permitted_subtrees: vec![dns(".corp.test"), dns("lab.test"), network],
                excluded_subtrees: vec![dns("secret.lab.test")],
            });
        });
        let permitted = ["a.corp.test", "lab.test", "a.lab.test", "10.1.2.3"];
        let forbidden = ["corp.test", "slab.test", "a.secret.lab.test", "localhost", "127.0.0.1", "a00::1"];
        for name in permitted.into_iter().chain(forbidden) {
            let passes = verify(&issue(&ca, name), ca.certificate(), &Usage::BOTH, now()).is_ok();
            assert_eq!([may_certify(ca.facts(), name), passes], [permitted.contains(&name); 2], "{name}");
        }
    }

    #[test]
    fn the_trusted_ca_is_checked_too() {
        let check = |ca: &Ca, usage, at| verify(&issue(ca, "a.test"), ca.certificate(), &[usage], at);
        let servers =
            authority(|params| params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth]);
        check(&servers, Usage::Server, now()).unwrap();
        assert!(matches!(check(&servers, Usage::Client, now()), Err(Rejection::KeyUsage(_, "clientAuth"))));
        assert!(matches!(check(&servers, Usage::Server, now() + 2 * YEAR), Err(Rejection::Validity(..))));
        let lists = authority(|params| params.key_usages = vec![KeyUsagePurpose::CrlSign]);
        assert!(matches!(check(&lists, Usage::Server, now()), Err(Rejection::KeyUsage(_, "keyCertSign"))));
        let stranger = verify(&issue(&lists, "a.test"), servers.certificate(), &Usage::BOTH, now());
        assert!(matches!(stranger, Err(Rejection::Untrusted)));
    }

    #[test]
    fn a_certificate_that_only_go_accepts_fails_only_the_strict_verification() {
        let ca = authority(|_| {});
        let own = ca.certificate();
        verify(own, own, &Usage::BOTH, now()).unwrap();
        assert!(matches!(verify_strictly(own, own, &Usage::BOTH, now()), Err(Rejection::Unsupported(_))));
    }
}
