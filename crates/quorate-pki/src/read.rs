//! Parses X.509 certificates.

use std::net::IpAddr;

use jiff::Timestamp;
use quorate_plan::transport::CaId;
use ring::digest;
use rustls::{
    crypto::ring::sign::any_supported_type,
    pki_types::{PrivateKeyDer, pem::PemObject},
};
use x509_parser::{
    extensions::{GeneralName, ParsedExtension},
    pem::Pem,
    prelude::{FromDer, SubjectPublicKeyInfo, X509Certificate, X509Error, X509Version},
};

use super::{PkiError, SecretKey};

/// The length of a CA ID, in bytes of the certificate's SHA-256 hash. Six bytes are enough to distinguish the
/// two or three CAs of a cluster.
const ID_LENGTH: usize = 6;

/// The parsed fields of a certificate.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Certificate {
    /// A prefix of the certificate's SHA-256 hash, which serves as the ID of a CA.
    pub id: CaId,
    /// The common name, or an empty string if there is none.
    pub common_name: String,
    /// The subject alternative names: DNS names in lowercase, and IP addresses.
    pub names: Vec<String>,
    /// The start of the validity period (`notBefore`).
    pub since: Timestamp,
    /// The end of the validity period (`notAfter`).
    pub until: Timestamp,
    /// Whether this is a CA certificate.
    pub is_authority: bool,
    /// Whether the extended key usage allows server authentication.
    pub for_servers: bool,
    /// Whether the extended key usage allows client authentication.
    pub for_clients: bool,
    pub(super) public_key: Vec<u8>,
    pub(super) subject: Vec<u8>,
    issuer: Vec<u8>,
    pub(super) key_id: Option<Vec<u8>>,
    issuer_key_id: Option<Vec<u8>>,
    pub(super) der: Vec<u8>,
}

impl Certificate {
    /// Parses the first certificate of a PEM bundle.
    ///
    /// # Errors
    /// Returns an error if the bundle has no certificate or a malformed one.
    pub fn read(pem: &str) -> Result<Self, PkiError> {
        bundle(pem)?
            .into_iter()
            .next()
            .ok_or_else(|| PkiError::NoCertificate("the input is empty".into()))
    }

    /// Returns whether `authority` issued this certificate, by comparing names and key identifiers.
    ///
    /// The signature is verified only if a key identifier is missing. That is enough to distinguish a cluster's CAs, and
    /// etcd and its clients verify signatures themselves.
    pub fn is_signed_by(&self, authority: &Certificate) -> bool {
        if self.issuer != authority.subject {
            return false;
        }

        match (&self.issuer_key_id, &authority.key_id) {
            (Some(issuer_key_id), Some(key_id)) => issuer_key_id == key_id,
            _ => !self.has_wrong_signature(&authority.public_key),
        }
    }

    /// A signature whose algorithm is not supported does not count as wrong.
    fn has_wrong_signature(&self, public_key: &[u8]) -> bool {
        let Ok((_, certificate)) = X509Certificate::from_der(&self.der) else {
            return false;
        };
        let Ok((_, key)) = SubjectPublicKeyInfo::from_der(public_key) else {
            return false;
        };

        certificate.verify_signature(Some(&key)) == Err(X509Error::SignatureVerificationError)
    }

    /// Returns whether `key` is the private key of this certificate. Accepts ECDSA, RSA and Ed25519 keys in
    /// any PEM format that rustls supports.
    pub fn fits(&self, key: &SecretKey) -> bool {
        let Ok(der) = PrivateKeyDer::from_pem_slice(key.reveal().as_bytes()) else {
            return false;
        };
        let Ok(signing_key) = any_supported_type(&der) else {
            return false;
        };

        signing_key
            .public_key()
            .is_some_and(|public_key| public_key.as_ref() == self.public_key)
    }
}

/// Parses all certificates of a PEM bundle, in order. Other PEM blocks are ignored.
///
/// # Errors
/// Returns an error if the bundle has no certificate or a malformed one.
pub fn bundle(pem: &str) -> Result<Vec<Certificate>, PkiError> {
    let mut certificates = Vec::new();
    for block in Pem::iter_from_buffer(pem.as_bytes()) {
        let block = block.map_err(invalid_certificate)?;
        if block.label != "CERTIFICATE" {
            continue;
        }

        let parsed = block.parse_x509().map_err(invalid_certificate)?;
        certificates.push(from_x509(&parsed, &block.contents)?);
    }

    if certificates.is_empty() {
        return Err(invalid_certificate("the input has no BEGIN CERTIFICATE line"));
    }
    Ok(certificates)
}

fn invalid_certificate(reason: impl std::fmt::Display) -> PkiError {
    PkiError::NoCertificate(reason.to_string())
}

/// Splits a PEM bundle into one PEM string per certificate.
pub fn blocks(pem: &str) -> Vec<String> {
    const BEGIN: &str = "-----BEGIN CERTIFICATE-----";
    const END: &str = "-----END CERTIFICATE-----";

    let parts = pem
        .split_inclusive(END)
        .filter_map(|part| part.find(BEGIN).and_then(|at| part.get(at..)));
    parts.map(|part| format!("{}\n", part.trim())).collect()
}

fn from_x509(parsed: &X509Certificate<'_>, der: &[u8]) -> Result<Certificate, PkiError> {
    let extensions = || parsed.extensions().iter().map(|extension| extension.parsed_extension());
    let names = extensions().find_map(|extension| match extension {
        ParsedExtension::SubjectAlternativeName(names) => {
            Some(names.general_names.iter().filter_map(format_name).collect())
        }
        _ => None,
    });
    let usages = extensions().find_map(|extension| match extension {
        ParsedExtension::ExtendedKeyUsage(usages) => Some(usages),
        _ => None,
    });
    let key_id = extensions().find_map(|extension| match extension {
        ParsedExtension::SubjectKeyIdentifier(id) => Some(id.0.to_vec()),
        _ => None,
    });
    let issuer_key_id = extensions().find_map(|extension| match extension {
        ParsedExtension::AuthorityKeyIdentifier(id) => Some(id.key_identifier.as_ref()?.0.to_vec()),
        _ => None,
    });

    // Version 1 has no basic constraints. etcd and rustls accept such a certificate as a root CA.
    let is_v1_root =
        parsed.version() == X509Version::V1 && parsed.subject().as_raw() == parsed.issuer().as_raw();
    let hash = digest::digest(&digest::SHA256, der);
    let common_name = parsed.subject().iter_common_name().find_map(|name| name.as_str().ok());

    Ok(Certificate {
        id: CaId(hex(hash.as_ref().get(..ID_LENGTH).unwrap_or_default())),
        common_name: common_name.unwrap_or_default().to_owned(),
        names: names.unwrap_or_default(),
        since: timestamp(parsed.validity().not_before.timestamp())?,
        until: timestamp(parsed.validity().not_after.timestamp())?,
        is_authority: parsed.is_ca() || is_v1_root,
        for_servers: usages.is_none_or(|usages| usages.any || usages.server_auth),
        for_clients: usages.is_none_or(|usages| usages.any || usages.client_auth),
        public_key: parsed.public_key().raw.to_vec(),
        subject: parsed.subject().as_raw().to_vec(),
        issuer: parsed.issuer().as_raw().to_vec(),
        der: der.to_vec(),
        key_id,
        issuer_key_id,
    })
}

fn timestamp(seconds: i64) -> Result<Timestamp, PkiError> {
    Timestamp::from_second(seconds).map_err(|_| invalid_certificate("the validity period is out of range"))
}

fn format_name(name: &GeneralName<'_>) -> Option<String> {
    match name {
        GeneralName::DNSName(name) => Some(name.to_ascii_lowercase()),
        GeneralName::IPAddress(bytes) => match *bytes {
            [a, b, c, d] => Some(IpAddr::from([*a, *b, *c, *d]).to_string()),
            bytes => Some(IpAddr::from(<[u8; 16]>::try_from(bytes).ok()?).to_string()),
        },
        _ => None,
    }
}

pub(super) fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn without_key_identifiers_the_signature_tells_cas_of_one_name_apart() {
        use crate::{
            Ca, Request,
            samples::{YEAR, now},
        };
        let [one, other] = [(); 2].map(|()| Ca::generate("ours", now(), YEAR).unwrap());
        let issued = one
            .issue(&Request { common_name: "app".into(), names: Vec::new() }, now(), YEAR)
            .unwrap();
        let leaf = Certificate { issuer_key_id: None, ..Certificate::read(&issued.certificate).unwrap() };
        assert!(leaf.is_signed_by(one.facts()) && !leaf.is_signed_by(other.facts()));
    }

    #[test]
    fn an_invalid_bundle_is_reported() {
        for (pem, expected) in [
            ("", "no BEGIN CERTIFICATE line"),
            ("garbage", "no BEGIN CERTIFICATE line"),
            ("-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----\n", "no valid PEM certificate"),
        ] {
            let message = bundle(pem).unwrap_err().to_string();
            assert!(message.contains(expected), "{pem:?}: {message}");
        }
    }
}
