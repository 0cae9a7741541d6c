//! Passwords, for clients that connect without certificates.
//!
//! A cluster stores only its admin password and derives all generated passwords from it. A user's Secret and etcd
//! therefore always agree, regardless of which is written first or lost.

use std::fmt;

use quorate_plan::auth::{ADMIN, MAX_PASSWORD_BYTES, PASSWORD_ROLE_PREFIX, Permission};
use ring::hmac;
use serde::{Deserialize, Serialize};

use super::read::hex;

/// A password. Its `Debug` output is redacted.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Password(String);

impl Password {
    /// Creates a password from the content of a file or a Secret, without trailing line breaks.
    pub fn new(text: &str) -> Self {
        Self(text.trim_end_matches(['\r', '\n']).to_owned())
    }

    /// Returns the admin password from the fields of a credentials Secret, or `None` if the user name is not
    /// the admin's or the password is empty.
    ///
    /// The Secret is identified by its user name instead of its owner reference, because users copy it along
    /// with a backup.
    pub fn from_login(username: Option<&String>, password: Option<&String>) -> Option<Self> {
        let password = Self::new(password?);
        if username? != ADMIN || password.0.is_empty() {
            return None;
        }
        Some(password)
    }

    /// Generates a password with 122 random bits.
    pub fn generate() -> Self {
        Self(uuid::Uuid::new_v4().simple().to_string())
    }

    /// Returns the password in plaintext. Write it only to storage with restricted access.
    pub fn reveal(&self) -> &str {
        &self.0
    }

    /// Returns whether etcd would refuse the password because of its length.
    pub fn is_too_long(&self) -> bool {
        self.0.len() > MAX_PASSWORD_BYTES
    }

    /// Derives the password of a [generation](quorate_plan::creations) of `user` from this admin password.
    pub fn derive_for_user(&self, user: &str, generation: u32) -> Self {
        match generation {
            _ if user == ADMIN => self.clone(),
            0 => Self(self.derive(user, 16)),
            _ => Self(self.derive(&format!(":generation:{generation}:{user}"), 16)),
        }
    }

    /// Returns a short identifier that does not reveal the password. It cannot collide with a derived
    /// password, because no user name begins with a colon.
    pub fn fingerprint(&self) -> String {
        self.derive(":fingerprint", 6)
    }

    /// Returns the empty role that marks the users whose passwords were set under this admin password.
    pub fn role(&self) -> String {
        format!("{PASSWORD_ROLE_PREFIX}{}", self.fingerprint())
    }

    /// Returns the mark for a user's `own` password, or else for a generated password of any generation. It is keyed with
    /// this admin password, so it does not help to guess a weak password. A password that etcd would refuse gets a mark
    /// that keeps the planner from setting it.
    pub fn mark(&self, user: &str, own: Option<&Self>) -> Permission {
        let password = own.cloned().unwrap_or_else(|| self.derive_for_user(user, 0));
        if password.is_too_long() {
            return Permission::overlong_password();
        }
        Permission::password_mark(&self.derive(&format!(":mark:{user}:{}", password.0), 8))
    }

    fn derive(&self, name: &str, bytes: usize) -> String {
        let key = hmac::Key::new(hmac::HMAC_SHA256, self.0.as_bytes());
        let tag = hmac::sign(&key, name.as_bytes());
        hex(tag.as_ref().get(..bytes).unwrap_or_default())
    }
}

impl fmt::Debug for Password {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Password(…)")
    }
}
