//! The inspection and installation of hosts, which `quorate up` and `quorate host add` share.
//!
//! Both commands check the hosts, install the agents, and only then send a request. They are safe to run
//! again after an interruption at any point.

use std::collections::{BTreeMap, BTreeSet};

use quorate_api::manifest::hosts::{HostSettings, HostSpec};
use quorate_plan::{EtcdVersion, SecurityRecord};

use super::Installation;
use crate::{
    error::{HostsError, Result},
    hosts::stored_state::{HostEntry, StoredState},
    supervisor::{binaries::Binaries, spec::effective_spec, state::RecordFile},
};

/// The hosts that a command acts on.
pub struct Inspected {
    /// The results of the inspection.
    pub installation: Installation,
    /// The hosts in the manifest, or else the hosts of the existing cluster.
    pub hosts: Vec<HostSpec>,
    /// The other fields of the EtcdHosts document, if the manifest has one.
    pub settings: Option<HostSettings>,
}

/// Checks the hosts without changing them, and reports any warnings.
pub fn check(installation: &Installation, state: Option<&StoredState>, report: &dyn Fn(&str)) -> Result<()> {
    for warning in installation.check(state)? {
        report(&format!("warning: {warning}"));
    }
    Ok(())
}

/// What to install on hosts that have passed [`check`].
pub struct Install<'a> {
    /// The inspected hosts, with their listen addresses completed.
    pub hosts: &'a [HostSpec],
    /// The cluster record with the desired spec.
    pub cluster: &'a RecordFile,
    /// The state of the cluster, unless it is new.
    pub state: Option<&'a StoredState>,
    /// The groups in the manifest, if it has an EtcdHosts document. Otherwise the cluster keeps its groups.
    pub credential_groups: Option<&'a BTreeMap<String, String>>,
    /// Whether the spec comes from a manifest, and not from the cluster state that agents can change.
    pub from_manifest: bool,
    /// The etcd binaries on this machine.
    pub binaries: &'a Binaries,
}

impl Install<'_> {
    /// Installs and starts the agents, with the desired etcd version and every version that a member still runs.
    pub async fn run(self, installation: &Installation, report: &dyn Fn(&str)) -> Result<Vec<HostEntry>> {
        let versions = self.versions()?;
        let Self { hosts, cluster, state, credential_groups, from_manifest, .. } = self;
        installation.install(self.binaries, &versions, report).await?;

        let groups = credential_groups
            .or(state.map(StoredState::credential_groups))
            .cloned()
            .unwrap_or_default();
        installation.configure(hosts, &groups, report).await?;
        installation
            .grant_directories(cluster.spec.backup.as_ref(), from_manifest, report)
            .await?;

        let entries = installation.entries(state).await?.into_iter().zip(hosts);
        Ok(entries.map(|(entry, host)| HostEntry { spec: host.clone(), ..entry }).collect())
    }

    /// Reports the binaries that [`Self::run`] would install, or returns the reason why it cannot.
    pub async fn preview(self, installation: &Installation, report: &dyn Fn(&str)) -> Result<()> {
        let versions = self.versions()?;
        installation.preview(self.binaries, &versions, report).await
    }

    fn versions(&self) -> Result<BTreeSet<EtcdVersion>> {
        let desired =
            effective_spec(self.cluster, &[], SecurityRecord::default()).map_err(HostsError::Refused)?;

        let mut versions = BTreeSet::from([desired.version]);
        if let Some(state) = self.state {
            versions.extend(state.members.iter().map(|member| member.template.version));
        }
        Ok(versions)
    }
}
