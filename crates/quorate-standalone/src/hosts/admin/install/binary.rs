//! Uploads a binary to a host.

use std::{
    fs, io,
    os::unix::fs::symlink,
    path::{Path, PathBuf},
};

use quorate_api::manifest::hosts::HostSpec;
use quorate_util::files::{self, FileError};
use rustix::fs::{Access, access};
use tokio::{io::BufReader, process::Command};

use super::{Inspection, ssh};
use crate::{
    error::{HostsError, Result},
    hosts::host_dir::ETCD_BINARY_DIR,
};

/// A local binary and its installation path on the hosts.
pub(super) struct Binary {
    path: PathBuf,
    /// The CRC and size as printed by `cksum`. They distinguish builds and detect a truncated copy, and SSH
    /// provides integrity. A SHA-256 of all binaries would take seconds on each host at every `up`.
    sum: String,
    pub install_path: String,
}

impl Binary {
    pub(crate) async fn read(path: &Path, install_path: String) -> Result<Self> {
        let failed = |error| FileError::io("reading", path, error);
        let file = fs::File::open(path).map_err(failed)?;

        let output = Command::new("cksum").stdin(file).output().await;
        let output = output.map_err(|error| HostsError::Failed(format!("cannot run cksum: {error}")))?;
        if !output.status.success() {
            return Err(failed(io::Error::other(String::from_utf8_lossy(&output.stderr))).into());
        }

        let sum = String::from_utf8_lossy(&output.stdout).trim().to_owned();
        Ok(Self { path: path.to_owned(), sum, install_path })
    }

    /// Returns whether the host has this binary.
    pub(crate) fn is_on(&self, inspection: &Inspection) -> bool {
        inspection.binaries.get(&self.install_path) == Some(&self.sum)
    }

    /// Returns whether the host lacks this binary and can run it.
    pub(crate) fn needs_upload(&self, inspection: &Inspection) -> bool {
        inspection.has_same_architecture() && !self.is_on(inspection)
    }

    /// Copies an etcd binary or tool to `VERSION/NAME` in `dir`. Later commands need exactly this version to
    /// restore backups and to add hosts, even after a package upgrade has replaced the original.
    pub(crate) async fn keep_copy(&self, dir: &Path) -> Result<()> {
        let Ok(name) = Path::new(&self.install_path).strip_prefix(ETCD_BINARY_DIR) else {
            return Ok(());
        };

        let copy = dir.join(name);
        let is_file = copy.symlink_metadata().is_ok_and(|meta| meta.is_file());
        if is_file && Self::read(&copy, String::new()).await?.sum == self.sum {
            return Ok(());
        }

        let new = copy.with_extension("new");
        files::remove(&new)?;
        self.copy_or_link(&new)
            .map_err(|error| FileError::io("creating", &new, error))?;
        Ok(files::rename(&new, &copy)?)
    }

    fn copy_or_link(&self, target: &Path) -> io::Result<()> {
        if let Some(parent) = target.parent() {
            fs::create_dir_all(parent)?;
        }

        let original = self.path.canonicalize()?;
        fs::copy(&original, target)?;
        if access(target, Access::EXEC_OK).is_ok() {
            return fs::File::open(target)?.sync_all();
        }

        // The file system is mounted with noexec.
        fs::remove_file(target)?;
        symlink(original, target)
    }

    /// Uploads the binary.
    pub(crate) async fn put(&self, host: &HostSpec) -> Result<()> {
        let Self { path, sum, install_path } = self;
        let file = tokio::fs::File::open(path)
            .await
            .map_err(|error| FileError::io("reading", path, error))?;

        ssh::run(host, &["put", install_path, sum], BufReader::with_capacity(1 << 20, file))
            .await
            .map(drop)
    }
}
