//! Uploads a binary to a host.

use std::{
    fs, io,
    path::{Path, PathBuf},
};

use quorate_api::manifest::hosts::HostSpec;
use quorate_util::files::FileError;
use tokio::{io::BufReader, process::Command};

use super::{Inspection, ssh};
use crate::hosts::error::{HostsError, Result};

/// A local binary and its installation path on the hosts.
pub(super) struct Program {
    path: PathBuf,
    /// The CRC and size as printed by `cksum`. They distinguish builds and detect a truncated copy, and SSH
    /// provides integrity. A SHA-256 of all binaries would take seconds on each host at every `up`.
    sum: String,
    pub place: String,
}

impl Program {
    pub async fn read(path: &Path, place: String) -> Result<Self> {
        let failed = |error| FileError::io("reading", path, error);
        let file = fs::File::open(path).map_err(failed)?;
        let output = Command::new("cksum").stdin(file).output().await;
        let output = output.map_err(|error| HostsError::Failed(format!("cannot run cksum: {error}")))?;
        if !output.status.success() {
            return Err(failed(io::Error::other(String::from_utf8_lossy(&output.stderr))).into());
        }
        let sum = String::from_utf8_lossy(&output.stdout).trim().to_owned();
        Ok(Self { path: path.to_owned(), sum, place })
    }

    /// Uploads the binary unless the host already has it.
    pub async fn put(&self, host: &HostSpec, found: &Inspection, report: &dyn Fn(&str)) -> Result<()> {
        let Self { path, sum, place } = self;
        if found.programs.get(place) == Some(sum) {
            return Ok(());
        }
        report(&format!("installing {place} on {}", host.name));
        let file =
            tokio::fs::File::open(path).await.map_err(|error| FileError::io("reading", path, error))?;
        ssh::run(host, &["put", place, sum], BufReader::with_capacity(1 << 20, file)).await.map(drop)
    }
}
