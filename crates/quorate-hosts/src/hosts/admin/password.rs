//! Requests a rotation of the admin password.

use quorate_pki::Password;

use super::Admin;
use crate::{
    error::{HostsError, Result},
    hosts::{protocol::Request, stored_state::StoredState},
};

impl Admin {
    /// Asks the leading agent to replace the admin password with a generated one, and returns the updated state.
    ///
    /// # Errors
    /// Returns an error if an agent is too old, if a removed host could learn the new password, or if no agent leads
    /// before the timeout.
    pub async fn rotate_password(&self) -> Result<StoredState> {
        let replica = self.survey_with_retries().await?.replica;

        // As the leader, an older agent would forget the former passwords.
        let responses = self.agents.reports(&replica.register).await;
        for (host, response) in replica.register.hosts.iter().zip(responses) {
            if response.is_ok_and(|(report, _)| !report.rotates_password) {
                return Err(HostsError::Refused(format!(
                    "the agent on {} is too old to rotate the admin password: upgrade it with `quorate up`, or \
                     upgrade its container",
                    host.spec.name
                )));
            }
        }

        // The copy of an agent that does not lead may be outdated.
        let current = self.await_leader(super::LEADER_TIMEOUT).await?.replica.password;
        let replaced = current.as_ref().map(Password::fingerprint).unwrap_or_default();
        self.submit(Request::RotatePassword(replaced), None).await
    }
}
