//! The inspection and installation of hosts, which `quorate up` and `quorate host add` share.
//!
//! Both commands check the hosts, install the agents, and only then send a request. They are safe to run
//! again after an interruption at any point.

use std::{
    collections::{BTreeMap, BTreeSet},
    path::{Path, PathBuf},
};

use quorate_api::manifest::hosts::{HostSettings, HostSpec};
use quorate_hosts::{
    hosts::{
        admin::{Admin, Installation},
        host_dir::HostDir,
        stored_state::{HostEntry, StoredState},
    },
    process::{binaries::Binaries, cluster_dir::ClusterDir, state::RecordFile},
    restorer,
};
use quorate_plan::EtcdVersion;

use super::refused;
use crate::commands::{
    Dir,
    exit::{self, CommandError},
    manifest,
    target::Location,
};

/// The hosts that a command acts on.
pub(super) struct Inspected {
    pub installation: Installation,
    /// The hosts in the manifest, or else the hosts of the existing cluster.
    pub hosts: Vec<HostSpec>,
    /// The other fields of the EtcdHosts document, if the manifest has one.
    pub settings: Option<HostSettings>,
}

/// Returns the directory of a cluster on hosts, which may not exist yet.
pub(super) fn host_dir(dir: &Dir) -> Result<HostDir, CommandError> {
    let cluster_dir = match dir.location() {
        Location::Hosts(directory) => directory,
        _ => HostDir(ClusterDir::new(&dir.dir)),
    };
    if cluster_dir.record().exists() {
        return Err(refused(format!(
            "directory {} already holds a local mode cluster; choose another directory with --dir",
            cluster_dir.root().display()
        )));
    }
    Ok(cluster_dir)
}

/// Inspects the hosts in the manifest, or else the hosts of the existing cluster.
pub(super) async fn inspect(dir: &Dir, desired: Option<(&str, &Path)>) -> Result<Inspected, CommandError> {
    let host_dir = host_dir(dir)?;
    let (hosts, settings) =
        match desired.map(|(text, file)| manifest::hosts(text, file)).transpose()?.flatten() {
            Some((hosts, settings)) => (hosts, Some(settings)),
            None => (Admin::open(host_dir.clone())?.hosts().await, None),
        };
    Ok(Inspected { installation: Installation::inspect(host_dir, &hosts).await?, hosts, settings })
}

/// Checks the hosts without changing them, and prints any warnings.
pub(super) fn check(installation: &Installation, state: Option<&StoredState>) -> Result<(), CommandError> {
    installation.check(state)?.iter().for_each(|warning| exit::note(&format!("warning: {warning}")));
    Ok(())
}

/// What to install on hosts that have passed [`check`].
pub(super) struct Install<'a> {
    /// The inspected hosts, with their listen addresses completed.
    pub hosts: &'a [HostSpec],
    pub cluster: &'a RecordFile,
    /// The state of the cluster, unless it is new.
    pub state: Option<&'a StoredState>,
    /// The groups in the manifest, if it has an EtcdHosts document. Otherwise the cluster keeps its groups.
    pub credential_groups: Option<&'a BTreeMap<String, String>>,
    /// Whether the spec comes from a manifest, and not from the cluster state that agents can change.
    pub from_manifest: bool,
    /// The etcd binaries from `--etcd`.
    pub etcd: &'a [PathBuf],
}

impl Install<'_> {
    /// Installs and starts the agents, with the desired etcd version and every version that a member still runs.
    pub async fn run(self, installation: &Installation) -> Result<Vec<HostEntry>, CommandError> {
        let (binaries, versions) = self.binaries(installation).await?;
        let Self { hosts, cluster, state, credential_groups, from_manifest, .. } = self;
        installation.install(&binaries, &versions, &exit::note).await?;
        let groups =
            credential_groups.or(state.map(StoredState::credential_groups)).cloned().unwrap_or_default();
        installation.configure(hosts, &groups, &exit::note).await?;
        installation.grant_directories(cluster.spec.backup.as_ref(), from_manifest, &exit::note).await?;
        let entries = installation.entries(state).await?.into_iter().zip(hosts);
        Ok(entries.map(|(entry, host)| HostEntry { spec: host.clone(), ..entry }).collect())
    }

    /// Prints the binaries that [`Self::run`] would install, or returns the reason why it cannot.
    pub async fn preview(self, installation: &Installation) -> Result<(), CommandError> {
        let (binaries, versions) = self.binaries(installation).await?;
        Ok(installation.preview(&binaries, &versions, &exit::note).await?)
    }

    async fn binaries(
        &self,
        installation: &Installation,
    ) -> Result<(Binaries, BTreeSet<EtcdVersion>), CommandError> {
        let running = self.state.iter().flat_map(|state| &state.members).map(|item| item.recipe.version);
        let versions = running.chain([restorer::desired_version(self.cluster)?]).collect();
        Ok((restorer::on_hosts::binaries(&installation.admin, self.etcd).await?, versions))
    }
}
