//! The credential directory of each etcd user.

use std::{
    collections::{BTreeMap, BTreeSet},
    io,
    path::Path,
    time::Duration,
};

use jiff::Timestamp;
use quorate_pki::{CaSet, Password, UserCredentials};
use quorate_plan::{
    World,
    auth::{AuthStore, Permission, UserState},
    creations,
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
    /// The generations of the passwords, except the first.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub generations: BTreeMap<String, u32>,
}

impl UserFiles {
    /// Derives the input from an observation. `has_credentials` returns whether a user has been given its files before.
    pub(crate) fn new(
        store: &AuthStore,
        world: &World,
        logins: Logins,
        has_credentials: impl Fn(&str) -> bool,
    ) -> Self {
        let Some(users) = world.desired.users.as_ref().filter(|users| !users.is_empty()) else {
            return Self::default();
        };

        let voters = world.members.iter().filter(|member| {
            member.data.started && member.report.as_ref().is_none_or(|report| !report.learner)
        });

        let may_issue = store.may_issue_credentials(world.desired.auth);
        let mut states = BTreeMap::new();
        let mut generations = BTreeMap::new();
        for (name, desired) in users {
            let state = match user_state(store, &logins, name, desired) {
                state if may_issue => state,
                UserState::Taken => UserState::Taken,
                _ if has_credentials(name) => UserState::Ready,
                _ => UserState::Pending,
            };
            states.insert(name.clone(), state);

            if let generation @ 1.. = creations::generation(store, name) {
                generations.insert(name.clone(), generation);
            }
        }

        Self {
            users: states,
            generations,
            endpoints: voters.map(|member| member.client_url.clone()).collect(),
            passwords: store.password_role.is_some(),
            logins,
        }
    }

    /// Updates the files of the users that are ready, and deletes the directories of removed users. A failure
    /// affects no other user, and the first error is returned.
    pub(crate) fn sync(
        &self,
        dir: &ClusterDir,
        authorities: &CaSet,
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
        authorities: &CaSet,
        lifetime: Duration,
    ) -> Result<(), TlsError> {
        let path = dir.users().join(user);
        #[expect(clippy::disallowed_methods, reason = "unreadable credentials are issued again")]
        let data = read_user_files(&path).unwrap_or_default();

        let logs_in = self.logins.logs_in(user);
        let password = if self.logins.has_own_password(user) {
            self.logins.own_password(user, admin)
        } else if logs_in || self.passwords {
            let generation = self.generations.get(user).copied().unwrap_or_default();
            admin.map(|admin| admin.derive_for_user(user, generation))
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

        if data.is_empty()
            && let Some(file) = set::foreign(&path, desired.keys().map(String::as_str))?.first()
        {
            let error = io::Error::new(
                io::ErrorKind::AlreadyExists,
                "Quorate did not create this file; move it away",
            );
            return Err(FileError::io("writing", file, error).into());
        }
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

/// Returns whether a user's directory is known to hold credentials.
pub(crate) fn has_user_files(dir: &ClusterDir, user: &str) -> bool {
    matches!(set::names(&dir.users().join(user)).as_deref(), Ok([_, ..]))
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
    for name in files::names(&users_dir)? {
        if filter(&name) && has_user_files(dir, &name) {
            set::remove(&users_dir.join(name))?;
        }
    }
    Ok(())
}
