//! Why a member did not report its status, and which permission the operator lacks in etcd.

use std::fmt;

use super::auth::{ADMIN, OWN_CERTIFICATE};

/// The reason why a running member did not report its status.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ProbeError {
    /// etcd is running and responded that it has no leader.
    NoLeader,
    /// The member did not respond. Holds the error message.
    Unresponsive(String),
}

/// What is known about the operator's credentials for etcd.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Login {
    /// The operator has no password, and presents no certificate to some member.
    Anonymous,
    /// The operator has a certificate or a password.
    #[default]
    Unconfirmed,
    /// etcd has accepted the admin password since its auth store last changed.
    Confirmed,
}

impl Login {
    pub(crate) fn is_confirmed(self) -> bool {
        self == Self::Confirmed
    }
}

/// etcd authentication is enabled, and the operator does not have the `root` role.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum MissingRole {
    /// The operator has neither a certificate nor a password.
    NoUser,
    /// The operator cannot log in as the admin user.
    Password,
    /// etcd has neither accepted nor rejected the admin password, so the role may exist.
    UnansweredLogin,
    /// The operator's certificate has this common name.
    Certificate(String),
    /// The operator has only a member's certificate, whose name [must not have a role](crate::gateway).
    MemberCertificate,
}

/// The common name of the operator's own client certificates, and therefore its etcd user name.
pub const OPERATOR: &str = "quorate-operator";

/// Describes the problem and how to fix it.
impl fmt::Display for MissingRole {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let add = |user: &str| {
            format!("run `etcdctl user add {user} --no-password` and `etcdctl user grant-role {user} root`")
        };

        f.write_str("etcd authentication is enabled, and the operator ")?;
        match self {
            Self::NoUser => write!(
                f,
                "has no user without client TLS; with spec.tls.client.mode: Managed it connects as user {OPERATOR}, \
                 which needs the root role ({})",
                add(OPERATOR)
            )?,
            Self::Password => write!(
                f,
                "cannot log in with the cluster's admin credentials (a Secret or a directory). Store the password that \
                 {ADMIN} has in etcd, or set the stored one with `etcdctl user passwd {ADMIN}`. If that user does not \
                 exist, run `etcdctl user add {ADMIN}` and `etcdctl user grant-role {ADMIN} root`"
            )?,
            Self::UnansweredLogin => f.write_str(
                "has no response to its login yet. The password may be right, so check whether the members lack CPU time",
            )?,
            Self::Certificate(user) => {
                write!(f, "connects as user {user}, which does not have the root role ({})", add(user))?;
            }
            Self::MemberCertificate => write!(
                f,
                "has only a member's certificate, whose name must not get a role. If the client CA is lost, run \
                 `quorate rotate-certificates`. Otherwise {OWN_CERTIFICATE}, and give that user the root role"
            )?,
        }

        f.write_str(". Until then, members are started and serve clients, but none can be added or removed")
    }
}
