//! Classifies failed etcd calls and adds advice to their messages.
//!
//! etcd's errors are matched by text, because the gRPC code of an error differs between versions.

use std::time::Duration;

/// etcd's response to a login while authentication is disabled.
pub(super) const AUTHENTICATION_OFF: &str = "authentication is not enabled";

/// A failed etcd call.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("cannot {what} at {endpoint}: {message}{}", self.kind.advice())]
pub struct CallError {
    /// The failed action, worded to follow "cannot".
    pub what: &'static str,
    /// The endpoint that was called.
    pub endpoint: String,
    /// The error message from etcd or the transport.
    pub message: String,
    /// The class of the failure.
    pub kind: Kind,
}

/// The class of a failed etcd call.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Kind {
    /// The endpoint is unreachable or has no leader. Another endpoint may work.
    Away,
    /// The auth token has expired or the password is wrong. Authenticating again shows which.
    Login,
    /// The lease no longer exists, and neither do its keys.
    LeaseGone,
    /// The lease already exists.
    LeaseExists,
    /// The database is full.
    NoSpace,
    /// The etcd user lacks the permission.
    Denied,
    /// etcd rejected the request for another reason.
    Refused,
}

impl Kind {
    /// Returns the value of the `kind` metric label.
    pub fn name(self) -> &'static str {
        match self {
            Kind::Away => "away",
            Kind::Login => "login",
            Kind::LeaseGone => "lease_gone",
            Kind::LeaseExists => "lease_exists",
            Kind::NoSpace => "no_space",
            Kind::Denied => "denied",
            Kind::Refused => "refused",
        }
    }

    /// Returns whether reconnecting may help.
    pub(super) fn needs_connection(self) -> bool {
        matches!(self, Kind::Away | Kind::Login)
    }

    /// Returns whether the cause may be the size of the request, or one of its keys.
    pub(super) fn is_rejection(self) -> bool {
        matches!(self, Kind::Denied | Kind::Refused)
    }

    fn advice(self) -> &'static str {
        match self {
            Kind::NoSpace => {
                "; keys can be removed but not written until you compact and defragment etcd and disarm the \
                 NOSPACE alarm"
            }
            Kind::Denied => {
                "; if this persists, grant the etcd user readwrite permission on every output prefix"
            }
            Kind::Login => {
                "; if this persists, check the user name and password in the URI, or ETCD_USERNAME and ETCD_PASSWORD"
            }
            _ => "",
        }
    }

    /// Classifies an etcd error by its message, and then by its gRPC code.
    fn classify(code: tonic::Code, message: &str) -> Self {
        let contains = |text: &str| message.contains(text);
        if contains("requested lease not found") {
            Kind::LeaseGone
        } else if contains("lease already exists") {
            Kind::LeaseExists
        } else if contains("database space exceeded") {
            Kind::NoSpace
        } else if is_login_failure(code, message) {
            Kind::Login
        } else if contains("permission denied") || code == tonic::Code::PermissionDenied {
            Kind::Denied
        } else if contains("rpc not supported for learner") || contains("too many requests") {
            Kind::Away
        } else {
            match code {
                tonic::Code::Unavailable
                | tonic::Code::Unknown
                | tonic::Code::DeadlineExceeded
                | tonic::Code::Cancelled
                | tonic::Code::Internal
                | tonic::Code::Aborted => Kind::Away,
                _ => Kind::Refused,
            }
        }
    }
}

fn is_login_failure(code: tonic::Code, message: &str) -> bool {
    let known_messages = [
        "invalid auth token",
        "revision of auth store is old",
        "user name is empty",
        "invalid user ID or password",
        AUTHENTICATION_OFF,
    ];
    known_messages.iter().any(|text| message.contains(text)) || code == tonic::Code::Unauthenticated
}

impl CallError {
    pub(super) fn from_client_error(
        description: &'static str,
        endpoint: &str,
        error: &etcd_client::Error,
    ) -> Self {
        let etcd_client::Error::GRpcStatus(status) = error else {
            return Self::unavailable(description, endpoint, error.to_string());
        };

        let message = status.message();
        let message = message.strip_prefix("etcdserver: ").unwrap_or(message);
        let kind = Kind::classify(status.code(), message);

        let message = match std::error::Error::source(status) {
            Some(source) if kind == Kind::Away => root_cause(source),
            _ => message.to_owned(),
        };
        Self { what: description, endpoint: endpoint.to_owned(), message, kind }
    }

    /// Returns whether etcd itself gave up waiting, which shows that it is reachable but slow.
    pub(super) fn is_server_timeout(&self) -> bool {
        ["request timed out", "context deadline exceeded"]
            .iter()
            .any(|text| self.message.starts_with(text))
    }

    pub(super) fn timed_out(description: &'static str, endpoint: &str, deadline: Duration) -> Self {
        Self::unavailable(description, endpoint, format!("no response within {} s", deadline.as_secs_f64()))
    }

    pub(super) fn unavailable(description: &'static str, endpoint: &str, message: String) -> Self {
        Self { what: description, endpoint: endpoint.to_owned(), message, kind: Kind::Away }
    }

    pub(super) fn other(description: &'static str, endpoint: &str, message: impl Into<String>) -> Self {
        Self {
            what: description,
            endpoint: endpoint.to_owned(),
            message: message.into(),
            kind: Kind::Refused,
        }
    }
}

/// Returns the root cause of an error, such as `Connection refused` instead of `transport error`.
fn root_cause(error: &(dyn std::error::Error + 'static)) -> String {
    let mut last = error;
    while let Some(next) = last.source() {
        last = next;
    }
    last.to_string()
}
