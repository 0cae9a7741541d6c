//! Certificates of a cluster on one machine: its authorities, what they signed, and how `up` itself talks to members.
//!
//! ```text
//! <dir>/tls/ca.crt, client.crt, client.key              for people and their programs
//! <dir>/login/username, password                        the same in plain text
//! <dir>/users/<name>/                                   for the clients of one user
//! <dir>/tls/authorities/<side>/<id>.crt, <id>.key       an authority
//! <dir>/tls/authorities/<side>/issuer, newest           which of them signs, and which was made last
//! <dir>/members/<name>/tls/<side>/tls.crt, tls.key      a member's certificate
//! <dir>/members/<name>/tls/<side>-ca.crt                whom its process was started to trust
//! ```

mod authorities;
mod leaves;
mod login;
mod set;
mod users;

pub(super) use authorities::change_authorities;
pub(crate) use authorities::mirror_authorities;
pub use authorities::read_authorities;
pub(crate) use leaves::keep_client_leaf;
pub(super) use leaves::{certificate_files, client_leaf, identities, keep_leaf, leaf, write_trust};
pub use login::ensure_password;
pub(crate) use login::{keep_password, read_password};
pub(crate) use users::UserFiles;
pub(super) use users::remove_users;

use quorate_etcd::IdentityError;
use quorate_pki::PkiError;
use quorate_util::files::FileError;

/// Why certificates on this machine can't be kept.
#[derive(Debug, thiserror::Error)]
pub enum TlsError {
    /// A file could not be read or written.
    #[error(transparent)]
    File(#[from] FileError),
    /// One could not be made.
    #[error(transparent)]
    Pki(#[from] PkiError),
    /// What was made can't be used.
    #[error("the certificates of this cluster can't be used: {0}")]
    Identity(#[from] IdentityError),
    /// An authority is not (or not as it should be) where it is kept.
    #[error("{0}")]
    Authority(String),
}
