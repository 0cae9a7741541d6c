//! Keeps a command from taking a directory of its own machine for the hosts' backup store.

use quorate_api::BackupStore;

use super::Admin;
use crate::{
    error::Result,
    hosts::{
        share::{self, Share},
        stored_state::StoredState,
    },
};

impl Admin {
    /// Asks the hosts what they see at the path of `store`, if that is the directory in `spec.backup`.
    pub(crate) async fn share(&self, state: &StoredState, store: &BackupStore) -> Option<Share> {
        if !share::is_directory(state, store) {
            return None;
        }
        Share::from_reports(state, &self.agents.reports(state).await)
    }

    /// Refuses a store that only the hosts have.
    pub(crate) async fn check_share(&self, state: &StoredState, store: &BackupStore) -> Result<()> {
        if !self.folder.is_of_agent()
            && let Some(share) = self.share(state, store).await
        {
            share.check_this_machine().await?;
        }
        Ok(())
    }
}
