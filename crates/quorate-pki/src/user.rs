//! All that the clients of a user need: the entries of a Secret, or the files of a folder.

use std::{collections::BTreeMap, time::Duration};

use jiff::Timestamp;

use super::{Authorities, Password, PkiError, Request, SecretKey, kept};

/// Their names.
pub const USER_FILES: [&str; 6] = ["ca.crt", "tls.crt", "tls.key", "endpoints", "username", "password"];

impl Authorities {
    /// The files of a user, with a password if that of the administrator is given. The certificate among those that are `held` stays until it is due.
    ///
    /// # Errors
    /// When none of these authorities can sign, and there is no password either.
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
                .ok_or_else(|| PkiError::Unmade("the key of the clients' authority is not there".into()));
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

    /// A text that is another one whenever users need other files for the sake of these.
    pub fn mark(&self) -> String {
        let trusted = self.certificates().into_iter().map(|one| one.id.0);
        trusted.chain(self.issuer().map(|one| one.id().0.clone())).collect()
    }
}
