//! etcd's users and roles: as they are, as they are wanted, and what changes them.
//!
//! The user `billing` is Quorate's if there is a role `quorate:billing`. That role is made first and deleted last, so whatever a
//! crash leaves is found again, and everything without such a role is people's.

use std::collections::{BTreeMap, BTreeSet};

use jiff::Timestamp;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The user without whom etcd does not turn authentication on, and the role that may do everything.
pub const ROOT: &str = "root";
/// The user of the certificate that all clients share, and with which backups are taken.
pub const CLIENT: &str = "client";
/// The user with a password and the role root: the operator, backups and people, wherever a certificate makes no user.
pub const ADMIN: &str = "quorate-admin";
/// How the names of all roles begin that Quorate makes.
pub const OWN: &str = "quorate:";
/// How the name of the empty role begins that says when access was taken away.
pub(super) const REVOKED: &str = "quorate::revoked:";

/// What may be done with keys.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
pub enum May {
    /// Get and watch.
    Read,
    /// Put and delete.
    Write,
    /// Both.
    ReadWrite,
}

/// A permission of a role.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Permission {
    /// The first key.
    pub from: Vec<u8>,
    /// The first key after the range; a single zero for a range without an end.
    pub to: Vec<u8>,
    /// What may be done.
    pub may: May,
}

impl Permission {
    /// Whether both are about the same keys.
    pub fn has_range_of(&self, other: &Self) -> bool {
        (&self.from, &self.to) == (&other.from, &other.to)
    }

    /// Whether it lets all keys of another one be read.
    pub(super) fn reads(&self, other: &Self) -> bool {
        let as_far = self.to == [0] || (other.to != [0] && !other.to.is_empty() && self.to >= other.to);
        self.may != May::Write && self.from <= other.from && as_far
    }
}

/// The users that are wanted, by their names in etcd.
pub type Users = BTreeMap<String, Vec<Permission>>;

/// etcd's auth store.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct AuthStore {
    /// The user that etcd takes the operator for.
    pub operator: String,
    /// While users are to have passwords: the empty role of those who have the one of today. etcd tells nothing of passwords.
    pub password_role: Option<String>,
    /// Whether authentication is on.
    pub enabled: bool,
    /// Counts the changes.
    pub revision: u64,
    /// All users, with their roles.
    pub users: BTreeMap<String, Vec<String>>,
    /// The roles that Quorate made.
    pub roles: BTreeMap<String, Vec<Permission>>,
}

/// One call that changes it. Each fails the requests that are under way, so only differences are written.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum AuthChange {
    /// Make a role.
    RoleAdd(String),
    /// Give a role a permission, in place of one for the same range.
    RoleGrant(String, Permission),
    /// Take a range from a role.
    RoleRevoke(String, Permission),
    /// Delete a role.
    RoleDelete(String),
    /// Make a user without a password.
    UserAdd(String),
    /// Make a user with its password. One that was made without can never get any.
    UserAddWithPassword(String),
    /// Give a user a role.
    UserGrant(String, String),
    /// Delete a user.
    UserDelete(String),
    /// Turn authentication on or off.
    Switch(bool),
}

impl AuthChange {
    /// etcd's name of the call.
    pub fn name(&self) -> &'static str {
        match self {
            Self::RoleAdd(_) => "RoleAdd",
            Self::RoleGrant(..) => "RoleGrantPermission",
            Self::RoleRevoke(..) => "RoleRevokePermission",
            Self::RoleDelete(_) => "RoleDelete",
            Self::UserAdd(_) | Self::UserAddWithPassword(_) => "UserAdd",
            Self::UserGrant(..) => "UserGrantRole",
            Self::UserDelete(_) => "UserDelete",
            Self::Switch(true) => "AuthEnable",
            Self::Switch(false) => "AuthDisable",
        }
    }
}

/// How far a wanted user is.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum UserState {
    /// etcd has it as it is wanted. Only then does it get a certificate.
    Ready,
    /// Not yet.
    Pending,
    /// People made a user of that name, and a certificate would be a key to all that they gave it.
    Taken,
}

/// The role of a user.
pub(super) fn role_of(user: &str) -> String {
    format!("{OWN}{user}")
}

impl AuthStore {
    /// How far a user is that is wanted with these permissions.
    pub fn state(&self, user: &str, wanted: &[Permission]) -> UserState {
        let role = role_of(user);
        let same = |held| BTreeSet::from_iter(held) == BTreeSet::from_iter(wanted);
        match (self.users.get(user), self.roles.get(&role)) {
            _ if user == self.operator => UserState::Taken,
            (Some(_), None) => UserState::Taken,
            (Some(roles), Some(held))
                if roles.contains(&role) && same(held) && !self.lacks_password(user) =>
            {
                UserState::Ready
            }
            _ => UserState::Pending,
        }
    }

    /// When access was taken away, as long as members may be older, with the roles that say so.
    pub(super) fn revocations(&self) -> impl Iterator<Item = (Timestamp, &String)> {
        self.roles.keys().filter_map(|role| Some((role.strip_prefix(REVOKED)?.parse().ok()?, role)))
    }

    /// Whether a user is to have a password, and is not known to have that of today.
    pub(super) fn lacks_password(&self, user: &str) -> bool {
        self.password_role
            .as_ref()
            .is_some_and(|role| self.users.get(user).is_none_or(|roles| !roles.contains(role)))
    }

    /// Does what etcd did, so that a thousand users need not be read again.
    pub fn apply(&mut self, change: &AuthChange) {
        self.revision += u64::from(*change != AuthChange::Switch(true));
        match change.clone() {
            AuthChange::RoleAdd(role) => _ = self.roles.entry(role).or_default(),
            AuthChange::RoleGrant(role, permission) => {
                let held = self.roles.entry(role).or_default();
                held.retain(|one| !one.has_range_of(&permission));
                held.push(permission);
            }
            AuthChange::RoleRevoke(role, permission) => {
                self.roles.entry(role).or_default().retain(|one| !one.has_range_of(&permission));
            }
            AuthChange::RoleDelete(role) => {
                self.roles.remove(&role);
                self.users.values_mut().for_each(|roles| roles.retain(|one| *one != role));
            }
            AuthChange::UserAdd(user) | AuthChange::UserAddWithPassword(user) => {
                _ = self.users.entry(user).or_default()
            }
            AuthChange::UserGrant(user, role) => self.users.entry(user).or_default().push(role),
            AuthChange::UserDelete(user) => _ = self.users.remove(&user),
            AuthChange::Switch(on) => self.enabled = on,
        }
    }
}
