//! Certificates and keys from files, for TLS to etcd and to the engine.

use std::{fs, io};

use quorate_etcd::{CredentialsError, tls_config};
use quorate_pki::SecretKey;
use rustls::ClientConfig;

/// Why a file is of no use. Nothing that it holds is told.
#[derive(Debug, thiserror::Error)]
pub(super) enum FileError {
    /// It can't be read.
    #[error("cannot read the {what} {path}: {source}")]
    Unreadable { what: &'static str, path: String, source: io::Error },
    /// It holds something else.
    #[error("the {what} {path} can't be used: {source}")]
    Unusable { what: &'static str, path: String, source: CredentialsError },
}

/// The text of a file; `what` it holds is for the error.
pub(super) fn read(what: &'static str, path: &str) -> Result<String, FileError> {
    fs::read_to_string(path).map_err(|source| FileError::Unreadable { what, path: path.to_owned(), source })
}

/// What to connect with: trusts the authorities in the file `ca`, and shows itself with the files of a certificate and its key.
pub(super) fn tls(ca: &str, own: Option<(&str, &str)>) -> Result<ClientConfig, FileError> {
    let authorities = read("CA file", ca)?;
    let texts = match own {
        Some((certificate, key)) => {
            Some((read("certificate file", certificate)?, SecretKey::new(read("key file", key)?)))
        }
        None => None,
    };
    let shown = texts.as_ref().map(|(certificate, key)| (certificate.as_str(), key));
    tls_config(&authorities, shown).map_err(|source| {
        let (certificate, key) = own.unwrap_or((ca, ca));
        let (what, path) = match source {
            CredentialsError::Authorities(_) => ("CA file", ca),
            CredentialsError::Key => ("key file", key),
            CredentialsError::Certificate(_) | CredentialsError::Unusable(_) => {
                ("certificate file", certificate)
            }
        };
        FileError::Unusable { what, path: path.to_owned(), source }
    })
}
