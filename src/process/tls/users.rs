//! The folder of each user.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use jiff::Timestamp;

use super::{TlsError, set};
use crate::{
    files::{self, FileError},
    pki::{Authorities, Password, USER_FILES},
    plan::auth::UserState,
    process::folder::Folder,
};

/// What the folders of users are made from, beside the authorities.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct UserFiles {
    pub users: BTreeMap<String, UserState>,
    pub endpoints: BTreeSet<String>,
    /// That of the administrator, while users have passwords.
    pub password: Option<Password>,
}

impl UserFiles {
    /// Writes what is due for the users that are ready, and deletes the folders of those that are gone.
    pub fn keep(&self, folder: &Folder, known: &Authorities, life: Duration) -> Result<(), TlsError> {
        let (all, endpoints) =
            (folder.users(), Vec::from_iter(self.endpoints.iter().map(String::as_str)).join(","));
        remove_users(folder, |name| !self.users.contains_key(name))?;
        for (user, _) in self.users.iter().filter(|(_, state)| **state == UserState::Ready) {
            let place = all.join(user);
            let read = |name: &str| Some((name.to_owned(), files::read(&place.join(name)).ok()??));
            let held = USER_FILES.into_iter().filter_map(read).collect();
            let wanted =
                known.user_files(user, &endpoints, self.password.as_ref(), &held, Timestamp::now(), life)?;
            if wanted != held {
                set::write(
                    &place,
                    &Vec::from_iter(wanted.iter().map(|(name, text)| (name.as_str(), text.as_str()))),
                )?;
            }
        }
        Ok(())
    }
}

/// Deletes the folders of users. What people keep beside them is theirs.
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
