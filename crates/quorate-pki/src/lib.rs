//! Creates CAs, issues certificates and reads them: ECDSA P-256, PKCS#8 and PEM.
//!
//! This crate uses randomness but no I/O. Each platform stores the certificates and keys in its own way.
//!
//! ```
//! use std::time::Duration;
//!
//! use quorate_pki::{Ca, Certificate, Request};
//!
//! let now = jiff::Timestamp::now();
//! let day = Duration::from_secs(24 * 3600);
//! let ca = Ca::generate("demo peer CA", now, 365 * day)?;
//! let request = Request { common_name: "demo-a".into(), names: vec!["127.0.0.1".into()] };
//! let issued = ca.issue(&request, now, 30 * day)?;
//! assert!(Certificate::read(&issued.certificate)?.is_signed_by(ca.facts()));
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```

mod ca;
mod ca_set;
mod external;
mod issuer;
mod password;
mod read;
mod seal;
mod secret;
mod signer;
mod stored_certificate;
mod user;
mod verify;

pub use ca::{Ca, Issued, Request};
pub use ca_set::{CaSet, Entries, create_authority};
pub use external::ExternalCertificate;
pub use password::Password;
pub use read::{Certificate, blocks, bundle};
pub use seal::{seal, unseal};
pub use secret::SecretKey;
pub use stored_certificate::{first_expiring_ca, in_use, stored_certificate};
pub use user::UserCredentials;
pub use verify::{Rejection, Usage, may_certify, verify, verify_strictly};

/// The reason why a certificate cannot be created or used. No message contains key material.
#[derive(Debug, thiserror::Error)]
pub enum PkiError {
    /// The input contains no PEM certificate, or a certificate is malformed.
    #[error("no valid PEM certificate found: {0}")]
    NoCertificate(String),
    /// The certificate is not a CA certificate.
    #[error("the certificate is not a CA certificate: its basic constraints lack CA:TRUE")]
    NoAuthority,
    /// The input contains no PEM private key of a supported type.
    #[error("no usable PEM private key found")]
    NoKey,
    /// The private key belongs to a different certificate.
    #[error("the private key does not match the certificate")]
    Mismatch,
    /// The name is not valid as a subject alternative name.
    #[error("{0:?} is neither a DNS name nor an IP address")]
    Name(String),
    /// Key generation or signing failed, or no signing key is available.
    #[error("cannot issue a certificate: {0}")]
    Unmade(String),
}

/// Times for tests.
#[cfg(test)]
pub(crate) mod samples {
    use std::time::Duration;

    use jiff::Timestamp;

    pub(crate) const YEAR: Duration = Duration::from_secs(365 * 24 * 3600);

    pub(crate) fn now() -> Timestamp {
        "2026-01-01T00:00:00Z".parse().unwrap()
    }
}
