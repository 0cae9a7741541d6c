//! Chooses the etcd binaries to install, and checks the binaries that the hosts have.

use std::{collections::BTreeSet, path::Path};

use futures::future::join_all;
use quorate_api::manifest::hosts::HostSpec;
use quorate_member::binary::{version_in, version_line};
use quorate_plan::{
    EtcdVersion,
    version::{Minor, default_among},
};
use tokio::io::empty;

use super::{Binary, Inspection, Installation, collect_results, ssh};
use crate::{
    error::{HostsError, Result},
    hosts::host_dir::ETCD_BINARY_DIR,
    supervisor::binaries::Binaries,
};

/// An etcd version that every host needs.
struct DesiredEtcd<'a> {
    version: EtcdVersion,
    /// All versions that the hosts need, including `version`.
    versions: &'a BTreeSet<EtcdVersion>,
    binaries: &'a Binaries,
    /// This machine's binary of `version`.
    local: Option<&'a Binary>,
}

impl Installation {
    /// Returns the local binaries to install for `version`, which is one of `versions`. Returns none if this
    /// machine lacks the version and the hosts do not need it.
    pub(super) async fn etcd_binaries(
        &self,
        binaries: &Binaries,
        version: EtcdVersion,
        versions: &BTreeSet<EtcdVersion>,
        report: &dyn Fn(&str),
    ) -> Result<Vec<Binary>> {
        let executables = match binaries.get(version) {
            Some(etcd) => with_tools(etcd, version, report).await?,
            None => Vec::new(),
        };

        let desired = DesiredEtcd { version, versions, binaries, local: executables.first() };
        let checks = self
            .reached()
            .map(|(host, inspection)| self.check_etcd(host, inspection, &desired, report));
        collect_results(join_all(checks).await)?;

        Ok(executables)
    }

    /// Checks that a host has a usable etcd binary or will get one. Warns about a binary of the wrong version.
    async fn check_etcd(
        &self,
        host: &HostSpec,
        inspection: &Inspection,
        desired: &DesiredEtcd<'_>,
        report: &dyn Fn(&str),
    ) -> Result<()> {
        let DesiredEtcd { version, versions, binaries, local } = *desired;
        let install_path = install_path(version, "etcd");
        let is_missing = !inspection.binaries.contains_key(&install_path);
        if local.is_some_and(|local| is_missing || local.is_on(inspection)) {
            return Ok(());
        }

        let installed = installed_version(host, inspection, &install_path).await;
        if installed == Some(version) {
            return Ok(());
        }

        // If the installed version is desired too, a change to it is under way, so the planner decides what the
        // members run.
        let wrong_minor = installed
            .filter(|installed| installed.minor() != version.minor() && !versions.contains(installed));
        if let Some(installed) = wrong_minor {
            self.check_not_upgraded(version, installed).await?;
        }

        let state = match installed {
            Some(other) => format!("is etcd {other}"),
            None => "is missing or does not run".into(),
        };
        let problem = format!("{install_path} on {} {state}", host.name);
        let will_be_replaced = local.is_some() && inspection.has_same_architecture();
        if will_be_replaced {
            report(&format!("warning: {problem}"));
            return Ok(());
        }

        let remedy = if inspection.has_same_architecture() {
            binaries.missing(version)
        } else {
            format!("install a build of etcd {version} for {} there", inspection.architecture)
        };
        if installed.is_none() || wrong_minor.is_some() {
            return Err(HostsError::Failed(format!("{problem}: {remedy}")));
        }

        report(&format!("warning: {problem}: {remedy}"));
        Ok(())
    }

    /// Checks that a wrong binary has not upgraded the cluster already. etcd converts the data once all members
    /// run the newer minor version, and the configured version then fails to start.
    async fn check_not_upgraded(&self, configured: EtcdVersion, installed: EtcdVersion) -> Result<()> {
        let Ok(survey) = self.admin.survey().await else {
            return Ok(());
        };

        let members = self.admin.observe(&survey.replica).await?.members;
        let running = members
            .iter()
            .filter_map(|member| Minor::from_version(&member.report.as_ref()?.version));
        if running.min().is_none_or(|oldest| oldest <= configured.minor()) {
            return Ok(());
        }

        Err(HostsError::Refused(format!(
            "the members already run etcd {installed}, and etcd {configured} cannot read their data: set \
             spec.version to {installed} and run `quorate up -f FILE`"
        )))
    }
}

/// Returns the version for a new cluster whose spec does not set one, among those that every host has or can get
/// from this machine. The binaries of this machine take precedence, because the administrator has offered them.
pub fn default_version(installation: &Installation, local: &Binaries) -> Option<EtcdVersion> {
    let is_available = |version: &EtcdVersion| is_available_everywhere(installation, local, *version);
    let installed = installation
        .reached()
        .flat_map(|(_, inspection)| inspection.binaries.keys())
        .filter_map(|path| path.rsplit('/').nth(1)?.parse().ok());

    default_among(local.versions().filter(is_available))
        .or_else(|| default_among(installed.filter(is_available)))
}

fn is_available_everywhere(installation: &Installation, local: &Binaries, version: EtcdVersion) -> bool {
    let path = install_path(version, "etcd");
    let is_local = local.get(version).is_some();

    installation.reached().all(|(_, inspection)| {
        let can_upload = is_local && inspection.has_same_architecture();
        inspection.binaries.contains_key(&path) || can_upload
    })
}

fn install_path(version: EtcdVersion, name: &str) -> String {
    format!("{ETCD_BINARY_DIR}/{version}/{name}")
}

/// Returns `etcd`, followed by the tools in its directory that have the same minor version.
async fn with_tools(etcd: &Path, version: EtcdVersion, report: &dyn Fn(&str)) -> Result<Vec<Binary>> {
    let mut binaries = vec![Binary::read(etcd, install_path(version, "etcd")).await?];
    for name in ["etcdutl", "etcdctl"] {
        let path = etcd.with_file_name(name);
        // Backups report a missing etcdutl, and only administrators use etcdctl.
        if !quorate_util::files::exists(&path)? {
            continue;
        }

        // The line is `etcdutl version: 3.6.16`.
        let line = version_line(&path, "version").unwrap_or_default();
        let tool_minor = line
            .split_once(" version: ")
            .and_then(|(_, version)| Minor::from_version(version));
        if tool_minor == Some(version.minor()) {
            binaries.push(Binary::read(&path, install_path(version, name)).await?);
        } else {
            let path = path.display();
            let minor = version.minor();
            report(&format!("warning: not installing {path}, because it is not {name} {minor}"));
        }
    }
    Ok(binaries)
}

/// Returns the version that the binary at `install_path` on a host reports.
async fn installed_version(
    host: &HostSpec,
    inspection: &Inspection,
    install_path: &str,
) -> Option<EtcdVersion> {
    if !inspection.binaries.contains_key(install_path) {
        return None;
    }

    let output = ssh::run(host, &[install_path, "--version"], empty()).await.ok()?;
    // The login shell may have printed something first.
    output.lines().find_map(version_in)?.parse().ok()
}
