//! Creates CAs, issues certificates and reads them: ECDSA P-256, PKCS#8 and PEM.
//!
//! This crate uses randomness but no I/O. Each platform stores the certificates and keys in its own way.
//!
//! ```
//! use std::time::Duration;
//!
//! use quorate_pki::{Authority, Certificate, Request};
//!
//! let (now, day) = (jiff::Timestamp::now(), Duration::from_secs(24 * 3600));
//! let ca = Authority::generate("demo peer CA", now, 365 * day)?;
//! let request = Request { common_name: "demo-a".into(), names: vec!["127.0.0.1".into()] };
//! let issued = ca.issue(&request, now, 30 * day)?;
//! assert!(Certificate::read(&issued.certificate)?.is_signed_by(ca.facts()));
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```

mod authorities;
mod authority;
mod external;
mod kept;
mod password;
mod read;
mod secret;
mod signer;
mod user;

pub use authorities::{Authorities, Entries};
pub use authority::{Authority, Issued, Request};
pub use external::ExternalCertificate;
pub use kept::{in_use, kept};
pub use password::Password;
pub use read::{Certificate, blocks, bundle};
pub use secret::SecretKey;
pub use user::USER_FILES;

/// Why a certificate can't be made or used. No message holds anything of a key.
#[derive(Debug, thiserror::Error)]
pub enum PkiError {
    /// There is no certificate, or not in PEM.
    #[error("there is no certificate in PEM: {0}")]
    NoCertificate(String),
    /// It is no certificate of an authority.
    #[error("the certificate is not one of an authority: its basic constraints do not say CA")]
    NoAuthority,
    /// There is no private key, or none of a kind that is known.
    #[error("there is no private key in PEM that could be used")]
    NoKey,
    /// The two do not belong to each other.
    #[error("the private key does not belong to the certificate")]
    Mismatch,
    /// A name that no certificate can have.
    #[error("{0:?} is neither a DNS name nor an IP address")]
    Name(String),
    /// The library refused.
    #[error("a certificate could not be made: {0}")]
    Unmade(String),
}

/// Times for tests.
#[cfg(test)]
pub(crate) mod samples {
    use std::time::Duration;

    use jiff::Timestamp;

    pub const YEAR: Duration = Duration::from_secs(365 * 24 * 3600);

    pub fn now() -> Timestamp {
        "2026-01-01T00:00:00Z".parse().unwrap()
    }
}
