//! What is known of members beside their reports: why one is silent, and what etcd refuses to the operator.

use std::fmt;

use super::auth::ADMIN;

/// Why a member that runs did not say how it is.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Silence {
    /// Its etcd runs and says that it knows no leader.
    NoLeader,
    /// Nothing was heard of it, in words.
    Unheard(String),
}

/// etcd's authentication is on, and the operator has not the role `root`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MissingRole {
    /// The user that etcd takes the operator for: the common name of its certificate, or that of its password. `None` without both.
    pub user: Option<String>,
}

/// As whom the operator signs its own certificates.
pub const OPERATOR: &str = "quorate-operator";

/// What is the matter, and what to do.
impl fmt::Display for MissingRole {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let user = self.user.as_deref().unwrap_or(OPERATOR);
        let password = if user == ADMIN { "" } else { " --no-password" };
        f.write_str("etcd's authentication is on, and the operator ")?;
        match &self.user {
            Some(_) if user == ADMIN => {
                f.write_str("can't log in with the password of the cluster's login (a Secret, or a folder)")?
            }
            Some(user) => write!(f, "is the user {user}, which has not the role root")?,
            None => write!(
                f,
                "has no user in plain text: with spec.tls.client.mode: Managed it is the user {user}, which needs the role root"
            )?,
        }
        write!(
            f,
            " (`etcdctl user add {user}{password}`, `etcdctl user grant-role {user} root`). Until then members are started \
             and clients sent to them, and nobody joins or leaves"
        )
    }
}
