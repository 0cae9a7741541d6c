//! The `spec.password` and `spec.secret.keys` of the users in local mode and on hosts.

use std::{
    collections::{BTreeMap, BTreeSet},
    path::Path,
};

use quorate_api::{EtcdUserSpec, manifest::read_users};
use quorate_pki::{Password, seal, unseal};
use quorate_plan::auth::{Permission, Users};
use quorate_util::files::{self, FileError};
use serde::{Deserialize, Serialize};

use super::cluster_dir::ClusterDir;

/// The users that have a password or renamed files, by name. Own passwords are of type `P`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Logins<P = Sealed>(BTreeMap<String, Login<P>>);

/// A password that is encrypted with the admin password, because etcd clients can read the state of a cluster on hosts.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Sealed(String);

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Login<P> {
    logs_in: bool,
    /// The user's own password. `None` stands for a generated password.
    password: Option<P>,
    renamed: BTreeMap<String, String>,
}

impl<P> Default for Logins<P> {
    fn default() -> Self {
        Self(BTreeMap::new())
    }
}

impl<P> Logins<P> {
    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns whether a user has `spec.password`.
    pub(crate) fn logs_in(&self, user: &str) -> bool {
        self.0.get(user).is_some_and(|login| login.logs_in)
    }

    /// Returns whether any user has `spec.password`.
    pub(crate) fn has_passwords(&self) -> bool {
        self.0.values().any(|login| login.logs_in)
    }

    /// Returns the `spec.secret.keys` of a user.
    pub(crate) fn renamed(&self, user: &str) -> BTreeMap<String, String> {
        self.0.get(user).map(|login| login.renamed.clone()).unwrap_or_default()
    }
}

impl Logins<Password> {
    /// Reads the logins in the manifest of `cluster`, and the password files that they name.
    ///
    /// # Errors
    /// Returns a message if the manifest is invalid, or if a password cannot be read.
    pub fn from_manifest(text: &str, cluster: &str) -> Result<Self, String> {
        let users = read_users(text, cluster).map_err(|error| error.to_string())?;
        let (logins, problems) = Self::from_users(&users);

        match problems.into_iter().next() {
            Some(problem) => Err(problem),
            None => Ok(logins),
        }
    }

    /// Returns the logins of `users`, with the current contents of their password files, and a message for each
    /// password that cannot be read. Such a password is left empty, which affects no other user.
    pub(crate) fn from_users(users: &BTreeMap<String, EtcdUserSpec>) -> (Self, Vec<String>) {
        let mut logins = BTreeMap::new();
        let mut problems = Vec::new();
        for (user, spec) in users {
            let password = match own_password(spec) {
                Ok(password) => password,
                Err(reason) => {
                    problems.push(format!("EtcdUser {user:?}: {reason}"));
                    Some(Password::new(""))
                }
            };

            let renamed = spec.secret.clone().unwrap_or_default().keys;
            let logs_in = spec.password.is_some();
            if logs_in || !renamed.is_empty() {
                logins.insert(user.clone(), Login { logs_in, password, renamed });
            }
        }

        (Self(logins), problems)
    }

    /// Like [`Self::sealed`], with the admin password in a cluster directory.
    ///
    /// # Errors
    /// Returns an error if that password is unreadable.
    pub fn sealed_for(&self, dir: &ClusterDir) -> Result<Logins, FileError> {
        let text = files::read(&dir.login().join("password"))?;
        let admin = text.as_deref().map(Password::new);
        Ok(self.sealed(admin.as_ref()))
    }

    /// Encrypts the own passwords. An empty password becomes unreadable, and so do all without the `admin` password.
    pub fn sealed(&self, admin: Option<&Password>) -> Logins {
        let logins = self.0.iter().map(|(user, login)| {
            let password = login.password.as_ref().map(|password| seal_password(user, password, admin));
            (user.clone(), Login { logs_in: login.logs_in, password, renamed: login.renamed.clone() })
        });
        Logins(logins.collect())
    }
}

fn seal_password(user: &str, password: &Password, admin: Option<&Password>) -> Sealed {
    if password.reveal().is_empty() {
        return Sealed(String::new());
    }

    let ciphertext = admin.and_then(|admin| seal(admin.reveal(), user, password.reveal()));
    Sealed(ciphertext.unwrap_or_default())
}

/// Reads the password file of a user, if the spec names one.
fn own_password(spec: &EtcdUserSpec) -> Result<Option<Password>, String> {
    let source = spec.password.clone().unwrap_or_default();
    if source.secret_name.is_some() {
        return Err("Secrets exist only on Kubernetes; use password.file".into());
    }

    source.file.map(|file| read_password(file.as_ref())).transpose()
}

fn read_password(path: &Path) -> Result<Password, String> {
    let password = files::read(path)
        .map_err(|error| error.to_string())?
        .as_deref()
        .map(Password::new);
    password
        .filter(|password| !password.reveal().is_empty())
        .ok_or_else(|| format!("the password file {} is missing or empty", path.display()))
}

impl Logins {
    /// Reads the logins that a cluster in local mode accepted last.
    ///
    /// # Errors
    /// Returns an error if the file is unreadable.
    pub fn read(dir: &ClusterDir) -> Result<Self, FileError> {
        Ok(files::read_yaml(&dir.logins())?.unwrap_or_default())
    }

    /// Returns whether a user has `spec.password.file`.
    pub(crate) fn has_own_password(&self, user: &str) -> bool {
        self.0.get(user).is_some_and(|login| login.password.is_some())
    }

    /// Returns a user's own password, unless it was sealed with another admin password.
    pub(crate) fn own_password(&self, user: &str, admin: Option<&Password>) -> Option<Password> {
        let Sealed(sealed) = self.0.get(user)?.password.as_ref()?;
        unseal(admin?.reveal(), user, sealed).as_deref().map(Password::new)
    }

    /// Returns the [own password](Self::own_password) of each user for which it is known.
    pub(crate) fn passwords(&self, admin: Option<&Password>) -> BTreeMap<String, Password> {
        self.0
            .keys()
            .filter_map(|user| Some((user.clone(), self.own_password(user, admin)?)))
            .collect()
    }

    /// Encrypts the own passwords with a `new` admin password.
    pub(crate) fn reseal(&mut self, old: &Password, new: &Password) {
        for (user, login) in &mut self.0 {
            if let Some(Sealed(sealed)) = &mut login.password {
                *sealed = unseal(old.reveal(), user, sealed)
                    .and_then(|plaintext| seal(new.reveal(), user, &plaintext))
                    .unwrap_or_default();
            }
        }
    }

    /// Adds the password marks to the desired users.
    pub(crate) fn mark(&self, users: &mut Option<Users>, admin: Option<&Password>) {
        for (user, desired) in users.iter_mut().flatten().filter(|(user, _)| self.logs_in(user)) {
            let own = self.own_password(user, admin);
            let is_readable = own.is_some() || !self.has_own_password(user);
            desired.push(match admin {
                Some(admin) if is_readable => admin.mark(user, own.as_ref()),
                _ => Permission::unknown_password(),
            });
        }
    }

    /// Returns the users whose login differs from that in `other`.
    pub(crate) fn differences<'l>(&'l self, other: &'l Self) -> BTreeSet<&'l String> {
        self.0
            .keys()
            .chain(other.0.keys())
            .filter(|user| self.0.get(*user) != other.0.get(*user))
            .collect()
    }
}
