//! The certificates and credentials that the user provides for the source cluster.

use std::{collections::BTreeMap, path::Path, sync::Arc, time::Duration};

use jiff::Timestamp;
use quorate_api::{JoinSecret, JoinSpec, manifest::hosts::HostSettings};
use quorate_etcd::{Credentials, Login, tls_config};
use quorate_pki::{CaSet, Password, Request, SecretKey};
use quorate_plan::{OPERATOR, Side, auth::ROOT};
use quorate_util::files;
use rustls::ClientConfig;

use super::JoinError;

const TLS: [&str; 6] = ["ca.crt", "ca.key", "peer-ca.crt", "peer-ca.key", "tls.crt", "tls.key"];
/// Bitnami's chart stores the password under the last of these keys.
const LOGIN: [&str; 3] = ["username", "password", "etcd-root-password"];

/// The files from `spec.bootstrap.join.tls` and `spec.bootstrap.join.login`, by name.
#[derive(Default)]
pub struct Access(pub BTreeMap<String, String>);

/// Returns the file names of the certificate bundle and the key of the peer CA or the client CA.
pub fn authority_files(side: Side) -> [&'static str; 2] {
    match side {
        Side::Client => ["ca.crt", "ca.key"],
        Side::Peer => ["peer-ca.crt", "peer-ca.key"],
    }
}

impl Access {
    /// Returns the Secrets or directories that the spec names, each with the file names to read from it.
    pub fn secrets(spec: &JoinSpec) -> Vec<(&JoinSecret, &'static [&'static str])> {
        let mut places = Vec::new();
        if let Some(tls) = &spec.tls {
            places.push((tls, TLS.as_slice()));
        }
        if let Some(login) = &spec.login {
            places.push((login, LOGIN.as_slice()));
        }
        places
    }

    /// Reads the files from the directories that the spec names. Missing files are skipped.
    ///
    /// # Errors
    /// Returns an error if a directory does not exist, a file cannot be read, or the spec names a Secret.
    pub fn from_dirs(spec: &JoinSpec) -> Result<Self, JoinError> {
        Self::read(spec, "spec.bootstrap.join")
    }

    /// Reads the files from the directories that an EtcdHosts document names.
    ///
    /// # Errors
    /// Returns an error if a directory or a file cannot be read, or if a directory lacks its main file.
    pub fn from_host_settings(settings: &HostSettings) -> Result<Self, JoinError> {
        let spec =
            JoinSpec { endpoints: Vec::new(), tls: settings.tls.clone(), login: settings.login.clone() };
        let access = Self::read(&spec, "EtcdHosts")?;

        if settings.tls.is_some() && !access.has_ca(Side::Peer) {
            return Err(JoinError("EtcdHosts: tls.folder has no file ca.crt".into()));
        }
        if settings.login.is_some() && access.credentials()?.login.is_none() {
            return Err(JoinError("EtcdHosts: login.folder has no file password".into()));
        }

        Ok(access)
    }

    /// `field` is the part of the manifest that errors refer to.
    fn read(spec: &JoinSpec, field: &str) -> Result<Self, JoinError> {
        let mut access = Self::default();
        for (location, names) in Self::secrets(spec) {
            let dir = location.folder.as_ref().ok_or_else(|| {
                JoinError(format!("{field}: secretName is only supported on Kubernetes; set folder"))
            })?;
            if !files::is_dir(Path::new(dir)).map_err(|error| JoinError(error.to_string()))? {
                return Err(JoinError(format!("{field}: directory {dir} does not exist")));
            }

            for name in names {
                let path = Path::new(dir).join(name);
                if let Some(text) = files::read(&path).map_err(|error| JoinError(error.to_string()))? {
                    access.0.insert((*name).to_owned(), text);
                }
            }
        }

        Ok(access)
    }

    /// Returns the CA file names for `side`. Peers use the client CA unless `peer-ca.crt` is provided.
    fn files(&self, side: Side) -> [&'static str; 2] {
        if self.0.contains_key("peer-ca.crt") {
            authority_files(side)
        } else {
            authority_files(Side::Client)
        }
    }

    /// Returns whether the certificate of the peer or client CA is provided.
    pub fn has_ca(&self, side: Side) -> bool {
        let [certificate, _] = self.files(side);
        self.0.contains_key(certificate)
    }

    /// Returns whether the key of the peer or client CA is provided.
    pub fn has_key(&self, side: Side) -> bool {
        let [_, key] = self.files(side);
        self.0.contains_key(key)
    }

    /// Returns the peer or client CAs in the format in which a cluster stores its own CAs.
    ///
    /// # Errors
    /// Returns an error if the certificate or the key is missing or invalid.
    pub fn authorities(&self, side: Side) -> Result<BTreeMap<String, String>, JoinError> {
        let [certificate, key] = self.files(side);
        let (Some(pem), Some(secret)) = (self.0.get(certificate), self.0.get(key)) else {
            return Err(JoinError(format!(
                "the {side} CA is needed to issue certificates for the new members: provide {certificate} \
                 and {key}. If its key is unavailable, make the source members trust a second CA, and \
                 provide both CA certificates with the key of the second"
            )));
        };

        CaSet::taken_over(pem, &SecretKey::new(secret))
            .map_err(|error| JoinError(format!("{certificate}, {key}: {error}")))
    }

    /// Returns credentials with short-lived certificates like those that the new members and the operator
    /// will get. A certificate is omitted if its CA cannot sign.
    pub(super) fn issue_credentials(&self) -> Credentials {
        Credentials {
            client: self.issue_tls_config(Side::Client),
            peer: self.issue_tls_config(Side::Peer),
            ..Credentials::default()
        }
    }

    fn issue_tls_config(&self, side: Side) -> Option<Arc<ClientConfig>> {
        let authorities = CaSet::from_entries(&self.authorities(side).ok()?);
        let request = Request { common_name: OPERATOR.to_owned(), names: Vec::new() };
        let leaf = authorities
            .issuer()?
            .issue(&request, Timestamp::now(), Duration::from_secs(3600))
            .ok()?;

        let config = tls_config(&authorities.bundle(), Some((&leaf.certificate, &leaf.key))).ok()?;
        Some(Arc::new(config))
    }

    /// Returns the TLS configuration of a client that presents no certificate.
    pub(super) fn anonymous(&self) -> Option<Arc<ClientConfig>> {
        tls_config(self.0.get("ca.crt")?, None).ok().map(Arc::new)
    }

    /// Returns the credentials of the provided user. Without `tls.crt`, issues a client certificate if
    /// possible.
    ///
    /// # Errors
    /// Returns an error if the provided certificate or key is invalid.
    pub fn credentials(&self) -> Result<Credentials, JoinError> {
        let client = match ["ca.crt", "tls.crt", "tls.key"].map(|name| self.0.get(name)) {
            [Some(ca_bundle), Some(certificate), Some(key)] => {
                let config = tls_config(ca_bundle, Some((certificate, &SecretKey::new(key))))
                    .map_err(|error| JoinError(format!("ca.crt, tls.crt, tls.key: {error}")))?;
                Some(Arc::new(config))
            }
            _ => self.issue_credentials().client.or_else(|| self.anonymous()),
        };

        let [user, password, bitnami_password] = LOGIN.map(|name| self.0.get(name));
        let user = user.map_or(ROOT, |user| user.trim());
        let login = password.or(bitnami_password).map(|text| Login::new(user, Password::new(text)));

        Ok(Credentials { client, login, ..Credentials::default() })
    }
}
