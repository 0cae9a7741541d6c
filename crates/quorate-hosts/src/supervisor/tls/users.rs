//! The credential directory of each etcd user.

use std::{
    collections::{BTreeMap, BTreeSet},
    path::Path,
    time::Duration,
};

use jiff::Timestamp;
use quorate_pki::{Authorities, Password, UserCredentials};
use quorate_plan::{
    World,
    auth::{AuthStore, Permission, UserState},
};
use quorate_util::files::{self, FileError};
use serde::{Deserialize, Serialize};

use super::{TlsError, read_password, set};
use crate::supervisor::{cluster_dir::ClusterDir, logins::Logins};

/// The input for the users' directories, apart from the CAs and the admin password.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct UserFiles {
    pub users: BTreeMap<String, UserState>,
    pub endpoints: BTreeSet<String>,
    /// Whether all users have passwords.
    pub passwords: bool,
    #[serde(default, skip_serializing_if = "Logins::is_empty")]
    pub logins: Logins,
}

impl UserFiles {
    /// Derives the input from an observation.
    pub fn new(store: &AuthStore, world: &World, logins: Logins) -> Self {
        let Some(users) = world.desired.users.as_ref().filter(|users| !users.is_empty()) else {
            return Self::default();
        };

        let voters = world.members.iter().filter(|member| {
            member.data.started && member.report.as_ref().is_none_or(|report| !report.learner)
        });

        Self {
            users: users
                .iter()
                .map(|(name, desired)| (name.clone(), user_state(store, &logins, name, desired)))
                .collect(),
            endpoints: voters.map(|member| member.client_url.clone()).collect(),
            passwords: store.password_role.is_some(),
            logins,
        }
    }

    /// Updates the files of the users that are ready, and deletes the directories of removed users. A failure
    /// affects no other user, and the first error is returned.
    pub fn sync(
        &self,
        dir: &ClusterDir,
        authorities: &Authorities,
        lifetime: Duration,
    ) -> Result<(), TlsError> {
        let admin = read_password(dir)?;

        let mut result = remove_users(dir, |name| !self.users.contains_key(name)).map_err(TlsError::from);
        for (user, state) in &self.users {
            if *state == UserState::Ready {
                let updated = self.update_user(dir, user, admin.as_ref(), authorities, lifetime);
                result = result.and(updated);
            }
        }
        result
    }

    fn update_user(
        &self,
        dir: &ClusterDir,
        user: &str,
        admin: Option<&Password>,
        authorities: &Authorities,
        lifetime: Duration,
    ) -> Result<(), TlsError> {
        let path = dir.users().join(user);
        #[expect(clippy::disallowed_methods, reason = "unreadable credentials are issued again")]
        let data = read_user_files(&path).unwrap_or_default();

        let logs_in = self.logins.logs_in(user);
        let password = if logs_in {
            self.logins.password(user, admin)
        } else if self.passwords {
            admin.map(|admin| admin.of_user(user))
        } else {
            None
        };
        if logs_in && password.as_ref().is_none_or(Password::is_too_long) {
            // The user keeps its previous password.
            return Ok(());
        }

        let endpoints = Vec::from_iter(self.endpoints.iter().map(String::as_str)).join(",");
        let renamed = &self.logins.renamed(user);
        let credentials = UserCredentials { name: user, endpoints: &endpoints, password, logs_in, renamed };
        let desired = authorities.files_of(&credentials, &data, Timestamp::now(), lifetime)?;

        if desired != data {
            set::write(&path, &pairs(&desired))?;
        }
        Ok(())
    }
}

fn user_state(store: &AuthStore, logins: &Logins, name: &str, desired: &[Permission]) -> UserState {
    // The logins may have changed since the observation.
    let was_observed_with_login = desired.iter().any(Permission::is_password_mark);
    if was_observed_with_login != logins.logs_in(name) {
        return UserState::Pending;
    }

    store.state(name, desired)
}

/// Returns the files in a user's directory, by name.
pub(crate) fn read_user_files(dir: &Path) -> Result<BTreeMap<String, String>, FileError> {
    let mut contents = BTreeMap::new();
    for name in set::names(dir)? {
        if let Some(text) = files::read(&dir.join(&name))? {
            contents.insert(name, text);
        }
    }
    Ok(contents)
}

/// Makes the directory `shared`, which a group can read, match a user's own directory.
pub(crate) fn share_user_files(own_dir: &Path, shared: &Path) -> Result<(), FileError> {
    let desired = read_user_files(own_dir)?;
    if matches!(read_user_files(shared), Ok(current) if current == desired) {
        return Ok(());
    }
    set::write_for_group(shared, &pairs(&desired))
}

fn pairs(files: &BTreeMap<String, String>) -> Vec<(&str, &str)> {
    files.iter().map(|(name, text)| (name.as_str(), text.as_str())).collect()
}

/// Deletes the directories of the users that `filter` selects. Entries that Quorate did not create are kept.
pub(crate) fn remove_users(dir: &ClusterDir, filter: impl Fn(&str) -> bool) -> Result<(), FileError> {
    let users_dir = dir.users();
    for name in files::names(&users_dir)?.into_iter().filter(|name| filter(name)) {
        let path = users_dir.join(name);
        let is_managed = matches!(set::names(&path).as_deref(), Ok([_, ..]));
        if is_managed {
            files::remove_dir(&path)?;
        }
    }
    Ok(())
}
