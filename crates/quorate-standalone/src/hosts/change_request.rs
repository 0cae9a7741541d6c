//! Requests to change a multi-host cluster. The leading agent records a request in the cluster state, and
//! reconciliation carries it out.

use std::collections::BTreeMap;

use jiff::Timestamp;
use quorate_api::{
    EtcdClusterSpec,
    manifest::{
        Manifest, UserSpecs,
        hosts::{self, HostSettings},
    },
};
use quorate_plan::{MemberName, join::JoinRequest};
use serde::{Deserialize, Serialize};

use super::stored_state::{HostEntry, StoredState};
use crate::{
    error::{HostsError, Result},
    supervisor::{backups::BackupsFile, logins::Logins, spec::follow},
};

/// A request to change the cluster state.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub enum ChangeRequest {
    /// Sets the spec, and adds or updates hosts. Hosts that are not listed are kept.
    Apply(Option<Box<EtcdClusterSpec>>, Vec<HostEntry>),
    /// Replaces the set of users.
    Users(UserSpecs),
    /// Sets the cluster size.
    Scale(i64),
    /// Removes a host after its member has moved to a spare host.
    RemoveHost(String),
    /// Declares a host permanently lost. Its member is replaced as soon as a spare host is available.
    ForgetHost(String),
    /// Replaces a member.
    Replace(MemberName),
    /// Restarts members.
    Restart(Vec<MemberName>),
    /// Rotates the CAs.
    Rotate,
    /// Finishes or abandons a migration.
    Join(JoinRequest),
    /// Records the results of backups.
    Backups(BackupsFile),
    /// Stops the host's member safely, and keeps it stopped.
    Drain(String),
    /// Lets the host's member run again.
    Undrain(String),
    /// Applies the fields of the EtcdHosts document.
    #[expect(missing_docs, reason = "these are the fields of `HostSettings`")]
    Settings { require_client_certificates: bool, credential_groups: BTreeMap<String, String> },
    /// Replaces the passwords and file names of the users.
    Logins(Logins),
}

impl ChangeRequest {
    pub(super) fn from_settings(settings: &HostSettings) -> Self {
        Self::Settings {
            require_client_certificates: settings.require_client_certificates,
            credential_groups: settings.credential_groups.clone(),
        }
    }

    /// Applies the request. On error, `state` may be partly changed and must be discarded.
    pub(super) fn apply(self, state: &mut StoredState, now: Timestamp) -> Result<()> {
        let hosts_before = state.hosts.clone();
        let extras_before = state.extras.clone();

        match self {
            Self::Apply(spec, hosts) => {
                put_hosts(state, hosts)?;
                if let Some(spec) = spec {
                    accept(state, *spec)?;
                }
            }
            Self::Users(users) => {
                if users != state.cluster.users {
                    state.cluster.generation += 1;
                }
                state.cluster.users = users;
            }
            Self::Scale(size) => {
                let spec = EtcdClusterSpec { size, ..state.cluster.spec.clone() };
                accept(state, spec)?;
            }
            Self::RemoveHost(name) => {
                leave(state, &name, false)?;
                check_enough_hosts(state)?;
            }
            Self::ForgetHost(name) => leave(state, &name, true)?,
            Self::Replace(name) => state.member_mut(&name)?.replace = true,
            Self::Restart(names) => {
                for name in names {
                    request_restart(state, &name)?;
                }
            }
            Self::Rotate => state.rotate = Some(now),
            Self::Join(request) => state.join_request = Some(request),
            Self::Backups(backups) => state.backups = backups,
            Self::Drain(name) => drain(state, name)?,
            Self::Undrain(name) => undrain(state, &name)?,
            Self::Settings { require_client_certificates, credential_groups } => {
                if require_client_certificates {
                    state.extras.optional_client_certificates = false;
                }
                state.extras.credential_groups = credential_groups;
            }
            Self::Logins(logins) => state.set_logins(logins),
        }

        state.drop_removed_hosts();
        // Commands wait until the status reflects the latest generation.
        if state.hosts != hosts_before || state.extras != extras_before {
            state.cluster.generation += 1;
        }
        Ok(())
    }
}

fn request_restart(state: &mut StoredState, name: &MemberName) -> Result<()> {
    let member = state.member_mut(name)?;
    if member.manual_peer_url.is_some() {
        return Err(HostsError::Refused(format!(
            "cannot restart {name}: it was started manually, so no agent manages it"
        )));
    }

    member.restart = true;
    Ok(())
}

fn put_hosts(state: &mut StoredState, hosts: Vec<HostEntry>) -> Result<()> {
    for host in hosts {
        put_host(state, host)?;
    }

    let host_specs: Vec<_> = state.hosts.iter().map(|host| host.spec.clone()).collect();
    hosts::check(&host_specs).map_err(HostsError::Refused)
}

fn accept(state: &mut StoredState, spec: EtcdClusterSpec) -> Result<()> {
    let before = &state.cluster;
    let manifest = Manifest { name: before.name.clone(), namespace: None, spec, users: UserSpecs::new() };
    // The command has completed the spec.
    let spec = follow(before, &manifest, None).map_err(|problems| {
        HostsError::Refused(problems.iter().map(ToString::to_string).collect::<Vec<_>>().join("\n"))
    })?;

    if state.has_manual_members() && spec.version != before.spec.version {
        return Err(HostsError::Refused(
            "spec.version: cannot be changed until all manually started members are replaced".into(),
        ));
    }

    let grows = spec.size > before.spec.size;
    if spec != before.spec {
        state.cluster.generation += 1;
    }
    state.cluster.spec = spec;

    if grows {
        check_enough_hosts(state)?;
    }
    Ok(())
}

fn check_enough_hosts(state: &StoredState) -> Result<()> {
    let staying = state.hosts.iter().filter(|host| !host.leaving).count();
    hosts::check_size(state.cluster.spec.size, staying).map_err(HostsError::Refused)
}

fn put_host(state: &mut StoredState, new: HostEntry) -> Result<()> {
    let name = &new.spec.name;
    let address = new.spec.host();
    if let Some(known) = state.host_of(&new.agent).filter(|known| known.spec.name != *name) {
        return Err(HostsError::Refused(format!(
            "the host at {address} is already in the cluster as {}, or is a clone of that host's disk",
            known.spec.name
        )));
    }

    let Some(known) = state.hosts.iter_mut().find(|known| known.spec.name == *name) else {
        state.extras.removed.remove(name);
        state.hosts.push(new);
        return Ok(());
    };

    if known.agent != new.agent {
        if known.spec.host() != address {
            return Err(HostsError::Refused(format!(
                "host {name} already exists at {}: choose a different name for the host at {address}, and run \
                 `quorate host forget {name}` if {name} is permanently lost",
                known.spec.host()
            )));
        }
        // The host was wiped. The planner then sees its member as missing and removes it from etcd.
        state.members.retain(|member| member.agent != known.agent);
    }

    *known = new;
    Ok(())
}

fn leave(state: &mut StoredState, name: &str, is_lost: bool) -> Result<()> {
    let agent = state.host(name)?.agent.clone();
    for host in state.hosts.iter_mut().filter(|host| host.agent == agent) {
        host.leaving = true;
    }
    if is_lost {
        for member in state.members.iter_mut().filter(|member| member.agent == agent) {
            member.replace = true;
        }
    }

    // A bootstrap replaces no member. Without this one, it starts over, unless all others already serve.
    if state.cluster.record.cluster_id.is_none() {
        state.members.retain(|member| member.agent != agent);
    }
    Ok(())
}

fn drain(state: &mut StoredState, name: String) -> Result<()> {
    if state.is_drained(&name) {
        return Ok(());
    }

    check_drain(state, &name)?;
    set_restart(state, &name, true)?;
    state.extras.drained.insert(name);
    Ok(())
}

fn undrain(state: &mut StoredState, name: &str) -> Result<()> {
    state.host(name)?;

    let was_drained = state.extras.drained.remove(name);
    if was_drained {
        set_restart(state, name, false)?;
    }
    Ok(())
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
    if member.manual_peer_url.is_some() {
        return refused(format!("no agent manages {}, which was started manually", member.name));
    }
    if state.cluster.spec.paused {
        return refused("the cluster is paused; remove spec.paused first".into());
    }

    Ok(())
}
