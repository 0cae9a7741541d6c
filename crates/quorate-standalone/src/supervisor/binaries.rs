//! Finds the etcd binaries on this machine, and chooses the binary for a member.
//!
//! Only a binary's own output counts as its version. The output is cached until the file changes.

use std::{
    collections::{BTreeMap, BTreeSet},
    io,
    os::unix::fs::MetadataExt,
    path::{Path, PathBuf},
    time::{Duration, Instant},
};

use parking_lot::Mutex;
use quorate_member::{
    binary::{VERSION_TIMEOUT, version_in, version_line},
    data_minor,
};
use quorate_plan::{EtcdVersion, evidence::shorten, version::VersionError};

/// How long to wait before a binary that reported no version is run again. It may block the process every time.
const RETRY_INTERVAL: Duration = Duration::from_secs(60);

/// Where a host has `VERSION/etcd` for its agent.
pub(crate) const INSTALLED: &str = "/usr/local/lib/quorate/etcd";

/// The last result of running each binary.
static PROBES: Mutex<BTreeMap<PathBuf, Probe>> = Mutex::new(BTreeMap::new());

struct Probe {
    file: FileStamp,
    at: Instant,
    version: Option<EtcdVersion>,
}

impl Probe {
    fn is_valid_for(&self, file: FileStamp) -> bool {
        self.file == file && (self.version.is_some() || self.at.elapsed() < RETRY_INTERVAL)
    }
}

/// The device, inode, size and change time of a file. They differ after any replacement or write.
type FileStamp = (u64, u64, u64, i64, i64);

/// The available etcd binaries.
#[derive(Debug, Clone, Default)]
pub struct Binaries {
    /// Each path with the version that is expected there, in order of preference.
    paths: Vec<(EtcdVersion, PathBuf)>,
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
    NoResponse(PathBuf),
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
    /// Queries the version of each binary. If `paths` is empty, uses `etcd` from `PATH`, and on a host also the agent's
    /// binaries.
    ///
    /// # Errors
    /// Returns an error if a binary is unusable, or if `paths` is empty and there is no etcd.
    pub async fn find(paths: &[PathBuf]) -> Result<Self, BinaryError> {
        if paths.is_empty() {
            return Self::find_default();
        }

        let mut found = Vec::new();
        for path in paths {
            let path = std::path::absolute(path).unwrap_or_else(|_| path.clone());
            // The last binary of a version takes precedence.
            found.insert(0, (probe(&path)?, path));
        }
        Ok(Self { paths: found })
    }

    fn find_default() -> Result<Self, BinaryError> {
        let installed = Self::installed(INSTALLED.as_ref());
        let from_path = match in_path("etcd") {
            Some(path) => probe(&path).map(|version| Self::at(version, path)),
            None => Err(BinaryError::None),
        };

        match from_path {
            Ok(binaries) => Ok(binaries.or(installed)),
            Err(_) if !installed.is_empty() => Ok(installed),
            Err(error) => Err(error),
        }
    }

    /// Returns the binaries in a directory that contains `VERSION/etcd` for each version.
    pub fn installed(dir: &Path) -> Self {
        let names = quorate_util::files::names(dir).unwrap_or_default();
        let found = names
            .iter()
            .filter_map(|name| Some((name.parse().ok()?, dir.join(name).join("etcd"))));
        Self { paths: found.filter(|(_, path)| is_executable(path)).collect() }
    }

    /// Returns a single binary, which is expected to have this version.
    pub(crate) fn at(version: EtcdVersion, path: PathBuf) -> Self {
        Self { paths: vec![(version, path)] }
    }

    /// Adds the binaries from `others` for the versions that `self` lacks.
    pub fn or(mut self, others: Self) -> Self {
        self.paths.extend(others.paths);
        self
    }

    /// Returns the available versions.
    pub fn versions(&self) -> impl Iterator<Item = EtcdVersion> {
        self.paths
            .iter()
            .filter_map(|(_, path)| version_of(path))
            .collect::<BTreeSet<_>>()
            .into_iter()
    }

    /// Returns the binary for exactly this version.
    pub fn get(&self, version: EtcdVersion) -> Option<&Path> {
        let expected_here = self.paths.iter().filter(|(expected, _)| *expected == version);
        let mut paths = expected_here.chain(&self.paths).map(|(_, path)| path.as_path());
        paths.find(|path| version_of(path) == Some(version))
    }

    /// Returns the binary for this version, or else for the newest patch release of its minor version. All patch
    /// releases use the same data format.
    pub(crate) fn compatible(&self, version: EtcdVersion) -> Option<&Path> {
        if let Some(path) = self.get(version) {
            return Some(path);
        }

        let newest_patch = self
            .versions()
            .filter(|other| other.minor() == version.minor() && other.never_ready().is_none())
            .max()?;
        self.get(newest_patch)
    }

    /// Returns the binary that may open the data directory of a member with this version, or the reason why there
    /// is none. After [`io::ErrorKind::TimedOut`], that is unknown.
    pub(crate) fn for_member(&self, version: EtcdVersion, data: &Path) -> io::Result<&Path> {
        let Some((path, found)) = self.choose_for_data(version, data) else {
            return Err(io::Error::other(self.missing(version)));
        };

        // A wrapper script stays the same when the binary behind it is replaced, so the cache is not enough.
        match probe(path) {
            Ok(current) if current == found => {}
            Err(BinaryError::NotRunnable(_, error)) if error.kind() == io::ErrorKind::TimedOut => {
                return Err(error);
            }
            Err(error @ BinaryError::NotRunnable(..)) => return Err(io::Error::other(error)),
            _ => return Err(io::Error::other(self.missing(version))),
        }

        if found != version {
            let path = path.display();
            tracing::warn!(%path, %found, configured = %version, "using another etcd version than configured");
        }
        Ok(path)
    }

    /// Returns the binary for a data directory, with its cached version.
    fn choose_for_data(&self, configured: EtcdVersion, data: &Path) -> Option<(&Path, EtcdVersion)> {
        // If etcd was upgraded without Quorate, the member's configured version can no longer read its data.
        let upgraded = data_minor(data).filter(|minor| *minor > configured.minor());
        let newer = upgraded.and_then(|minor| self.versions().filter(|other| other.minor() == minor).max());

        let path = self.compatible(newer.unwrap_or(configured))?;
        Some((path, version_of(path)?))
    }

    pub(super) fn is_empty(&self) -> bool {
        self.paths.is_empty()
    }

    /// Returns whether some binaries are known but none has this version.
    pub fn lacks(&self, version: EtcdVersion) -> bool {
        !self.paths.is_empty() && self.get(version).is_none()
    }

    /// Returns the error message for a version that has no binary.
    pub fn missing(&self, version: EtcdVersion) -> String {
        let known: Vec<_> = self.versions().map(|version| version.to_string()).collect();
        let or_spec = if known.is_empty() {
            ""
        } else {
            ", or set spec.version to an available version"
        };
        let known = if known.is_empty() {
            "none".to_owned()
        } else {
            known.join(", ")
        };

        let replaced = self.paths.iter().find(|(expected, _)| *expected == version).map(|(_, path)| {
            match version_of(path) {
                Some(current) => format!(", because {} is now etcd {current}", path.display()),
                None => format!(", because {} no longer works", path.display()),
            }
        });

        format!(
            "no etcd binary found for version {version} (available: {known}){}; specify one with `quorate up \
             --etcd PATH` (download it with `quorate-get-etcd {version}`, or scripts/etcd in the source \
             tree){or_spec}",
            replaced.unwrap_or_default()
        )
    }
}

fn in_path(binary: &str) -> Option<PathBuf> {
    let path = std::env::var_os("PATH")?;
    std::env::split_paths(&path)
        .map(|dir| dir.join(binary))
        .find(|file| is_executable(file))
}

/// Returns whether the path is an executable file.
fn is_executable(file: &Path) -> bool {
    file.metadata().is_ok_and(|meta| meta.is_file() && meta.mode() & 0o111 != 0)
}

fn stamp(path: &Path) -> io::Result<FileStamp> {
    path.metadata()
        .map(|meta| (meta.dev(), meta.ino(), meta.len(), meta.ctime(), meta.ctime_nsec()))
}

/// Returns the version of a binary, from the cache if the file has not changed.
pub(super) fn version_of(path: &Path) -> Option<EtcdVersion> {
    let file = stamp(path).ok()?;
    if let Some(cached) = PROBES.lock().get(path)
        && cached.is_valid_for(file)
    {
        return cached.version;
    }

    probe(path).ok()
}

fn has_reported_version(path: &Path, file: FileStamp) -> bool {
    PROBES
        .lock()
        .get(path)
        .is_some_and(|last| last.file == file && last.version.is_some())
}

/// Runs `etcd --version`, and updates the cache.
fn probe(path: &Path) -> Result<EtcdVersion, BinaryError> {
    let not_runnable = |source| BinaryError::NotRunnable(path.to_owned(), source);
    let file = stamp(path).map_err(not_runnable)?;

    let result = match version_line(path, "--version") {
        Ok(line) => match version_in(&line) {
            Some(text) => text.parse().map_err(|source| BinaryError::Unsupported(path.to_owned(), source)),
            None => Err(BinaryError::NotEtcd(path.to_owned(), shorten(&line))),
        },
        // On an overloaded machine, a timeout does not disprove what the same file has reported before.
        Err(error) if has_reported_version(path, file) => return Err(not_runnable(error)),
        Err(error) if error.kind() == io::ErrorKind::TimedOut => {
            Err(BinaryError::NoResponse(path.to_owned()))
        }
        // This is not cached, because it takes no time and may be temporary.
        Err(error) => return Err(not_runnable(error)),
    };

    let version = result.as_ref().ok().copied();
    PROBES
        .lock()
        .insert(path.to_owned(), Probe { file, at: Instant::now(), version });
    result
}
