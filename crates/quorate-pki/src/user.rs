//! The connection files of an etcd user, stored as the keys of a Secret or as files in a directory.

use std::{collections::BTreeMap, time::Duration};

use jiff::Timestamp;

use super::{CaSet, Certificate, Password, PkiError, Request, SecretKey, stored_certificate};

/// The names of a user's connection files.
pub(crate) const USER_FILES: [&str; 6] =
    ["ca.crt", "tls.crt", "tls.key", "endpoints", "username", "password"];

/// What a user's connection files are made from, apart from the CAs.
#[derive(Debug, Clone)]
pub struct UserCredentials<'u> {
    /// The user's name in etcd.
    pub name: &'u str,
    /// The client URLs, separated by commas.
    pub endpoints: &'u str,
    /// The user's password, if it has one.
    pub password: Option<Password>,
    /// Whether the user logs in under TLS too. Its certificate then has no common name, which etcd's JSON gateway
    /// requires.
    pub logs_in: bool,
    /// The names of the files that do not have their default name, by default name.
    pub renamed: &'u BTreeMap<String, String>,
}

impl UserCredentials<'_> {
    /// Returns the name of the file with this default name.
    pub fn name_of<'n>(&'n self, file: &'n str) -> &'n str {
        self.renamed.get(file).map_or(file, String::as_str)
    }
}

impl CaSet {
    /// Returns a user's connection files. The certificate in the existing files, `data`, is reused until it is due
    /// for renewal. Files that a change of TLS made unnecessary are kept, because clients may still refer to them.
    ///
    /// # Errors
    /// Returns an error if issuing the certificate fails, or if no CA can sign and the user has no password. While a lost CA
    /// is being replaced, a user with a certificate gets the new bundle.
    pub fn files_of(
        &self,
        user: &UserCredentials<'_>,
        data: &BTreeMap<String, String>,
        now: Timestamp,
        lifetime: Duration,
    ) -> Result<BTreeMap<String, String>, PkiError> {
        let existing = |file: &str| data.get(user.name_of(file)).map(String::as_str);
        let mut files: BTreeMap<_, _> = USER_FILES
            .into_iter()
            .filter_map(|file| Some((file, existing(file)?.to_owned())))
            .collect();

        files.insert("hosts", strip_schemes(user.endpoints));
        files.insert("endpoints", user.endpoints.to_owned());
        files.insert("username", user.name.to_owned());

        let certificate = existing("tls.crt").unwrap_or_default();
        let stored_name = Certificate::read(certificate).ok().map(|certificate| certificate.common_name);
        if let Some(password) = &user.password {
            files.insert("password", password.reveal().to_owned());
        } else if stored_name.as_deref() == Some("") {
            // The user no longer has spec.password.
            files.remove("password");
        }

        let bundle = self.bundle();
        if !bundle.is_empty() {
            files.insert("ca.crt", bundle);
        }

        if let Some(issuer) = self.issuer() {
            let key = SecretKey::new(existing("tls.key").unwrap_or_default());
            let stored = stored_certificate(Some((certificate, &key)), &self.candidates());
            let common_name = if user.logs_in { "" } else { user.name };
            let request = Request { common_name: common_name.into(), names: Vec::new() };

            let is_due = issuer.renews(&stored, &request, now).is_some();
            let has_other_name = stored_name.as_deref() != Some(common_name);
            if is_due || has_other_name {
                let issued = issuer.issue(&request, now, lifetime)?;
                files.insert("tls.key", issued.key.reveal().to_owned());
                files.insert("tls.crt", issued.certificate);
            }
        } else if user.password.is_none() && !(self.is_replacing_lost_issuer() && stored_name.is_some()) {
            return Err(PkiError::Unmade("the key of the client CA is not available".into()));
        }

        let renamed_files = files.into_iter().map(|(file, text)| (user.name_of(file).to_owned(), text));
        Ok(renamed_files.collect())
    }

    /// Returns a fingerprint of the trusted CAs and the signing CA. When it changes, user files need an
    /// update.
    pub fn mark(&self) -> String {
        let trusted = self.certificates().into_iter().map(|ca| ca.id.0);
        trusted.chain(self.issuer().map(|ca| ca.id().0.clone())).collect()
    }
}

/// Removes the scheme from each URL of a comma-separated list.
fn strip_schemes(urls: &str) -> String {
    let hosts: Vec<_> = urls
        .split(',')
        .map(|url| url.split_once("://").map_or(url, |(_, host)| host))
        .collect();
    hosts.join(",")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::samples::{YEAR, now};

    #[test]
    fn renewal_keeps_the_names_and_the_certificate_follows_the_login() {
        let entries = CaSet::default().with_another("demo", now(), 10 * YEAR).unwrap();
        let ca = CaSet::from_entries(
            &entries.into_iter().filter_map(|(name, text)| Some((name, text?))).collect(),
        );
        let renamed = &BTreeMap::from([("tls.crt".into(), "client.crt".into())]);
        let endpoints = "https://a:1,https://[::1]:2";
        let password = Some(Password::new("own"));
        let user = UserCredentials { name: "app", endpoints, password, logs_in: true, renamed };
        let name =
            |files: &BTreeMap<String, String>| Certificate::read(&files["client.crt"]).unwrap().common_name;

        let first = ca.files_of(&user, &BTreeMap::new(), now(), YEAR).unwrap();
        assert_eq!((&*first["hosts"], &*first["password"], &*name(&first)), ("a:1,[::1]:2", "own", ""));
        assert_eq!(ca.files_of(&user, &first, now() + YEAR / 2, YEAR).unwrap(), first);
        let renewed = ca.files_of(&user, &first, now() + YEAR, YEAR).unwrap();
        assert!(renewed.keys().eq(first.keys()) && !renewed.contains_key("tls.crt"));
        assert!(renewed["client.crt"] != first["client.crt"] && name(&renewed).is_empty());

        let by_certificate = UserCredentials { password: None, logs_in: false, ..user };
        let switched = ca.files_of(&by_certificate, &first, now(), YEAR).unwrap();
        assert!(name(&switched) == "app" && !switched.contains_key("password"));
    }
}
