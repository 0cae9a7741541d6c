//! Requests a rotation of the admin password.

use quorate_pki::Password;

use super::Admin;
use crate::{
    error::Result,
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

        self.check_agents(&replica.state.hosts).await?;

        // The copy of an agent that does not lead may be outdated.
        let current = self.await_leader(super::LEADER_TIMEOUT).await?.replica.password;
        let replaced = current.as_ref().map(Password::fingerprint).unwrap_or_default();
        self.submit(Request::RotatePassword(replaced), None).await
    }
}
