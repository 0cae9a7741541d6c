//! Reads the end of a member's logs, in local mode and on hosts.

use std::{
    fs::{self, File},
    io::{self, Read, Seek, SeekFrom},
    path::Path,
};

use quorate_util::files::FileError;
use serde::{Deserialize, Serialize};

use crate::supervisor::cluster_dir::MemberDir;

/// How many bytes are read from the end of a log. As JSON, they must fit into an agent's response.
pub const LIMIT: usize = 1 << 20;

/// A log file in a member's directory.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum MemberLog {
    /// See [`MemberDir::log`].
    Etcd,
    /// See [`MemberDir::stderr`].
    Stderr,
}

impl MemberLog {
    /// All logs of a member.
    pub const ALL: [Self; 2] = [Self::Etcd, Self::Stderr];

    /// Returns the name of the file.
    pub fn file_name(self) -> &'static str {
        match self {
            Self::Etcd => "etcd.log",
            Self::Stderr => "stderr.log",
        }
    }

    /// Returns the end of this log.
    ///
    /// # Errors
    /// See [`tail`].
    pub fn read(self, member: &MemberDir) -> Result<String, FileError> {
        tail(&member.root().join(self.file_name()))
    }
}

/// Returns the last [`LIMIT`] bytes of a file. The first line may be incomplete.
///
/// # Errors
/// Returns an error if the file cannot be read or is not a regular file.
pub fn tail(path: &Path) -> Result<String, FileError> {
    read_tail(path).map_err(|error| FileError::io("reading", path, error))
}

fn read_tail(path: &Path) -> io::Result<String> {
    // Reading a pipe or a terminal would block, and would take the data from its real reader.
    if !fs::metadata(path)?.is_file() {
        return Err(io::Error::other("not a regular file"));
    }

    let mut file = File::open(path)?;
    let start = file.metadata()?.len().saturating_sub(LIMIT as u64);
    file.seek(SeekFrom::Start(start))?;

    let mut bytes = Vec::new();
    file.take(LIMIT as u64).read_to_end(&mut bytes)?;
    Ok(String::from_utf8_lossy(&bytes).into_owned())
}
