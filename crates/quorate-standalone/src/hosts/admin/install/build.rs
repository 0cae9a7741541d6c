//! Compares the Quorate on a host with the Quorate on this machine.

use std::{env::consts::ARCH, fmt};

use quorate_api::manifest::hosts::HostSpec;
use quorate_util::subprocess::quoted;
use semver::Version;
use tokio::process::Command;

use super::{BINARY, Binary, CURRENT_EXE, Inspection, ssh};
use crate::error::{HostsError, Result};

const VERSION: &str = env!("CARGO_PKG_VERSION");

/// What `quorate version` reports.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Build {
    version: Version,
    commit: Option<String>,
}

impl Build {
    /// Parses the lines of `quorate version`.
    pub(crate) fn read<'a>(mut lines: impl Iterator<Item = &'a str>) -> Option<Self> {
        let version = lines.next()?.strip_prefix("quorate ")?.parse().ok()?;
        let commit = lines.find_map(|line| line.strip_prefix("commit ")).map(str::trim);
        Some(Self { version, commit: commit.filter(|commit| *commit != "unknown").map(str::to_owned) })
    }

    /// Asks the running binary, because the libraries do not know the commit.
    pub(crate) async fn current() -> Result<Self> {
        let failed = |reason: String| HostsError::Failed(format!("cannot run `quorate version`: {reason}"));
        let output = Command::new(CURRENT_EXE).arg("version").output().await;
        let output = output.map_err(|error| failed(error.to_string()))?;

        Self::read(String::from_utf8_lossy(&output.stdout).lines())
            .ok_or_else(|| failed("it printed no version".into()))
    }
}

impl fmt::Display for Build {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} (commit {})", self.version, self.commit.as_deref().unwrap_or("unknown"))
    }
}

/// Checks that the installation would not replace a newer release, which may have stored state that this one
/// does not understand. Commits of the same release have no order.
pub(super) fn check_not_newer(host: &HostSpec, inspection: &Inspection) -> Result<()> {
    let Some(build) = &inspection.build else {
        return Ok(());
    };

    let is_newer = Version::parse(VERSION).is_ok_and(|current| build.version > current);
    if is_newer && inspection.has_same_architecture() {
        return Err(HostsError::Refused(format!(
            "{} has Quorate {}, which is newer than {VERSION} on this machine: upgrade Quorate on this machine; to \
             downgrade the host instead, run `ssh {} sudo rm {BINARY}` and then this command again",
            host.name,
            build.version,
            quoted(ssh::destination(host))
        )));
    }
    Ok(())
}

/// Checks that a host with another architecture has its own builds of `binaries`, because nothing can be
/// copied to it. Returns a warning unless its Quorate is known to be the same as `current`.
pub(super) fn check_foreign(
    host: &HostSpec,
    inspection: &Inspection,
    binaries: &[Binary],
    current: &Build,
) -> Result<Option<String>> {
    let differs =
        format!("{} has architecture {}, but this machine has {ARCH}", host.name, inspection.architecture);

    let missing: Vec<_> = binaries
        .iter()
        .map(|binary| binary.install_path.as_str())
        .filter(|install_path| !install_path.ends_with("/etcdctl") && !is_usable(inspection, install_path))
        .collect();
    if !missing.is_empty() {
        return Err(HostsError::Refused(format!(
            "{differs}: install a matching build at {} on the host",
            missing.join(", ")
        )));
    }

    let Some(build) = &inspection.build else {
        return Ok(None);
    };
    if build == current && current.commit.is_some() {
        return Ok(None);
    }

    Ok(Some(format!(
        "{differs}, so the host keeps Quorate {build}: to run {current} there, install a matching build at \
         {BINARY} on the host and run this command again"
    )))
}

/// Returns whether a host has a binary at `install_path`. Quorate itself must also have reported its version.
fn is_usable(inspection: &Inspection, install_path: &str) -> bool {
    inspection.binaries.contains_key(install_path) && (install_path != BINARY || inspection.build.is_some())
}
