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

use super::{Binary, Inspection, Installation, all, ssh};
use crate::{
    hosts::{
        admin,
        error::{HostsError, Result},
        host_dir::ETCD_BINARY_DIR,
    },
    process::binaries::Binaries,
};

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
        let etcd = binaries.get(version);
        let executables = match etcd {
            Some(etcd) => with_tools(etcd, version, report).await?,
            None => Vec::new(),
        };
        let install_path = install_path(version, "etcd");
        let on = async |(host, found): (&HostSpec, &Inspection)| {
            let local = executables.first();
            if local.is_some_and(|local| local.is_on(found) || !found.binaries.contains_key(&install_path)) {
                return Ok(());
            }
            let installed = installed(host, found, &install_path).await;
            if installed == Some(version) {
                return Ok(());
            }
            // A change to that version is under way, so the planner decides what the members run.
            let is_desired = installed.is_some_and(|installed| versions.contains(&installed));
            let other_minor = installed.filter(|installed| installed.minor() != version.minor());
            if let Some(installed) = other_minor.filter(|_| !is_desired) {
                self.check_not_upgraded(version, installed).await?;
            }
            let is =
                installed.map_or("is missing or does not run".into(), |other| format!("is etcd {other}"));
            let problem = format!("{install_path} on {} {is}", host.name);
            let remedy = match (local.is_some(), found.has_same_architecture()) {
                (true, true) => {
                    report(&format!("warning: {problem}"));
                    return Ok(());
                }
                (false, true) => binaries.missing(version),
                (_, false) => format!("install a build of etcd {version} for {} there", found.architecture),
            };
            if installed.is_none() || other_minor.is_some() && !is_desired {
                return Err(HostsError::Failed(format!("{problem}: {remedy}")));
            }
            report(&format!("warning: {problem}: {remedy}"));
            Ok(())
        };
        all(join_all(self.reached().map(on)).await)?;
        Ok(executables)
    }

    /// Checks that a wrong binary has not upgraded the cluster already. etcd converts the data once all members
    /// run the newer minor version, and the configured version then fails to start.
    async fn check_not_upgraded(&self, configured: EtcdVersion, installed: EtcdVersion) -> Result<()> {
        let Ok(survey) = self.admin.survey().await else {
            return Ok(());
        };
        let members = admin::observe(&self.admin, &survey.replica).await?.incarnations;
        let running = members.iter().filter_map(|member| Minor::of(&member.report.as_ref()?.version));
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
    let hosts = || installation.reached().map(|(_, found)| found);
    let is_available = |version: &EtcdVersion| {
        let (path, is_local) = (install_path(*version, "etcd"), local.get(*version).is_some());
        hosts().all(|host| host.binaries.contains_key(&path) || is_local && host.has_same_architecture())
    };
    let paths = hosts().flat_map(|host| host.binaries.keys());
    let installed = paths.filter_map(|path| path.rsplit('/').nth(1)?.parse().ok());
    default_among(local.versions().filter(is_available))
        .or_else(|| default_among(installed.filter(is_available)))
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
        if line.split_once(" version: ").and_then(|(_, found)| Minor::of(found)) == Some(version.minor()) {
            binaries.push(Binary::read(&path, install_path(version, name)).await?);
        } else {
            let (path, minor) = (path.display(), version.minor());
            report(&format!("warning: not installing {path}, because it is not {name} {minor}"));
        }
    }
    Ok(binaries)
}

/// Returns the version that the binary at `install_path` on a host reports.
async fn installed(host: &HostSpec, found: &Inspection, install_path: &str) -> Option<EtcdVersion> {
    found.binaries.get(install_path)?;
    let output = ssh::run(host, &[install_path, "--version"], empty()).await.ok()?;
    // The login shell may have printed something first.
    output.lines().find_map(version_in)?.parse().ok()
}
