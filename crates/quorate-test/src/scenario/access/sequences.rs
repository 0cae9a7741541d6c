//! The fixed sequences. A test plays several in a row, so that they share a cluster.

use super::actions::{Access, Action, Edit, PasswordSource, Tls};

/// The watches from before authentication must end.
pub const ENABLE_AUTHENTICATION: &[Action] = &[Action::Set(Edit::Auth(true))];

/// The backup has no credentials, so the successor must keep those that the deleted cluster has left.
pub const RESTORE_BESIDE_LEFTOVERS: &[Action] = &[Action::BackUp, Action::RecreateFromBackup];

/// No credential of the deleted cluster may work in an empty one.
pub const START_EMPTY: &[Action] = &[Action::RecreateEmpty];

/// Although the backup has production's credentials, neither cluster may accept those of the other.
pub const DRILL: &[Action] = &[Action::Set(Edit::BackUpCredentials(true)), Action::BackUp, Action::Drill];

/// Replaces a user's password by recreating the user, and then all generated passwords. The administrator must log in with
/// a password.
pub const REPLACE_PASSWORDS: &[Action] = &[
    Action::Set(Edit::RemoveUser("app")),
    Action::Set(Edit::User("app", Access::Billing, PasswordSource::Unset)),
    Action::ChangeAdminPassword,
];

/// Takes access away in every way, and then restores the backup from before. Needs mutual TLS and authentication.
pub const REVOKE_AND_RESTORE: &[Action] = &[
    Action::BackUp,
    Action::Set(Edit::User("web", Access::Billing, PasswordSource::Generated)),
    Action::Set(Edit::User("web", Access::ReadOnlyBilling, PasswordSource::Own("first-password"))),
    Action::RotateCas,
    Action::Set(Edit::Tls(Tls::ServerOnly)),
    Action::ChangeAdminPassword,
    Action::Set(Edit::RemoveUser("app")),
    Action::Restore,
];
