//! Keeps every credential that a cluster has published, together with what the model takes it for.

use std::fmt;

use super::{
    model::{Identity, Password},
    probe::Secrets,
};
use crate::scenario::client::{Files, file};

/// A client with a certificate, a password, both or neither.
#[derive(Clone)]
pub struct Caller {
    pub identity: Identity,
    pub secrets: Secrets,
    description: String,
}

impl fmt::Display for Caller {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.description)
    }
}

impl Caller {
    fn anonymous() -> Self {
        let description = "a client without credentials".to_owned();
        Self { identity: Identity::default(), secrets: Secrets::default(), description }
    }

    /// Reads a holder's files. Returns an error if they cannot be the credentials of `identity`, for example because they
    /// are yet to be updated.
    pub fn from_files(files: &Files, identity: Identity, description: String) -> Result<Self, String> {
        let mut secrets = Secrets::default();

        if let Some(certificate) = identity.certificate {
            let pem = file(files, "tls.crt")?;
            let name = quorate_pki::Certificate::read(&pem)
                .map_err(|error| error.to_string())?
                .common_name;
            if name.is_empty() != certificate.name.is_none() {
                return Err(format!(
                    "the certificate has the name {name:?}, expected {:?}",
                    certificate.name
                ));
            }
            secrets.key_pair = Some((pem, file(files, "tls.key")?));
        }

        if let Some(password) = identity.password {
            let found = file(files, "password")?;
            if matches!(password, Password::Own { text, .. } if text != found) {
                return Err(format!("the password is not {password:?}"));
            }
            secrets.login = Some((file(files, "username")?, found));
        }

        Ok(Self { identity, secrets, description })
    }
}

/// Each entry has either a certificate or a password.
#[derive(Default)]
pub struct Ledger(Vec<Caller>);

impl Ledger {
    /// Adds the credentials that are new to the model, or have new contents.
    pub fn record(&mut self, published: &[Caller]) {
        for Caller { identity, secrets, description } in published {
            if identity.certificate.is_some() {
                self.add(Caller {
                    identity: Identity { password: None, ..*identity },
                    secrets: Secrets { login: None, ..secrets.clone() },
                    description: format!("the certificate of {description}"),
                });
            }
            if identity.password.is_some() {
                self.add(Caller {
                    identity: Identity { certificate: None, ..*identity },
                    secrets: Secrets { key_pair: None, ..secrets.clone() },
                    description: format!("the password of {description}"),
                });
            }
        }
    }

    fn add(&mut self, new: Caller) {
        let is_known = self
            .0
            .iter()
            .any(|known| known.identity == new.identity && known.secrets == new.secrets);
        if !is_known {
            self.0.push(new);
        }
    }

    /// Returns a client without credentials, and one for each credential. A password comes with one of the certificates
    /// that the cluster has `published`, or else a refused handshake would hide a password that still works.
    pub fn callers(&self, published: &[Caller]) -> Vec<Caller> {
        // Only a certificate without a name gets through the gateway.
        let lender = published
            .iter()
            .min_by_key(|caller| {
                caller
                    .identity
                    .certificate
                    .is_some_and(|certificate| certificate.name.is_some())
            })
            .unwrap();

        let mut callers = vec![Caller::anonymous()];
        for mut caller in self.0.iter().cloned() {
            if caller.identity.password.is_some() {
                caller.identity.certificate = lender.identity.certificate;
                caller.secrets.key_pair.clone_from(&lender.secrets.key_pair);
            }
            callers.push(caller);
        }
        callers
    }
}
