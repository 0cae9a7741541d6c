//! Passwords, for where there are no certificates.
//!
//! A cluster keeps one: that of its administrator. Those of all users follow from it, so a user's Secret and etcd can't come to
//! differ, whichever is written first or lost.

use std::fmt;

use quorate_plan::auth::ADMIN;
use ring::hmac;
use serde::{Deserialize, Serialize};

use super::read::hex;

/// A password. It prints as what it is, never as what it holds.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Password(String);

impl Password {
    /// Takes one from a file or a Secret, without the end of its line.
    pub fn new(text: &str) -> Self {
        Self(text.trim_end_matches(['\r', '\n']).to_owned())
    }

    /// That of the administrator, from its Secret. The user tells that Secret from others, and not its owner: people bring it along with a backup.
    pub fn of_login(username: Option<&String>, password: Option<&String>) -> Option<Self> {
        let password = Self::new(password?);
        (username? == ADMIN && !password.0.is_empty()).then_some(password)
    }

    /// A new one, of 122 random bits.
    pub fn generate() -> Self {
        Self(uuid::Uuid::new_v4().simple().to_string())
    }

    /// The text, to be written where only its owner reads it.
    pub fn reveal(&self) -> &str {
        &self.0
    }

    /// That of a user of the cluster whose administrator has this one.
    pub fn of_user(&self, user: &str) -> Self {
        if user == ADMIN { self.clone() } else { Self(self.derived(user, 16)) }
    }

    /// What tells it from others and gives nothing away. No user's name begins with a colon.
    pub fn fingerprint(&self) -> String {
        self.derived(":fingerprint", 6)
    }

    fn derived(&self, name: &str, bytes: usize) -> String {
        let tag = hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, self.0.as_bytes()), name.as_bytes());
        hex(tag.as_ref().get(..bytes).unwrap_or_default())
    }
}

impl fmt::Debug for Password {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Password(…)")
    }
}
