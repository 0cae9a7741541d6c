//! What an administrator asks for.

use std::collections::BTreeMap;

/// The names that an EtcdUser may have.
pub const USERS: [&str; 2] = ["app", "web"];

pub const BILLING: &str = "/billing/";
pub const PAYROLL: &str = "/payroll/";
pub const PREFIXES: [&str; 2] = [BILLING, PAYROLL];

/// The TLS mode for clients. Peers always use TLS.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Tls {
    Mutual,
    ServerOnly,
    Off,
}

/// A user's `access`. Every user may read [`BILLING`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Access {
    BothPrefixes,
    Billing,
    ReadOnlyBilling,
}

impl Access {
    pub fn prefixes(self) -> &'static [&'static str] {
        if self == Self::BothPrefixes {
            &PREFIXES
        } else {
            &[BILLING]
        }
    }

    pub fn may_write(self) -> bool {
        self != Self::ReadOnlyBilling
    }
}

/// A user's `spec.password`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PasswordSource {
    Unset,
    Generated,
    /// The administrator supplies this text.
    Own(&'static str),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct User {
    pub access: Access,
    pub password: PasswordSource,
}

/// The parts of a cluster's manifest that affect access.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Spec {
    pub tls: Tls,
    pub auth: bool,
    pub backs_up_credentials: bool,
    pub users: BTreeMap<&'static str, User>,
}

impl Spec {
    /// Returns a spec in which `app` has one prefix, and `web` has both and a password.
    pub fn new(tls: Tls, auth: bool) -> Self {
        let app = User { access: Access::Billing, password: PasswordSource::Unset };
        let web = User { access: Access::BothPrefixes, password: PasswordSource::Generated };
        Self { tls, auth, backs_up_credentials: false, users: [("app", app), ("web", web)].into() }
    }

    pub fn edited(&self, edit: Edit) -> Self {
        let mut spec = self.clone();
        match edit {
            Edit::Tls(tls) => spec.tls = tls,
            Edit::Auth(on) => spec.auth = on,
            Edit::BackUpCredentials(on) => spec.backs_up_credentials = on,
            Edit::User(name, access, password) => _ = spec.users.insert(name, User { access, password }),
            Edit::RemoveUser(name) => _ = spec.users.remove(name),
        }
        spec
    }

    pub fn is_valid(&self) -> bool {
        self.auth || self.tls != Tls::ServerOnly
    }
}

/// A change of the manifest.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Edit {
    Tls(Tls),
    Auth(bool),
    /// Sets `spec.backup.encryption.includeCredentials`, or removes `spec.backup`.
    BackUpCredentials(bool),
    /// Adds or changes a user.
    User(&'static str, Access, PasswordSource),
    RemoveUser(&'static str),
}

/// An action on the production cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Action {
    Set(Edit),
    ChangeAdminPassword,
    RotateCas,
    BackUp,
    /// Restores the last backup in place.
    Restore,
    /// Restores the last backup into a cluster of the same name at another site, which keeps running until the next drill.
    Drill,
    /// Deletes the cluster with its data, and creates an empty one of the same name at the same site.
    RecreateEmpty,
    /// Like `RecreateEmpty`, but the new cluster is restored from the last backup.
    RecreateFromBackup,
}
