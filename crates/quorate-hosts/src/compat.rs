//! Released methods that only the library still needs.

mod renamed;
mod restore;

use std::time::Duration;

use quorate_engine::compat::Observed;
use quorate_plan::compat::World;

use crate::{
    hosts::{HostsError, admin::Admin, stored_state::Replica},
    process::{ProcessError, ProcessPlatform},
};

impl Admin {
    /// Observes the cluster through its agents.
    ///
    /// # Errors
    /// Returns an error if the cluster state is invalid.
    pub async fn glance(&self, replica: &Replica) -> Result<Observed, HostsError> {
        Ok((&self.probe(replica).await?).into())
    }

    /// Like [`Self::glance`], but also queries the etcd members.
    ///
    /// # Errors
    /// Returns an error if the cluster state is invalid.
    pub async fn world(&self, replica: &Replica) -> Result<World, HostsError> {
        Ok((&self.observe(replica).await?).into())
    }
}

impl ProcessPlatform {
    /// Observes the cluster without changing it.
    ///
    /// # Errors
    /// Returns an error if the cluster's directory cannot be read.
    pub fn glance(&self) -> Result<Observed, ProcessError> {
        Ok((&self.probe()?).into())
    }
}

/// Returns `spec.tls.rotationWindow`, for the released `Platform` trait.
pub fn rotation_window(platform: &ProcessPlatform) -> Option<Duration> {
    platform.probe().ok()?.desired.rotation_window
}
