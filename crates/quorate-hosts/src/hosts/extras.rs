//! Drains, and the EtcdHosts settings that are kept in the [`Extras`](super::stored_state::Extras) of the cluster state.

use std::collections::BTreeMap;

use quorate_api::{
    EtcdClusterSpec, added,
    manifest::hosts::{HostSettings, HostSpec},
};
use quorate_plan::{OPERATOR, Side, auth::CLIENT};
use serde::{Deserialize, Serialize};

use super::{
    change_request,
    stored_state::{HostEntry, StoredState},
};
use crate::{
    error::{HostsError, Result},
    supervisor::{logins::Logins, state::StoredRecord},
};

/// A request to change these settings.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) enum Amendment {
    /// Stops the host's member safely, and keeps it stopped.
    Drain(String),
    /// Lets the host's member run again.
    Undrain(String),
    /// Applies the fields of the EtcdHosts document.
    Settings { require_client_certificates: bool, credential_groups: BTreeMap<String, String> },
    /// Replaces the passwords and file names of the users.
    Logins(Logins),
    /// Like [`ChangeRequest::Apply`](change_request::ChangeRequest::Apply), but also replaces the added fields.
    Apply { spec: Box<EtcdClusterSpec>, hosts: Vec<HostEntry>, added: Box<added::Manifest> },
}

impl Amendment {
    pub fn from_settings(settings: &HostSettings) -> Self {
        Self::Settings {
            require_client_certificates: settings.require_client_certificates,
            credential_groups: settings.credential_groups.clone(),
        }
    }

    /// Applies the request.
    pub fn apply(self, state: &mut StoredState) -> Result<()> {
        let before = state.extras.clone();

        match self {
            Self::Drain(name) if !state.is_drained(&name) => {
                check_drain(state, &name)?;
                set_restart(state, &name, true)?;
                state.extras.drained.insert(name);
            }
            Self::Drain(_) => {}
            Self::Undrain(name) => {
                state.host(&name)?;
                let was_drained = state.extras.drained.remove(&name);
                if was_drained {
                    set_restart(state, &name, false)?;
                }
            }
            Self::Settings { require_client_certificates, credential_groups } => {
                if require_client_certificates {
                    state.extras.optional_client_certificates = false;
                }
                state.extras.credential_groups = credential_groups;
            }
            Self::Logins(logins) => state.set_logins(logins),
            Self::Apply { spec, hosts, added } => {
                change_request::apply_manifest(state, Some((*spec, *added)), hosts)?;
            }
        }

        // Commands wait until the status reflects the latest generation.
        if state.extras != before {
            state.cluster.generation += 1;
        }
        Ok(())
    }
}

/// A drain stops the member as a restart does: the planner moves clients and leadership away first.
fn set_restart(state: &mut StoredState, host: &str, restart: bool) -> Result<()> {
    let agent = state.host(host)?.agent.clone();
    for member in state.members.iter_mut().filter(|member| member.agent == agent) {
        member.restart = restart;
    }
    Ok(())
}

fn check_drain(state: &StoredState, name: &str) -> Result<()> {
    let refused = |reason: String| Err(HostsError::Refused(format!("cannot drain host {name}: {reason}")));
    if state.cluster.record.cluster_id.is_none() {
        return refused("the cluster has not formed yet".into());
    }

    let Some(member) = state.member_on(state.host(name)?) else {
        return Ok(());
    };
    if member.by_hand.is_some() {
        return refused(format!("no agent manages {}, which was started manually", member.name));
    }
    if state.cluster.spec.paused {
        return refused("the cluster is paused; remove spec.paused first".into());
    }

    Ok(())
}

/// Says that a host is drained, and how to end the drain.
pub(super) fn drain_notice(host: &str) -> String {
    format!("host {host} is drained until you run `quorate host undrain {host}`")
}

impl StoredState {
    /// Returns the cluster record with all its fields.
    pub(crate) fn stored_record(&self) -> StoredRecord {
        StoredRecord {
            file: self.cluster.clone(),
            added: self.extras.added.clone(),
            lineage: self.extras.lineage,
            configurations: self.extras.configurations.clone(),
        }
    }

    /// Returns the added fields that were accepted with the spec.
    pub fn added_fields(&self) -> &added::Manifest {
        &self.extras.added
    }

    /// Sets the added fields of a cluster that does not exist yet.
    pub fn set_added_fields(&mut self, added: added::Manifest) {
        self.extras.added = added;
    }

    /// Completes the added fields of a manifest with those of the hosts that it does not list, which are kept.
    pub fn complete_added_fields(&self, mut added: added::Manifest, listed: &[HostSpec]) -> added::Manifest {
        let mut retained = self.extras.added.hosts.clone();
        retained.retain(|name, _| listed.iter().all(|host| host.name != *name));
        added.hosts.extend(retained);
        added
    }

    /// Returns whether `quorate host drain` keeps the member on this host stopped.
    pub fn is_drained(&self, host: &str) -> bool {
        self.extras.drained.contains(host)
    }

    /// Returns whether a host with this name was removed or forgotten, or is being removed.
    pub fn was_removed(&self, host: &str) -> bool {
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
        Amendment::from_settings(settings).apply(self)
    }
}
