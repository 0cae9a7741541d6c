//! Released methods that only the library still needs.

mod renamed;
mod restore;

use std::time::Duration;

use quorate_engine::compat::{Observed, unnamed::Observed as UnnamedObserved};
use quorate_join::Access;
use quorate_pki::{Authorities, Password};
use quorate_plan::{
    Side,
    compat::{World, unnamed::World as UnnamedWorld},
};

use crate::{
    hosts::{
        HostsError,
        admin::{self, Admin},
        stored_state::{Replica, StoredState},
    },
    local::{self, ProcessPlatform},
    supervisor::ProcessError,
};

impl StoredState {
    /// Returns whether the cluster was created with every CA that has its key in `access`.
    ///
    /// # Errors
    /// Returns an error if the files of a CA are invalid.
    pub fn was_created_with(&self, access: &Access) -> Result<bool, HostsError> {
        for side in Side::ALL.into_iter().filter(|side| access.has_key(*side)) {
            let authorities = Authorities::of(&access.authorities(side)?).observed();
            if !authorities.trusted().is_subset(&self.extras.own_cas) {
                return Ok(false);
            }
        }
        Ok(true)
    }
}

impl Admin {
    /// Observes the hosts once without changing anything on them.
    ///
    /// # Errors
    /// Returns an error if the cluster state is invalid.
    pub async fn probe(&self, replica: &Replica) -> Result<UnnamedObserved, HostsError> {
        Ok((&admin::probe(self, replica).await?).into())
    }

    /// Like [`Self::probe`], but also queries the etcd members.
    ///
    /// # Errors
    /// Returns an error if the cluster state is invalid.
    pub async fn observe(&self, replica: &Replica) -> Result<UnnamedWorld, HostsError> {
        Ok((&admin::observe(self, replica).await?).into())
    }

    /// Observes the cluster through its agents.
    ///
    /// # Errors
    /// Returns an error if the cluster state is invalid.
    pub async fn glance(&self, replica: &Replica) -> Result<Observed, HostsError> {
        Ok((&admin::probe(self, replica).await?).into())
    }

    /// Like [`Self::glance`], but also queries the etcd members.
    ///
    /// # Errors
    /// Returns an error if the cluster state is invalid.
    pub async fn world(&self, replica: &Replica) -> Result<World, HostsError> {
        Ok((&admin::observe(self, replica).await?).into())
    }
}

impl ProcessPlatform {
    /// Like [`Self::glance`], with the facts that 7304d5e added.
    ///
    /// # Errors
    /// Returns an error if the cluster's directory cannot be read.
    pub fn probe(&self) -> Result<UnnamedObserved, ProcessError> {
        Ok((&local::probe(self)?).into())
    }

    /// Observes the cluster without changing it.
    ///
    /// # Errors
    /// Returns an error if the cluster's directory cannot be read.
    pub fn glance(&self) -> Result<Observed, ProcessError> {
        Ok((&local::probe(self)?).into())
    }
}

/// Returns `spec.tls.rotationWindow`, for the released `Platform` trait.
pub fn rotation_window(platform: &ProcessPlatform) -> Option<Duration> {
    local::probe(platform).ok()?.desired.rotation_window
}

/// Returns a user's password as of the last observation, for the released `Platform` trait.
pub fn user_password(platform: &ProcessPlatform, user: &str) -> Option<Password> {
    platform.user_passwords.lock().get(user).cloned()
}
