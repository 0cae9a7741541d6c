//! Loads certificates and keys from files, for TLS connections to etcd and Docker.

use std::{fs, io};

use quorate_etcd::{CredentialsError, tls_config};
use quorate_pki::SecretKey;
use rustls::ClientConfig;

/// An error loading a credentials file. The message never includes the file's contents.
#[derive(Debug, thiserror::Error)]
pub(super) enum FileError {
    #[error("cannot read the {what} {path}: {source}")]
    Unreadable { what: &'static str, path: String, source: io::Error },
    #[error("invalid {what} {path}: {source}")]
    Unusable { what: &'static str, path: String, source: CredentialsError },
}

/// Reads a file. `description` names the kind of file in the error message.
pub(super) fn read(description: &'static str, path: &str) -> Result<String, FileError> {
    fs::read_to_string(path).map_err(|source| FileError::Unreadable {
        what: description,
        path: path.to_owned(),
        source,
    })
}

/// Builds a TLS configuration that trusts the CAs in the file `ca`. `key_pair` holds the paths of an optional
/// client certificate and its key.
pub(super) fn tls(ca: &str, key_pair: Option<(&str, &str)>) -> Result<ClientConfig, FileError> {
    let ca_bundle = read("CA file", ca)?;
    let pem_pair = match key_pair {
        Some((certificate_path, key_path)) => {
            let certificate = read("certificate file", certificate_path)?;
            let key = SecretKey::new(read("key file", key_path)?);
            Some((certificate, key))
        }
        None => None,
    };

    let client_identity = pem_pair.as_ref().map(|(certificate, key)| (certificate.as_str(), key));
    tls_config(&ca_bundle, client_identity).map_err(|source| {
        let (certificate, key) = key_pair.unwrap_or((ca, ca));
        let (description, path) = match source {
            CredentialsError::InvalidCas(_) => ("CA file", ca),
            CredentialsError::Key => ("key file", key),
            CredentialsError::Certificate(_) | CredentialsError::Unusable(_) => {
                ("certificate file", certificate)
            }
        };
        FileError::Unusable { what: description, path: path.to_owned(), source }
    })
}
