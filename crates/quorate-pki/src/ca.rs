//! A CA that issues the peer certificates or the client certificates of one cluster.

use std::{net::IpAddr, time::Duration};

use jiff::Timestamp;
use quorate_plan::{certificates::BACKDATED, transport::CaId};
use rcgen::{
    BasicConstraints, CertificateParams, DistinguishedName, DnType, ExtendedKeyUsagePurpose, IsCa, KeyPair,
    KeyUsagePurpose, PKCS_ECDSA_P256_SHA256, PublicKeyData, SanType, date_time_ymd,
};

use super::{Certificate, PkiError, SecretKey, issuer::sign, signer::Signer};

/// A certificate authority with its key.
#[derive(Debug)]
pub struct Ca {
    certificate: String,
    key: SecretKey,
    facts: Certificate,
}

/// The subject of a certificate to issue.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Request {
    /// The common name (CN). etcd uses the CN of a client certificate as the user name.
    pub common_name: String,
    /// The subject alternative names: DNS names and IP addresses. Empty for a client-only certificate.
    pub names: Vec<String>,
}

/// A certificate and its key.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Issued {
    /// The certificate, in PEM.
    pub certificate: String,
    /// The private key.
    pub key: SecretKey,
}

impl Ca {
    /// Generates a self-signed CA.
    ///
    /// # Errors
    /// Returns an error if the key or the certificate cannot be generated.
    pub fn generate(common_name: &str, now: Timestamp, lifetime: Duration) -> Result<Self, PkiError> {
        let key = KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256).map_err(generation_error)?;

        let mut params = params(common_name, now, lifetime);
        // A path length of 0 allows end-entity certificates but no intermediate CAs.
        params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
        params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];

        let certificate = params.self_signed(&key).map_err(generation_error)?.pem();
        let facts = Certificate::read(&certificate)?;
        Ok(Self { certificate, key: SecretKey::new(key.serialize_pem()), facts })
    }

    /// Loads an existing CA, which need not have been created by Quorate.
    ///
    /// # Errors
    /// Returns an error if the certificate is not a CA certificate, or if the key is unusable or does not
    /// match.
    pub fn load(certificate: &str, key: SecretKey) -> Result<Self, PkiError> {
        let facts = Certificate::read(certificate)?;
        if !facts.is_authority {
            return Err(PkiError::NoAuthority);
        }

        let signer = Signer::from_key(&key).ok_or(PkiError::NoKey)?;
        if signer.subject_public_key_info() != facts.public_key {
            return Err(PkiError::Mismatch);
        }

        Ok(Self { certificate: certificate.to_owned(), key, facts })
    }

    /// Returns the ID of the CA, which is derived from its certificate.
    pub fn id(&self) -> &CaId {
        &self.facts.id
    }

    /// Returns the parsed CA certificate.
    pub fn facts(&self) -> &Certificate {
        &self.facts
    }

    /// Returns the CA certificate in PEM.
    pub fn certificate(&self) -> &str {
        &self.certificate
    }

    /// Returns the private key of the CA.
    pub fn key(&self) -> &SecretKey {
        &self.key
    }

    /// Issues a certificate with a new key.
    ///
    /// A certificate with alternative names is valid for both server and client authentication, because
    /// members act as both toward each other and etcd's gRPC gateway is a client of its own member. A
    /// certificate without them is valid for client authentication only.
    ///
    /// The certificate never expires later than the CA.
    ///
    /// # Errors
    /// Returns an error if a name is neither a DNS name nor an IP address, or if signing fails.
    pub fn issue(&self, request: &Request, now: Timestamp, lifetime: Duration) -> Result<Issued, PkiError> {
        let signer = Signer::from_key(&self.key).ok_or(PkiError::NoKey)?;

        let ca_lifetime = Duration::try_from(self.facts.until.duration_since(now)).unwrap_or_default();
        let mut params = params(&request.common_name, now, lifetime.min(ca_lifetime));
        params.subject_alt_names = request
            .names
            .iter()
            .map(|name| subject_alt_name(name))
            .collect::<Result<_, _>>()?;
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.extended_key_usages = if request.names.is_empty() {
            vec![ExtendedKeyUsagePurpose::ClientAuth]
        } else {
            vec![ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth]
        };
        params.use_authority_key_identifier_extension = true;

        let key = KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256).map_err(generation_error)?;
        let certificate = sign(&params, &key, &self.facts, &signer).map_err(generation_error)?;
        Ok(Issued { certificate, key: SecretKey::new(key.serialize_pem()) })
    }
}

fn params(common_name: &str, now: Timestamp, lifetime: Duration) -> CertificateParams {
    let epoch = date_time_ymd(1970, 1, 1);
    let now = Duration::from_secs(now.as_second().try_into().unwrap_or_default());

    let mut params = CertificateParams::default();
    params.not_before = epoch + now.saturating_sub(BACKDATED);
    params.not_after = epoch + now.saturating_add(lifetime);

    params.distinguished_name = DistinguishedName::new();
    if common_name.is_empty() {
        // A subject must not be empty.
        params
            .distinguished_name
            .push(DnType::OrganizationName, "Quorate password login");
    } else {
        params.distinguished_name.push(DnType::CommonName, common_name);
    }

    params
}

fn subject_alt_name(name: &str) -> Result<SanType, PkiError> {
    if let Ok(address) = name.parse::<IpAddr>() {
        return Ok(SanType::IpAddress(address));
    }

    let dns_name = name.try_into().map_err(|_| PkiError::Name(name.to_owned()))?;
    Ok(SanType::DnsName(dns_name))
}

#[expect(clippy::needless_pass_by_value, reason = "`map_err` passes the error by value")]
fn generation_error(error: rcgen::Error) -> PkiError {
    PkiError::Unmade(error.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::samples::{YEAR, now};

    fn authority() -> Ca {
        Ca::generate("demo peers", now(), 10 * YEAR).unwrap()
    }

    #[test]
    fn a_certificate_matches_its_request() {
        let authority = authority();
        let names = ["demo-a.demo-peers.default.svc", "127.0.0.1", "::1"].map(str::to_owned);
        let request = Request { common_name: "demo-a".into(), names: names.to_vec() };
        let issued = authority.issue(&request, now(), YEAR).unwrap();
        let facts = Certificate::read(&issued.certificate).unwrap();
        assert_eq!(facts.common_name, "demo-a");
        assert_eq!(facts.names, names);
        assert_eq!(facts.until, now() + YEAR);
        assert_eq!(facts.since, now() - BACKDATED);
        assert!(!facts.is_authority);
        assert!(facts.is_signed_by(authority.facts()));
        assert!(facts.fits(&issued.key));
        assert!(!facts.fits(authority.key()));
    }

    #[test]
    fn two_cas_with_the_same_name_are_distinguished() {
        let (one, two) = (authority(), authority());
        assert_ne!(one.id(), two.id());
        let request = Request { common_name: "demo-a".into(), names: Vec::new() };
        let facts = Certificate::read(&one.issue(&request, now(), YEAR).unwrap().certificate).unwrap();
        assert!(facts.is_signed_by(one.facts()));
        assert!(!facts.is_signed_by(two.facts()));
    }

    #[test]
    fn a_ca_loads_from_its_pem() {
        let authority = authority();
        let again = Ca::load(authority.certificate(), authority.key().clone()).unwrap();
        assert_eq!(again.id(), authority.id());
        let request = Request { common_name: "client".into(), names: Vec::new() };
        let issued = again.issue(&request, now(), YEAR).unwrap();
        assert!(Certificate::read(&issued.certificate).unwrap().is_signed_by(authority.facts()));
    }

    #[test]
    fn no_certificate_outlives_its_ca() {
        let short = Ca::generate("demo", now(), YEAR / 2).unwrap();
        let request = Request { common_name: "client".into(), names: Vec::new() };
        let facts = Certificate::read(&short.issue(&request, now(), YEAR).unwrap().certificate).unwrap();
        assert_eq!(facts.until, short.facts().until);
    }

    #[test]
    fn an_invalid_ca_is_rejected_with_the_reason() {
        let one = authority();
        let request = Request { common_name: "client".into(), names: Vec::new() };
        let leaf = one.issue(&request, now(), YEAR).unwrap();
        let message =
            |certificate: &str, key: &SecretKey| Ca::load(certificate, key.clone()).unwrap_err().to_string();
        assert!(message(&leaf.certificate, &leaf.key).contains("basic constraints"));
        assert!(message(one.certificate(), &leaf.key).contains("does not match"));
        assert!(
            message(one.certificate(), &SecretKey::new("nonsense")).contains("no usable PEM private key")
        );
        assert!(message("nonsense", one.key()).contains("no valid PEM certificate"));
    }

    #[test]
    fn no_key_is_printed() {
        let authority = authority();
        let request = Request { common_name: "client".into(), names: Vec::new() };
        let issued = authority.issue(&request, now(), YEAR).unwrap();
        for text in [format!("{authority:?}"), format!("{issued:?}")] {
            assert!(!text.contains("PRIVATE"), "{text}");
        }
    }
}
