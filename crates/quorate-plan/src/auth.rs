//! etcd users and roles: their current state, their desired state, and the changes between the two.
//!
//! Quorate manages the user `billing` if the role `quorate:billing` exists. That role is created first and
//! deleted last, so anything that a crash leaves behind is found again. Users without such a role are
//! unmanaged.
//!
//! etcd reveals nothing about passwords. The role of a user with `spec.password` therefore has one extra
//! permission, the [password mark](Permission::password_mark), which records the password that the user was given.

use std::collections::{BTreeMap, BTreeSet};

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The user that must exist before etcd enables authentication, and the role that has all permissions.
pub const ROOT: &str = "root";
/// The user of the shared client certificate, which backups also use.
pub const CLIENT: &str = "client";
/// The user with a password and the `root` role. The operator, backups and administrators log in as this user
/// when a client certificate cannot identify them.
pub const ADMIN: &str = "quorate-admin";

/// The edit that gives the operator a name of its own.
pub(crate) const OWN_CERTIFICATE: &str =
    "set spec.tls.client.clientSecretName to a client certificate with another common name";

/// The length of the longest password that etcd accepts, in bytes. The limit is that of bcrypt.
pub const MAX_PASSWORD_BYTES: usize = 72;
/// The name prefix of all roles that Quorate creates.
pub const ROLE_PREFIX: &str = "quorate:";
/// The name prefix of the roles that only record a fact in their name, and have no permissions.
pub const MARKER_PREFIX: &str = "quorate::";
/// The name prefix of the role that marks users with the current password. A fingerprint of the admin password follows.
pub const PASSWORD_ROLE_PREFIX: &str = "quorate::password:";
/// Why a user is not ready while [`AuthStore::may_issue_credentials`] is false, and how to end that.
pub const NOT_ENFORCED: &str = "authentication is off, so credentials give access to all keys and new users get none; \
                                set the cluster's spec.auth.mode to Enabled, or to Disabled to accept that";
/// The prefix of the key in a password mark.
const PASSWORD_MARK: &[u8] = PASSWORD_ROLE_PREFIX.as_bytes();

/// The operations that are permitted on keys.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
pub enum AccessLevel {
    /// Get and watch keys.
    Read,
    /// Put and delete keys.
    Write,
    /// Get, watch, put and delete keys.
    ReadWrite,
}

/// A permission of a role.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Permission {
    /// The first key of the range.
    pub from: Vec<u8>,
    /// The exclusive end of the range. A single zero byte means that the range is unbounded.
    pub to: Vec<u8>,
    /// The permitted operations.
    pub may: AccessLevel,
}

impl Permission {
    /// Returns the mark for the password with this fingerprint: read access to a key that does not exist.
    pub fn password_mark(fingerprint: &str) -> Self {
        Self {
            from: [PASSWORD_MARK, fingerprint.as_bytes()].concat(),
            to: Vec::new(),
            may: AccessLevel::Read,
        }
    }

    /// Returns the mark of a user whose password cannot be read. Such a user keeps its current password, and is
    /// not created if it does not exist.
    pub fn unknown_password() -> Self {
        Self::password_mark("")
    }

    /// Like [`Self::unknown_password`], for a password that is longer than [`MAX_PASSWORD_BYTES`].
    pub fn overlong_password() -> Self {
        Self::password_mark("overlong")
    }

    /// Returns whether this is a password mark. A permission from an EtcdUser always has the end of a range.
    pub fn is_password_mark(&self) -> bool {
        self.to.is_empty() && self.from.starts_with(PASSWORD_MARK)
    }

    /// Returns whether both permissions cover the same key range.
    pub fn has_range_of(&self, other: &Self) -> bool {
        self.from == other.from && self.to == other.to
    }

    /// Returns whether this permission grants read access to every key in the range of `other`.
    pub(super) fn reads(&self, other: &Self) -> bool {
        let is_unbounded = self.to == [0];
        let other_has_end = other.to != [0] && !other.to.is_empty();
        let covers_end = is_unbounded || (other_has_end && self.to >= other.to);

        self.may != AccessLevel::Write && self.from <= other.from && covers_end
    }
}

/// The desired users and their permissions, by etcd user name.
pub type Users = BTreeMap<String, Vec<Permission>>;

/// etcd's auth store.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct AuthStore {
    /// The etcd user that the operator connects as.
    pub operator: String,
    /// The empty role that marks users who have the current password, because etcd reveals nothing about
    /// passwords. `None` if users do not need passwords.
    pub password_role: Option<String>,
    /// Whether authentication is enabled.
    pub enabled: bool,
    /// The auth revision, which counts changes to the store.
    pub revision: u64,
    /// All users, with their roles.
    pub users: BTreeMap<String, Vec<String>>,
    /// The roles that Quorate created, with their permissions.
    pub roles: BTreeMap<String, Vec<Permission>>,
}

/// An etcd call that changes the auth store. Every change fails the requests in flight, so only differences
/// are written.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum AuthChange {
    /// Create a role.
    RoleAdd(String),
    /// Grant a permission to a role, replacing any permission for the same range.
    RoleGrant(String, Permission),
    /// Revoke a role's permission for a range.
    RoleRevoke(String, Permission),
    /// Delete a role.
    RoleDelete(String),
    /// Create a user without a password.
    UserAdd(String),
    /// Create a user with a password. A user that was created without a password can never be given one.
    UserAddWithPassword(String),
    /// Grant a role to a user.
    UserGrant(String, String),
    /// Delete a user.
    UserDelete(String),
    /// Enable or disable authentication.
    Switch(bool),
}

impl AuthChange {
    /// Returns the name of the etcd RPC.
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

/// The state of a desired user in etcd.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum UserState {
    /// The user exists with the desired permissions. A certificate is issued only in this state.
    Ready,
    /// The user has not been created or updated yet.
    Pending,
    /// An unmanaged user has this name. A certificate would grant all of that user's permissions.
    Taken,
}

/// Returns the name of the role that Quorate creates for a user.
pub fn role_of(user: &str) -> String {
    format!("{ROLE_PREFIX}{user}")
}

/// Returns the password marks among a user's permissions.
pub(super) fn password_marks(permissions: &[Permission]) -> Vec<&Permission> {
    permissions.iter().filter(|permission| permission.is_password_mark()).collect()
}

impl AuthStore {
    /// Returns the state of a user that should have the permissions `desired`.
    pub fn state(&self, user: &str, desired: &[Permission]) -> UserState {
        if user == self.operator {
            return UserState::Taken;
        }

        let role = role_of(user);
        let Some(roles) = self.users.get(user) else {
            return UserState::Pending;
        };
        let Some(granted) = self.roles.get(&role) else {
            return UserState::Taken;
        };

        let has_permissions =
            roles.contains(&role) && BTreeSet::from_iter(granted) == BTreeSet::from_iter(desired);
        if has_permissions && !self.lacks_password(user) {
            UserState::Ready
        } else {
            UserState::Pending
        }
    }

    /// Returns whether a user may get its first credentials. Without authentication, they would grant access to all
    /// keys, which only an explicit `spec.auth.mode` accepts.
    pub fn may_issue_credentials(&self, mode: Option<bool>) -> bool {
        self.enabled || mode == Some(false)
    }

    /// Returns the managed users whose passwords were set under another admin password than that of the role `current`.
    pub fn users_with_former_passwords<'s>(
        &'s self,
        current: Option<&'s str>,
    ) -> impl Iterator<Item = &'s String> {
        let is_former =
            move |role: &String| role.starts_with(PASSWORD_ROLE_PREFIX) && Some(role.as_str()) != current;
        self.users
            .iter()
            .filter(move |(user, roles)| roles.contains(&role_of(user)) && roles.iter().any(is_former))
            .map(|(user, _)| user)
    }

    /// Returns whether the operator depends on the admin password, now or under the spec.
    pub fn needs_admin_password(&self) -> bool {
        self.password_role.is_some() || self.operator == ADMIN
    }

    /// Returns whether a user has a role.
    pub(super) fn has_role(&self, user: &str, role: &str) -> bool {
        self.users.get(user).is_some_and(|roles| roles.iter().any(|name| name == role))
    }

    /// Returns whether a user has all permissions.
    pub(super) fn is_root(&self, user: &str) -> bool {
        self.has_role(user, ROOT)
    }

    /// Returns the permissions of a role that Quorate created.
    pub(super) fn granted(&self, role: &str) -> &[Permission] {
        self.roles.get(role).map(Vec::as_slice).unwrap_or_default()
    }

    /// Returns whether a user needs a password and is not known to have the current one.
    pub(super) fn lacks_password(&self, user: &str) -> bool {
        self.password_role.as_ref().is_some_and(|role| !self.has_role(user, role))
    }

    /// Applies a change that etcd has accepted, which avoids reading all users again.
    pub fn apply(&mut self, change: &AuthChange) {
        if *change != AuthChange::Switch(true) {
            self.revision += 1;
        }

        match change.clone() {
            AuthChange::RoleAdd(role) => {
                self.roles.entry(role).or_default();
            }
            AuthChange::RoleGrant(role, permission) => {
                let granted = self.roles.entry(role).or_default();
                granted.retain(|existing| !existing.has_range_of(&permission));
                granted.push(permission);
            }
            AuthChange::RoleRevoke(role, permission) => {
                self.roles
                    .entry(role)
                    .or_default()
                    .retain(|existing| !existing.has_range_of(&permission));
            }
            AuthChange::RoleDelete(role) => {
                self.roles.remove(&role);
                for roles in self.users.values_mut() {
                    roles.retain(|name| *name != role);
                }
            }
            AuthChange::UserAdd(user) | AuthChange::UserAddWithPassword(user) => {
                self.users.entry(user).or_default();
            }
            AuthChange::UserGrant(user, role) => self.users.entry(user).or_default().push(role),
            AuthChange::UserDelete(user) => {
                self.users.remove(&user);
            }
            AuthChange::Switch(enabled) => self.enabled = enabled,
        }
    }
}
