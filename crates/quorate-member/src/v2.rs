//! Finds the v2 data that keeps etcd 3.6 from starting on the data directory of a 3.5 member.
//!
//! No API or metric shows this data, so the check runs `etcdutl check v2store`, which only etcd 3.5 has.

use std::{
    io,
    path::{Path, PathBuf},
};

use quorate_plan::{
    EtcdOptions, EtcdVersion,
    evidence::{V2_DATA, exit_cause, shorten},
    version::Minor,
};
use quorate_util::{
    files::{self, FileError},
    subprocess,
};

/// The v2 data of one member.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct V2Data {
    /// Whether the newest raft snapshot has v2 keys. `--v2-deprecation=write-only-skip-check` ignores them.
    pub keys: bool,
    /// Whether the raft log has v2 requests after that snapshot. They crash etcd 3.6 regardless of its flags.
    pub requests: bool,
}

/// The reason why the check has no result.
#[derive(Debug, thiserror::Error)]
pub enum V2Error {
    /// The raft snapshots cannot be copied.
    #[error(transparent)]
    File(#[from] FileError),
    /// etcdutl cannot be started.
    #[error("cannot run {}: {}", .0.display(), .1)]
    Start(PathBuf, #[source] io::Error),
    /// etcdutl printed no verdict.
    #[error("cannot check for v2 data: {0}")]
    Failed(String),
}

/// The check of one member before its cluster is upgraded from 3.5.
#[derive(Debug)]
pub struct Precheck {
    etcdutl: PathBuf,
    data: PathBuf,
    ignores_keys: bool,
}

impl Precheck {
    /// Returns the check for a member that runs the binary `etcd`, or `None` if its version needs none.
    pub fn new(version: EtcdVersion, options: &EtcdOptions, etcd: &Path, data: PathBuf) -> Option<Self> {
        if version.minor() != Minor::V3_5 {
            return None;
        }

        let ignores_keys = options
            .extra_args
            .get("v2-deprecation")
            .is_some_and(|stage| stage == "write-only-skip-check");
        Some(Self { etcdutl: etcd.with_file_name("etcdutl"), data, ignores_keys })
    }

    /// Returns why the upgrade must wait. A check without a verdict is no obstacle, because an upgrade that fails
    /// stops at the first member anyway.
    pub(crate) async fn obstacle(&self, scratch: &Path) -> Option<&'static str> {
        let v2_data = match check(&self.etcdutl, &self.data, scratch).await {
            Ok(v2_data) => v2_data,
            Err(error) => {
                tracing::warn!(%error, "skipped the check for v2 data");
                return None;
            }
        };

        let blocks_upgrade = v2_data.requests || (v2_data.keys && !self.ignores_keys);
        blocks_upgrade.then_some(V2_DATA)
    }
}

/// Checks a data directory, which may be in use. `scratch` is a directory that this function creates and deletes.
///
/// # Errors
/// Fails if `etcdutl` is not that of etcd 3.5, or if the data is unreadable.
pub async fn check(etcdutl: &Path, data: &Path, scratch: &Path) -> Result<V2Data, V2Error> {
    let result = check_copy(etcdutl, data, scratch).await;
    files::remove_dir(scratch)?;
    result
}

/// etcdutl only reads the log, but it cleans up the snapshot directory, where it would delete the file of a
/// running defragmentation. It therefore gets a copy of the raft snapshots, which do not include the database.
async fn check_copy(etcdutl: &Path, data: &Path, scratch: &Path) -> Result<V2Data, V2Error> {
    let snapshots = data.join("member/snap");
    let copies = scratch.join("member/snap");
    files::create_empty_dir(&copies)?;

    for name in files::names(&snapshots)? {
        let path = snapshots.join(&name);
        if path.extension().is_some_and(|extension| extension == "snap") {
            let copied = tokio::fs::copy(&path, copies.join(name)).await;
            copied.map_err(|error| FileError::io("copying", &path, error))?;
        }
    }

    let mut command = subprocess::command(etcdutl, &[]);
    command
        .args(["check", "v2store", "--data-dir"])
        .arg(scratch)
        .arg("--wal-dir")
        .arg(data.join("member/wal"));
    let output = command.kill_on_drop(true).output().await;
    let output = output.map_err(|error| V2Error::Start(etcdutl.to_owned(), error))?;

    let errors = String::from_utf8_lossy(&output.stderr);
    let verdict = errors.lines().find(|line| line.starts_with("Error: detected custom"));
    match verdict {
        Some(line) => Ok(V2Data { keys: line.contains("v2store"), requests: line.contains("WAL") }),
        None if output.status.success() => Ok(V2Data { keys: false, requests: false }),
        None => Err(V2Error::Failed(shorten(exit_cause(&errors).unwrap_or("etcdutl printed nothing")))),
    }
}
