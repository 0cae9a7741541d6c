//! What can go wrong among hosts. An agent sends it to whoever asked, so it is a kind and words.

use quorate_backup::{RestoreError, SalvageError, SourceError, ToolError};
use quorate_etcd::{CredentialsError, Failure, IdentityError};
use quorate_pki::PkiError;
use quorate_util::files::FileError;
use serde::{Deserialize, Serialize};

use crate::process::{ProcessError, lock::LockError, tls::TlsError};

pub(super) type Result<T> = std::result::Result<T, HostsError>;

/// Why something was not done.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error, Serialize, Deserialize)]
pub enum HostsError {
    /// What a person asked for can't be.
    #[error("{0}")]
    Refused(String),
    /// There is no such cluster, host or member.
    #[error("{0}")]
    NotFound(String),
    /// The agent that acted, or was asked to, does not run the engine (any more).
    #[error("another agent runs the engine now")]
    NotLeading,
    /// It failed, and may work later.
    #[error("{0}")]
    Failed(String),
}

macro_rules! failed_by {
    ($($cause:ty),+) => {
        $(impl From<$cause> for HostsError {
            fn from(cause: $cause) -> Self {
                Self::Failed(cause.to_string())
            }
        })+
    };
}
failed_by!(FileError, ProcessError, LockError, Failure, serde_json::Error);
failed_by!(PkiError, TlsError, CredentialsError, IdentityError);
failed_by!(RestoreError, SalvageError, SourceError, ToolError);
