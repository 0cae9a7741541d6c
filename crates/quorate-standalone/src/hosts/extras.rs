//! Drains, and the EtcdHosts settings that are kept in the [`Extras`](super::stored_state::Extras) of the cluster state.

use std::collections::BTreeMap;

use jiff::Timestamp;
use quorate_api::manifest::hosts::HostSettings;
use quorate_plan::{OPERATOR, Side, auth::CLIENT};

use super::{ChangeRequest, stored_state::StoredState};
use crate::{error::Result, supervisor::logins::Logins};

/// Says that a host is drained, and how to end the drain.
pub(super) fn drain_notice(host: &str) -> String {
    format!("host {host} is drained until you run `quorate host undrain {host}`")
}

impl StoredState {
    /// Returns whether `quorate host drain` keeps the member on this host stopped.
    pub fn is_drained(&self, host: &str) -> bool {
        self.extras.drained.contains(host)
    }

    /// Returns whether a host with this name was removed or forgotten, or is being removed.
    pub(crate) fn was_removed(&self, host: &str) -> bool {
        self.extras.removed.contains(host) || self.host(host).is_ok_and(|known| known.leaving)
    }

    /// Returns the Unix group that can read the credentials of an EtcdUser on the hosts, by user.
    pub fn credential_groups(&self) -> &BTreeMap<String, String> {
        &self.extras.credential_groups
    }

    /// Returns the passwords and file names of the users.
    pub fn logins(&self) -> &Logins {
        &self.extras.logins
    }

    /// Sets the passwords and file names of the users of a cluster that does not exist yet.
    pub fn set_logins(&mut self, logins: Logins) {
        self.extras.logins = logins;
    }

    /// Returns whether administrators log in with a password because the cluster was adopted that way.
    pub fn has_adopted_login(&self) -> bool {
        self.extras.made_admin
    }

    /// Returns whether TLS clients may connect without a certificate.
    pub fn has_optional_client_certificates(&self) -> bool {
        self.extras.optional_client_certificates
    }

    /// Returns whether the members trust a peer or client CA that the user provided.
    pub fn trusts_own_ca(&self, side: Side) -> bool {
        self.extras
            .own_cas
            .iter()
            .any(|id| self.authorities.get(side).contains_key(&format!("{id}.crt")))
    }

    /// Returns the common name of the administrators' client certificate. The user's own CA may issue the name
    /// `client` to anyone, so that etcd user does not get the `root` role.
    pub(super) fn admin_name(&self) -> &'static str {
        if self.extras.own_cas.is_empty() {
            CLIENT
        } else {
            OPERATOR
        }
    }

    /// Applies the fields of the EtcdHosts document to a cluster that does not exist yet.
    ///
    /// # Errors
    /// Returns an error if a field cannot be applied.
    pub fn apply_settings(&mut self, settings: &HostSettings) -> Result<()> {
        ChangeRequest::from_settings(settings).apply(self, Timestamp::now())
    }
}
