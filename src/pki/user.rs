//! All that the clients of a user need: the entries of a Secret, or the files of a folder.

use std::{collections::BTreeMap, time::Duration};

use jiff::Timestamp;

use super::{Authorities, PkiError, Request, SecretKey, kept};

/// Their names.
pub const USER_FILES: [&str; 5] = ["ca.crt", "tls.crt", "tls.key", "endpoints", "username"];

impl Authorities {
    /// The files of a user. The certificate among those that are `held` stays until it is due.
    ///
    /// # Errors
    /// When none of these authorities can sign.
    pub fn user_files(
        &self,
        user: &str,
        endpoints: &str,
        held: &BTreeMap<String, String>,
        now: Timestamp,
        life: Duration,
    ) -> Result<BTreeMap<String, String>, PkiError> {
        let issuer = self
            .issuer()
            .ok_or_else(|| PkiError::Unmade("the key of the clients' authority is not there".into()))?;
        let [_, mut certificate, mut key, ..] =
            USER_FILES.map(|name| held.get(name).cloned().unwrap_or_default());
        let kept = kept(Some((&certificate, &SecretKey::new(key.as_str()))), &self.certificates());
        let request = Request { common_name: user.to_owned(), names: Vec::new() };
        if issuer.renews(&kept, &request, now).is_some() {
            let issued = issuer.issue(&request, now, life)?;
            (certificate, key) = (issued.certificate, issued.key.reveal().to_owned());
        }
        let texts = [self.bundle(), certificate, key, endpoints.to_owned(), user.to_owned()];
        Ok(USER_FILES.map(str::to_owned).into_iter().zip(texts).collect())
    }

    /// A text that is another one whenever users need other files for the sake of these.
    pub fn mark(&self) -> String {
        let trusted = self.certificates().into_iter().map(|one| one.id.0);
        trusted.chain(self.issuer().map(|one| one.id().0.clone())).collect()
    }
}
