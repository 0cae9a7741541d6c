//! Leader election errors.

use super::DEADLINE;

/// The reason that this replica is no longer the leader.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum LeadershipLost {
    /// The Lease no longer names this replica as its holder.
    #[error("Lease {lease} is no longer held by this replica (current holder: {by:?})")]
    Taken {
        /// Namespace and name of the Lease.
        lease: String,
        /// The current holder. Empty if the holder was cleared.
        by: String,
    },
    /// The Lease could not be renewed before the deadline.
    #[error(
        "failed to renew Lease {lease} within {} s: {reason}; check the API server and the network",
        DEADLINE.as_secs()
    )]
    NotRenewed {
        /// Namespace and name of the Lease.
        lease: String,
        /// The error of the last attempt.
        reason: String,
    },
    /// The Lease was never acquired.
    #[error("Lease {0} is not held by this replica")]
    NotHeld(String),
}

/// An error from reading or writing a Lease.
#[derive(Debug, thiserror::Error)]
pub(super) enum CallError {
    /// The Lease changed after it was read.
    #[error("the Lease was modified concurrently")]
    Conflict,
    /// The request timed out. A write may still be applied.
    #[error("the API server did not respond within {} s", DEADLINE.as_secs())]
    Timeout,
    /// The ServiceAccount lacks permission.
    #[error(
        "{0}; grant the operator's ServiceAccount get, create and patch on leases in coordination.k8s.io"
    )]
    Forbidden(String),
    /// The Lease or its namespace does not exist.
    #[error("{0}; create the namespace, or choose another with --lease-namespace")]
    NotFound(String),
    /// Any other error.
    #[error("{0}")]
    Other(#[source] Box<kube::Error>),
}

pub(super) fn call_error(error: kube::Error) -> CallError {
    match error {
        kube::Error::Api(status) if status.code == 409 => CallError::Conflict,
        kube::Error::Api(status) if status.code == 404 => CallError::NotFound(status.message),
        kube::Error::Api(status) if status.code == 403 => CallError::Forbidden(status.message),
        other => CallError::Other(Box::new(other)),
    }
}
