//! A private etcd that holds a cluster's data as it was at an earlier point.

use std::path::{Path, PathBuf};

use quorate_etcd::MemberClient;
use quorate_util::files;

use super::origin::{Origin, RestoreError};
use crate::{
    OnProgress,
    etcd::temporary::{EtcdBinaries, TemporaryEtcd, ToolError},
    restore::{check_version, start_copy},
};

/// A temporary etcd with the data of an [`Origin`], at its original revision numbers. No lease expires in it. Only
/// its last revision is certain to be readable. Dropping this value kills the process.
pub struct PastState {
    etcd: TemporaryEtcd,
    revision: i64,
    dir: PathBuf,
}

impl PastState {
    /// Fetches the backup, replays the change log up to the selected point, and starts etcd on the result. Works in
    /// the subdirectory `past` of `scratch`. Encrypted data needs [`Origin::unlock`] first.
    ///
    /// # Errors
    /// Returns an error if the data cannot be fetched or decrypted, or if etcd rejects it.
    pub async fn open(
        origin: &Origin,
        binaries: &EtcdBinaries,
        scratch: &Path,
        on_progress: OnProgress<'_>,
    ) -> Result<Self, RestoreError> {
        let dir = scratch.join("past");
        let fetched = dir.join("fetched");
        files::create_empty_dir(&dir)?;
        files::create_empty_dir(&fetched)?;
        let file = origin.fetch(binaries, &fetched, on_progress).await?.file;

        on_progress("opening", 0, 0);
        check_version(binaries, &file).await?;
        let etcd = start_copy(binaries, &file, &dir, &[]).await?;
        files::remove_dir(&fetched)?;

        let revision = etcd.report().await.map_err(ToolError::from)?.revision;
        Ok(Self { etcd, revision, dir })
    }

    /// Returns a client that can read all keys, even if the data has authentication enabled.
    pub fn client(&self) -> &MemberClient {
        self.etcd.client()
    }

    /// Returns the revision of the data.
    pub fn revision(&self) -> i64 {
        self.revision
    }

    /// Stops etcd and deletes its data.
    ///
    /// # Errors
    /// Returns an error if the files cannot be deleted.
    pub async fn stop(self) -> Result<(), ToolError> {
        self.etcd.stop().await?;
        Ok(files::remove_dir(&self.dir)?)
    }
}
