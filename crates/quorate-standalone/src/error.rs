//! Errors of the multi-host platform, and of the backups that it shares with local mode. Agents send them to their
//! callers, so each error is only a kind and a message.

use quorate_backup::{BackupError, RestoreError, SalvageError, SourceError, ToolError, store::StoreError};
use quorate_etcd::{CredentialsError, Failure, IdentityError};
use quorate_join::JoinError;
use quorate_pki::PkiError;
use quorate_plan::TrialError;
use quorate_util::files::FileError;
use serde::{Deserialize, Serialize};

use crate::supervisor::{SupervisorError, lock::LockError, tls::TlsError};

pub(crate) type Result<T> = std::result::Result<T, HostsError>;

/// An error from an operation on a multi-host cluster.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error, Serialize, Deserialize)]
pub enum HostsError {
    /// The request is invalid or not allowed.
    #[error("{0}")]
    Refused(String),
    /// The cluster, host or member does not exist.
    #[error("{0}")]
    NotFound(String),
    /// The agent that acted, or was asked to act, is not the leading agent.
    #[error("the leading agent has changed")]
    NotLeading,
    /// The operation failed and may succeed if retried.
    #[error("{0}")]
    Failed(String),
}

impl From<JoinError> for HostsError {
    fn from(JoinError(reason): JoinError) -> Self {
        Self::Refused(reason)
    }
}

impl From<TrialError> for HostsError {
    fn from(error: TrialError) -> Self {
        match error {
            TrialError::Rejected(cause) | TrialError::NoRoom(cause) => Self::Refused(cause),
            TrialError::Unknown(_) | TrialError::Skipped => Self::Failed(error.to_string()),
        }
    }
}

impl HostsError {
    /// Returns what this response to a trial proves.
    pub(crate) fn to_trial_error(&self, host: &str) -> TrialError {
        let cause = format!("{host}: {self}");
        if matches!(self, Self::Refused(_)) {
            TrialError::Rejected(cause)
        } else {
            TrialError::Unknown(cause)
        }
    }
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
failed_by!(FileError, SupervisorError, LockError, Failure, serde_json::Error);
failed_by!(PkiError, TlsError, CredentialsError, IdentityError);
failed_by!(BackupError, RestoreError, SalvageError, SourceError, StoreError, ToolError);
