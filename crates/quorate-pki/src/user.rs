//! The connection files of an etcd user, stored as the keys of a Secret or as files in a directory.

use std::{collections::BTreeMap, time::Duration};

use jiff::Timestamp;

use super::{Authorities, Password, PkiError, Request, SecretKey, kept};

/// The names of a user's connection files.
pub const USER_FILES: [&str; 6] = ["ca.crt", "tls.crt", "tls.key", "endpoints", "username", "password"];

impl Authorities {
    /// Returns the connection files of `user`. Includes a password if the `admin` password is provided. The
    /// certificate in the existing files, `held`, is reused until it is due for renewal.
    ///
    /// # Errors
    /// Returns an error if issuing the certificate fails, or if no CA can sign and `admin` is `None`.
    pub fn user_files(
        &self,
        user: &str,
        endpoints: &str,
        admin: Option<&Password>,
        held: &BTreeMap<String, String>,
        now: Timestamp,
        life: Duration,
    ) -> Result<BTreeMap<String, String>, PkiError> {
        let mut files = held.clone();
        let mut put = |name: &str, text: &str| files.insert(name.to_owned(), text.to_owned());
        put("endpoints", endpoints);
        put("username", user);
        if let Some(admin) = admin {
            put("password", admin.of_user(user).reveal());
        }
        let Some(issuer) = self.issuer() else {
            return admin
                .and(Some(files))
                .ok_or_else(|| PkiError::Unmade("the key of the client CA is not available".into()));
        };
        put("ca.crt", &self.bundle());
        let [certificate, key] = ["tls.crt", "tls.key"].map(|name| held.get(name).map_or("", String::as_str));
        let kept = kept(Some((certificate, &SecretKey::new(key))), &self.certificates());
        let request = Request { common_name: user.to_owned(), names: Vec::new() };
        if issuer.renews(&kept, &request, now).is_some() {
            let issued = issuer.issue(&request, now, life)?;
            put("tls.crt", &issued.certificate);
            put("tls.key", issued.key.reveal());
        }
        Ok(files)
    }

    /// Returns a fingerprint of the trusted CAs and the signing CA. When it changes, user files need an
    /// update.
    pub fn mark(&self) -> String {
        let trusted = self.certificates().into_iter().map(|ca| ca.id.0);
        trusted.chain(self.issuer().map(|ca| ca.id().0.clone())).collect()
    }
}
