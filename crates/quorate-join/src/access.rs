//! What people give of an old cluster: certificates, and a password.

use std::{collections::BTreeMap, path::Path, sync::Arc, time::Duration};

use jiff::Timestamp;
use quorate_api::{JoinSecret, JoinSpec};
use quorate_etcd::{Credentials, Login, tls_config};
use quorate_pki::{Authorities, Password, Request, SecretKey};
use quorate_plan::{OPERATOR, Side, auth::ROOT};
use quorate_util::files;
use rustls::ClientConfig;

use super::JoinError;

const TLS: [&str; 6] = ["ca.crt", "ca.key", "peer-ca.crt", "peer-ca.key", "tls.crt", "tls.key"];
/// The last is how Bitnami's chart calls it.
const LOGIN: [&str; 3] = ["username", "password", "etcd-root-password"];

/// The entries of `spec.bootstrap.join.tls` and `login`.
#[derive(Default)]
pub struct Access(pub BTreeMap<String, String>);

/// The entries with the certificates and the key of the authority of a side.
pub fn authority_files(side: Side) -> [&'static str; 2] {
    match side {
        Side::Client => ["ca.crt", "ca.key"],
        Side::Peer => ["peer-ca.crt", "peer-ca.key"],
    }
}

impl Access {
    /// The places that a spec names, each with the entries that are taken from it.
    pub fn places(spec: &JoinSpec) -> Vec<(&JoinSecret, &'static [&'static str])> {
        [(&spec.tls, &TLS[..]), (&spec.login, &LOGIN[..])]
            .into_iter()
            .filter_map(|(place, names)| Some((place.as_ref()?, names)))
            .collect()
    }

    /// Reads the folders that a spec names.
    ///
    /// # Errors
    /// When one is not there, or it names a Secret.
    pub fn from_folders(spec: &JoinSpec) -> Result<Self, JoinError> {
        let mut access = Self::default();
        for (place, names) in Self::places(spec) {
            let folder = place
                .folder
                .as_ref()
                .ok_or_else(|| JoinError("there are no Secrets here: name a folder".into()))?;
            if !Path::new(folder).is_dir() {
                return Err(JoinError(format!("there is no folder {folder}")));
            }
            for name in names {
                let text = files::read(&Path::new(folder).join(name))
                    .map_err(|error| JoinError(error.to_string()))?;
                access.0.extend(text.map(|text| ((*name).to_owned(), text)));
            }
        }
        Ok(access)
    }

    /// Peers have the authority of clients, unless another one is given.
    fn files(&self, side: Side) -> [&'static str; 2] {
        authority_files(if self.0.contains_key("peer-ca.crt") { side } else { Side::Client })
    }

    /// The authorities of a side, as a cluster keeps its own.
    pub(super) fn authorities(&self, side: Side) -> Result<BTreeMap<String, String>, JoinError> {
        let [certificate, key] = self.files(side);
        let (Some(pem), Some(secret)) = (self.0.get(certificate), self.0.get(key)) else {
            return Err(JoinError(format!(
                "the {side} authority has to be shared, to sign for the new members: give {certificate} and {key}. Where its key can't be \
                 had, let the old members trust a second authority, and give both certificates with the key of that"
            )));
        };
        Authorities::taken_over(pem, &SecretKey::new(secret))
            .map_err(|error| JoinError(format!("{certificate}, {key}: {error}")))
    }

    /// With certificates as the new members and the operator will have them, where those can be signed.
    pub(super) fn signed(&self) -> Credentials {
        let config = |side| {
            let authorities = Authorities::of(&self.authorities(side).ok()?);
            let request = Request { common_name: OPERATOR.to_owned(), names: Vec::new() };
            let own =
                authorities.issuer()?.issue(&request, Timestamp::now(), Duration::from_secs(3600)).ok()?;
            tls_config(&authorities.bundle(), Some((&own.certificate, &own.key))).ok().map(Arc::new)
        };
        Credentials { client: config(Side::Client), peer: config(Side::Peer), ..Credentials::default() }
    }

    /// That of a client without a certificate.
    pub(super) fn anonymous(&self) -> Option<Arc<ClientConfig>> {
        tls_config(self.0.get("ca.crt")?, None).ok().map(Arc::new)
    }

    /// As the user that is given.
    pub(super) fn credentials(&self) -> Result<Credentials, JoinError> {
        let client = match ["ca.crt", "tls.crt", "tls.key"].map(|name| self.0.get(name)) {
            [Some(trust), Some(certificate), Some(key)] => {
                let config = tls_config(trust, Some((certificate, &SecretKey::new(key))));
                Some(Arc::new(
                    config.map_err(|error| JoinError(format!("ca.crt, tls.crt, tls.key: {error}")))?,
                ))
            }
            _ => self.signed().client.or_else(|| self.anonymous()),
        };
        let [user, password, of_bitnami] = LOGIN.map(|name| self.0.get(name));
        let login = password
            .or(of_bitnami)
            .map(|text| Login::new(user.map_or(ROOT, |user| user.trim()), Password::new(text)));
        Ok(Credentials { client, login, ..Credentials::default() })
    }
}
