//! Rotates the admin password of a cluster on hosts.
//!
//! The cluster state lists the fingerprints of the current and the former passwords, and each [`Replica`] holds the
//! passwords themselves. A rotation has three steps, and any leading agent can continue after each of them:
//!
//! 1. A majority of the hosts stores the new password, which has no effect yet.
//! 2. The cluster state lists it as the current password. Logins fall back to the former passwords.
//! 3. The leading agent sets it in etcd. Every new leader checks this again, because a restored backup contains the
//!    password of its time.
//!
//! The planner then recreates the users whose passwords are derived from it, as on the other platforms.

use quorate_etcd::{Credentials, Login, MemberClient, http::Http};
use quorate_pki::Password;
use quorate_plan::transport::CaId;

use super::stored_state::{PasswordHistory, Replica, StoredState};
use crate::error::{HostsError, Result};

/// How many passwords are kept. A login that tries all of them costs etcd about 100 ms for each.
const MAX_PASSWORDS: usize = 5;

impl StoredState {
    /// Returns whether the admin password was rotated, but is not yet known to be set in etcd.
    pub fn is_password_pending(&self) -> bool {
        self.extras.passwords.is_pending
    }

    /// Records that `agent_ca` is known outside the cluster if a host leaves with the change from `before`.
    pub(super) fn record_removed_hosts(&mut self, before: &Self, agent_ca: CaId) {
        let leaves = before
            .hosts
            .iter()
            .any(|host| host.leaving || self.host_of(&host.agent).is_none());
        // A stored state may list a removed host without the CA that it had.
        let is_unknown = self.extras.passwords.leaked_agent_ca.is_none() && !self.extras.removed.is_empty();

        if leaves || is_unknown {
            self.extras.passwords.leaked_agent_ca = Some(agent_ca);
        }
    }

    /// Returns why the password must not be rotated now, and what to do first.
    fn rotation_obstacle(&self, agent_ca: &CaId) -> Option<String> {
        if let Some(host) = self.hosts.iter().find(|host| host.leaving) {
            return Some(format!(
                "host {} would receive it; wait until a spare has replaced that host, and run `quorate host rekey`",
                host.spec.name
            ));
        }

        let cluster = &self.cluster;
        let reason = if cluster.record.cluster_id.is_none() {
            "the cluster has not formed yet"
        } else if cluster.spec.paused {
            "the cluster is paused; remove spec.paused first"
        } else if cluster.record.open_join().is_some() {
            "a migration is in progress; finish it first"
        } else if self.extras.passwords.leaked_agent_ca.as_ref() == Some(agent_ca) {
            "a removed host could fetch it from the agents; run `quorate host rekey` first"
        } else {
            return None;
        };
        Some(reason.to_owned())
    }
}

impl Replica {
    /// Makes `new` the current password, unless the password with the fingerprint `replaced` has been replaced
    /// already. A request can therefore be repeated.
    pub(super) fn rotate_password(&mut self, replaced: &str, new: Password, agent_ca: &CaId) -> Result<()> {
        let Some(old) = self.password.clone().filter(|old| old.fingerprint() == replaced) else {
            return Ok(());
        };
        let state = &mut self.state;
        if let Some(reason) = state.rotation_obstacle(agent_ca) {
            return Err(HostsError::Refused(format!("cannot rotate the admin password: {reason}")));
        }

        state.extras.logins.reseal(&old, &new);
        state.user_files.logins.reseal(&old, &new);
        state.cluster.generation += 1;

        let PasswordHistory { fingerprints, is_pending, .. } = &mut state.extras.passwords;
        if fingerprints.is_empty() {
            fingerprints.push(old.fingerprint());
        }
        fingerprints.insert(0, new.fingerprint());
        if fingerprints.len() > MAX_PASSWORDS {
            fingerprints.remove(MAX_PASSWORDS - 1);
        }
        *is_pending = true;

        self.password = Some(new);
        self.other_passwords.push(old);
        self.other_passwords = self.listed_passwords().skip(1).cloned().collect();
        Ok(())
    }

    /// Returns this state with the secrets of `next` added, so that hosts can store them before they are used.
    pub(super) fn with_secrets_of(&self, next: &Self) -> Self {
        let mut replica = Self { keys: next.keys.clone(), ..self.clone() };
        if next.password != self.password {
            replica.other_passwords.extend(next.password.clone());
        }
        replica
    }

    /// Adds the passwords of another copy: those that this state lists, or all if it has the same stamp.
    pub(super) fn merge_passwords(&mut self, other: &Self, has_same_stamp: bool) {
        let listed = &self.state.extras.passwords.fingerprints;
        let desired = other
            .passwords()
            .filter(|password| has_same_stamp || listed.contains(&password.fingerprint()));

        let mut known: Vec<Password> = Vec::new();
        for password in self.passwords().chain(desired) {
            if !known.contains(password) {
                known.push(password.clone());
            }
        }

        let current = known.iter().find(|password| listed.first() == Some(&password.fingerprint()));
        self.password = current.or(self.password.as_ref()).or(other.password.as_ref()).cloned();
        known.retain(|password| Some(password) != self.password.as_ref());
        self.other_passwords = known;
    }

    /// Returns whether this copy has the password that its cluster state names as the current one.
    pub(super) fn has_current_password(&self) -> bool {
        let Some(current) = self.state.extras.passwords.fingerprints.first() else {
            return true;
        };
        self.password
            .as_ref()
            .is_some_and(|password| password.fingerprint() == *current)
    }

    /// Returns the password that the cluster was created with.
    pub(super) fn original_password(&self) -> Option<&Password> {
        self.listed_passwords().last().or(self.password.as_ref())
    }

    /// Returns the admin's login, which falls back to the other passwords.
    pub(super) fn login(&self) -> Option<Login> {
        Some(Login::for_admin(self.password.clone()?).with_former(self.other_passwords.clone()))
    }

    /// Sets the current password in etcd, through the first member that responds.
    pub(super) async fn apply_password(&self, credentials: Credentials) -> Result<()> {
        let state = &self.state;
        let http = Http::with(credentials);

        let mut result = Err(HostsError::Failed("no member has been started yet".into()));
        for (member, host) in state.placed().filter(|(member, _)| member.started) {
            let endpoint = state.site(&host.spec).endpoint(&member.template.transport);
            let client = MemberClient::new(endpoint, http.clone(), None);
            result = Box::pin(client.apply_password()).await.map_err(HostsError::from);
            if result.is_ok() {
                break;
            }
        }
        result
    }

    fn passwords(&self) -> impl Iterator<Item = &Password> {
        self.password.iter().chain(&self.other_passwords)
    }

    fn listed_passwords(&self) -> impl Iterator<Item = &Password> {
        let listed = self.state.extras.passwords.fingerprints.iter();
        listed.filter_map(|listed| self.passwords().find(|password| password.fingerprint() == *listed))
    }
}
