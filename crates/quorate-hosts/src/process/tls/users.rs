//! The credential directory of each etcd user.

use std::{
    collections::{BTreeMap, BTreeSet},
    path::Path,
    time::Duration,
};

use jiff::Timestamp;
use quorate_pki::{Authorities, USER_FILES};
use quorate_plan::{
    World,
    auth::{AuthStore, UserState},
};
use quorate_util::files::{self, FileError};
use serde::{Deserialize, Serialize};

use super::{TlsError, read_password, set};
use crate::process::folder::Folder;

/// The input for the users' directories, apart from the CAs and the admin password.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct UserFiles {
    pub users: BTreeMap<String, UserState>,
    pub endpoints: BTreeSet<String>,
    /// Whether users have passwords.
    pub passwords: bool,
}

impl UserFiles {
    /// Derives the input from an observation.
    pub fn of(store: &AuthStore, world: &World) -> Self {
        let Some(users) = world.desired.users.as_ref().filter(|users| !users.is_empty()) else {
            return Self::default();
        };
        let voters = world.incarnations.iter().filter(|member| {
            member.data.started && member.report.as_ref().is_none_or(|report| !report.learner)
        });
        Self {
            users: users.iter().map(|(name, wanted)| (name.clone(), store.state(name, wanted))).collect(),
            endpoints: voters.map(|member| member.client_url.clone()).collect(),
            passwords: store.password_role.is_some(),
        }
    }

    /// Updates the files of the users that are ready, and deletes the directories of removed users.
    pub fn keep(&self, folder: &Folder, known: &Authorities, life: Duration) -> Result<(), TlsError> {
        let (all, endpoints) =
            (folder.users(), Vec::from_iter(self.endpoints.iter().map(String::as_str)).join(","));
        let password = read_password(folder)?.filter(|_| self.passwords);
        remove_users(folder, |name| !self.users.contains_key(name))?;
        for (user, _) in self.users.iter().filter(|(_, state)| **state == UserState::Ready) {
            let place = all.join(user);
            let held = read_user_files(&place);
            let wanted =
                known.user_files(user, &endpoints, password.as_ref(), &held, Timestamp::now(), life)?;
            if wanted != held {
                set::write(&place, &pairs(&wanted))?;
            }
        }
        Ok(())
    }
}

/// Returns the readable files in a user's directory, by name.
pub(crate) fn read_user_files(dir: &Path) -> BTreeMap<String, String> {
    let read = |name: &str| Some((name.to_owned(), files::read(&dir.join(name)).ok()??));
    USER_FILES.into_iter().filter_map(read).collect()
}

/// Makes the directory `shared`, which a group can read, match a user's own directory.
pub(crate) fn share_user_files(own: &Path, shared: &Path) -> Result<(), FileError> {
    let wanted = read_user_files(own);
    if wanted == read_user_files(shared) {
        return Ok(());
    }
    // For a deleted user, this leaves only dangling links.
    set::write_for_group(shared, &pairs(&wanted))
}

fn pairs(files: &BTreeMap<String, String>) -> Vec<(&str, &str)> {
    files.iter().map(|(name, text)| (name.as_str(), text.as_str())).collect()
}

/// Deletes the directories of the users that `which` selects. Entries that Quorate did not create are kept.
pub(in crate::process) fn remove_users(
    folder: &Folder,
    which: impl Fn(&str) -> bool,
) -> Result<(), FileError> {
    let all = folder.users();
    let places = files::names(&all)?.into_iter().filter(|name| which(name)).map(|name| all.join(name));
    places
        .filter(|place| place.join("username").is_symlink())
        .try_for_each(|place| files::remove_folder(&place))
}
