//! Why a member did not report its status, and which permission the operator lacks in etcd.

use std::fmt;

use super::auth::ADMIN;

/// The reason why a running member did not report its status.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ProbeError {
    /// etcd is running and responded that it has no leader.
    NoLeader,
    /// The member did not respond. Holds the error message.
    Unresponsive(String),
}

/// etcd authentication is enabled, and the operator does not have the `root` role.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MissingRole {
    /// The etcd user of the operator: the common name of its certificate, or the user that it logs in as with
    /// a password. `None` if it has neither.
    pub user: Option<String>,
}

/// The common name of the operator's own client certificates, and therefore its etcd user name.
pub const OPERATOR: &str = "quorate-operator";

/// Describes the problem and how to fix it.
impl fmt::Display for MissingRole {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let user = self.user.as_deref().unwrap_or(OPERATOR);
        let password = if user == ADMIN { "" } else { " --no-password" };

        f.write_str("etcd authentication is enabled, and the operator ")?;
        match &self.user {
            Some(_) if user == ADMIN => {
                f.write_str("cannot log in with the cluster's admin credentials (a Secret or a directory)")?;
            }
            Some(user) => write!(f, "connects as user {user}, which does not have the root role")?,
            None => write!(
                f,
                "has no user without client TLS; with spec.tls.client.mode: Managed it connects as user \
                 {user}, which needs the root role"
            )?,
        }

        write!(
            f,
            " (run `etcdctl user add {user}{password}` and `etcdctl user grant-role {user} root`). Until \
             then, members are started and serve clients, but none can be added or removed"
        )
    }
}
