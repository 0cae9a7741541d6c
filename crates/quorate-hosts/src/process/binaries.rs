//! Finds the etcd binaries on this machine and indexes them by version.

use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
    process::Stdio,
    time::Duration,
};

use quorate_plan::{EtcdVersion, evidence::shorten, version::VersionError};
use tokio::process::Command;

/// How long a binary may take to print its version. etcd takes 20 ms.
const VERSION_TIMEOUT: Duration = Duration::from_secs(10);

/// The available etcd binaries, by version.
#[derive(Debug, Clone, Default)]
pub struct Binaries {
    by_version: BTreeMap<EtcdVersion, PathBuf>,
}

/// The reason why an etcd binary cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum BinaryError {
    /// The binary cannot be executed.
    #[error("cannot run {path}: {1}; specify an etcd binary with --etcd", path = .0.display())]
    NotRunnable(PathBuf, #[source] std::io::Error),
    /// The first line of the binary's `--version` output is not an etcd version.
    #[error("{path} is not etcd: `--version` printed {1:?}; specify an etcd binary with --etcd", path = .0.display())]
    NotEtcd(PathBuf, String),
    /// The binary did not exit in time when run with `--version`.
    #[error("{path} is not etcd: `--version` did not finish within {} s; specify an etcd binary with --etcd", VERSION_TIMEOUT.as_secs(), path = .0.display())]
    Silent(PathBuf),
    /// Quorate does not support this etcd version.
    #[error("{path}: {1}; specify another etcd binary with --etcd", path = .0.display())]
    Unsupported(PathBuf, #[source] VersionError),
    /// No binary was specified, and there is none in `PATH`.
    #[error(
        "no etcd binary found: specify one with --etcd PATH or QUORATE_ETCD, or add `etcd` to PATH \
         (download it with `quorate-get-etcd VERSION`, or scripts/etcd in the source tree)"
    )]
    None,
}

impl Binaries {
    /// Queries the version of each binary. If `paths` is empty, uses `etcd` from `PATH`.
    ///
    /// # Errors
    /// Returns an error if a binary is unusable, or if `paths` is empty and `PATH` has no etcd.
    pub async fn find(paths: &[PathBuf]) -> Result<Self, BinaryError> {
        let mut by_version = BTreeMap::new();
        if paths.is_empty() {
            let path = in_path("etcd").ok_or(BinaryError::None)?;
            by_version.insert(version_of(&path).await?, path);
        }
        for path in paths {
            let path = std::path::absolute(path).unwrap_or_else(|_| path.clone());
            by_version.insert(version_of(&path).await?, path);
        }
        Ok(Self { by_version })
    }

    /// Returns the binaries in a directory that contains `VERSION/etcd` for each version.
    pub fn installed(dir: &Path) -> Self {
        let names = quorate_util::files::names(dir).unwrap_or_default();
        let found = names.iter().filter_map(|name| Some((name.parse().ok()?, dir.join(name).join("etcd"))));
        Self { by_version: found.filter(|(_, path)| is_program(path)).collect() }
    }

    /// Adds the binaries from `others` for the versions that `self` lacks.
    pub fn or(self, mut others: Self) -> Self {
        others.by_version.extend(self.by_version);
        others
    }

    /// Returns the available versions.
    pub fn versions(&self) -> impl Iterator<Item = EtcdVersion> {
        self.by_version.keys().copied()
    }

    /// Returns the binary for exactly this version.
    pub fn get(&self, version: EtcdVersion) -> Option<&Path> {
        self.by_version.get(&version).map(PathBuf::as_path)
    }

    /// Returns whether some binaries are available but none has this version.
    pub fn lacks(&self, version: EtcdVersion) -> bool {
        !self.by_version.is_empty() && self.get(version).is_none()
    }

    /// Returns the error message for a version that has no binary.
    pub fn missing(&self, version: EtcdVersion) -> String {
        let known: Vec<_> = self.by_version.keys().map(ToString::to_string).collect();
        let or_spec = if known.is_empty() { "" } else { ", or set spec.version to an available version" };
        let known = if known.is_empty() { "none".to_owned() } else { known.join(", ") };
        format!(
            "no etcd binary found for version {version} (available: {known}); specify one with --etcd PATH \
             (download it with `quorate-get-etcd {version}`, or scripts/etcd in the source tree){or_spec}"
        )
    }
}

fn in_path(program: &str) -> Option<PathBuf> {
    let path = std::env::var_os("PATH")?;
    std::env::split_paths(&path).map(|dir| dir.join(program)).find(|file| is_program(file))
}

/// Returns whether the path is an executable file.
fn is_program(file: &Path) -> bool {
    use std::os::unix::fs::PermissionsExt;
    file.metadata().is_ok_and(|meta| meta.is_file() && meta.permissions().mode() & 0o111 != 0)
}

/// Runs `etcd --version` and reads its first line, `etcd Version: 3.6.16`.
async fn version_of(path: &Path) -> Result<EtcdVersion, BinaryError> {
    let output = Command::new(path)
        .arg("--version")
        .stdin(Stdio::null())
        .stderr(Stdio::null())
        .kill_on_drop(true)
        .output();
    let output = tokio::time::timeout(VERSION_TIMEOUT, output)
        .await
        .map_err(|_| BinaryError::Silent(path.to_owned()))?
        .map_err(|source| BinaryError::NotRunnable(path.to_owned(), source))?;
    let text = String::from_utf8_lossy(&output.stdout);
    let first = text.lines().next().unwrap_or_default();
    let version = first
        .strip_prefix("etcd Version: ")
        .ok_or_else(|| BinaryError::NotEtcd(path.to_owned(), shorten(first)))?;
    version.trim().parse().map_err(|source| BinaryError::Unsupported(path.to_owned(), source))
}
