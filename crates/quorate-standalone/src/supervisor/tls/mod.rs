//! The CAs, certificates and credentials in a cluster directory.
//!
//! ```text
//! <dir>/tls/ca.crt, client.crt, client.key              the CA bundle and certificate for clients
//! <dir>/login/username, password                        the admin credentials, for clients without TLS
//! <dir>/users/<name>/                                   the credentials of one user
//! <dir>/tls/authorities/<side>/<id>.crt, <id>.key       a CA; <side> is peer or client
//! <dir>/tls/authorities/<side>/issuer, newest           which CA signs, and which was created last
//! <dir>/members/<name>/tls/<side>/tls.crt, tls.key      a member's certificate
//! <dir>/members/<name>/tls/<side>-ca.crt                the CA bundle that its process was started with
//! ```

#![deny(clippy::disallowed_methods)]

mod authorities;
mod leaves;
mod login;
mod set;
mod users;

pub use authorities::read_authorities;
pub(super) use authorities::read_authority;
pub(crate) use authorities::{change_authorities, mirror_authorities};
pub(crate) use leaves::{Names, renew_client_leaf, usages};
pub(super) use leaves::{
    certificate_files, check_writable, client_leaf, leaf, leaf_request, next_leaf, operator_identity,
    stored_leaf, trust_bundle, verify_leaf, write_leaf, write_trust,
};
pub use login::ensure_password;
pub(crate) use login::{import_password, read_password, set_password_aside, store_password};
pub(crate) use users::{UserFiles, has_user_files, read_user_files, remove_users, share_user_files};

use std::path::PathBuf;

use quorate_etcd::IdentityError;
use quorate_pki::{CaSet, PkiError};
use quorate_plan::Side;
use quorate_util::files::{self, FileError, remove_entries};

use super::cluster_dir::ClusterDir;

/// Returns the user's files in `tls/` that the clients' certificates would overwrite.
///
/// # Errors
/// Returns an error if the directory cannot be read.
pub fn foreign_client_files(dir: &ClusterDir) -> Result<Vec<PathBuf>, FileError> {
    set::foreign(&dir.tls(), ["ca.crt", "client.crt", "client.key"])
}

/// Deletes the cluster's CAs and the clients' certificates. Other files in `tls/` are kept.
pub(crate) fn remove_certificates(dir: &ClusterDir) -> Result<(), FileError> {
    let tls = dir.tls();
    // Before such a directory was refused, the bundle replaced the certificate of a user's own CA in it.
    let bundle = tls.join("ca.crt");
    if bundle.is_symlink()
        && files::exists(&tls.join("ca.key"))?
        && set::foreign(&tls, ["ca.crt"])?.is_empty()
        && let Some(text) = files::read(&bundle)?
    {
        files::write(&bundle, &text)?;
    }

    for side in Side::ALL {
        remove_entries(&dir.authorities(side), CaSet::keeps)?;
    }
    remove_entries(&tls.join("authorities"), |_| false)?;
    set::remove(&tls)
}

/// An error from managing the certificates on this machine.
#[derive(Debug, thiserror::Error)]
pub enum TlsError {
    /// A file could not be read or written.
    #[error(transparent)]
    File(#[from] FileError),
    /// A certificate could not be issued.
    #[error(transparent)]
    Pki(#[from] PkiError),
    /// A certificate could not be used as a TLS identity.
    #[error("cannot use the cluster's certificates: {0}")]
    Identity(#[from] IdentityError),
    /// A CA is missing or unusable.
    #[error("{0}")]
    Ca(String),
}
