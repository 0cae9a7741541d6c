//! Tries the published passwords, because etcd's auth store reveals nothing about them.

use std::collections::BTreeSet;

use quorate_etcd::MemberClient;
use quorate_pki::Password;
use quorate_plan::auth::{ADMIN, AuthChange};

/// The maximum number of logins in one reconcile pass. Each takes the member about 100 ms.
const BATCH: usize = 5;

/// The results of the logins.
#[derive(Default)]
pub(super) struct LoginChecks {
    /// The users whose password was tried or set since someone else last changed the auth store.
    checked: BTreeSet<String>,
    rejected: BTreeSet<String>,
}

impl LoginChecks {
    /// Makes all logins due again. A rejection stands until its login succeeds.
    pub(crate) fn expire(&mut self) {
        self.checked.clear();
    }

    /// Takes note of a change that etcd has accepted.
    pub(crate) fn record(&mut self, change: &AuthChange) {
        if let AuthChange::UserAddWithPassword(user) = change {
            self.rejected.remove(user);
            // Quorate's own access depends on the admin's password, so only a login confirms that one.
            if user == ADMIN {
                self.checked.remove(user);
            } else {
                self.checked.insert(user.clone());
            }
        }
    }

    /// Returns whether etcd has accepted a user's password since someone else last changed the auth store.
    pub(crate) fn is_confirmed(&self, user: &str) -> bool {
        self.checked.contains(user) && !self.rejected.contains(user)
    }

    /// Tries the next logins that are due among `users`, and returns all rejected users.
    pub(crate) async fn run(
        &mut self,
        client: &MemberClient,
        mut users: Vec<&str>,
        password_of: impl Fn(&str) -> Option<Password>,
    ) -> BTreeSet<String> {
        self.rejected.retain(|user| users.contains(&user.as_str()));

        users.retain(|user| !self.checked.contains(*user));
        users.sort_by_key(|user| !self.rejected.contains(*user));
        let due: Vec<_> = users
            .into_iter()
            .filter_map(|user| Some((user, password_of(user)?)))
            .take(BATCH)
            .collect();

        for (user, password) in due {
            match client.accepts_password(user, &password).await {
                Ok(true) => self.rejected.remove(user),
                Ok(false) => self.rejected.insert(user.to_owned()),
                Err(error) => {
                    tracing::debug!(user, %error, "failed to try a login");
                    break;
                }
            };
            self.checked.insert(user.to_owned());
        }

        self.rejected.clone()
    }
}
