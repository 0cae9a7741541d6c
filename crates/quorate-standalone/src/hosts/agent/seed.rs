//! Prepares restored data next to this host's member. The data takes effect only when the cluster state lists
//! the seed member.

use std::{
    io::{self, SeekFrom},
    path::{Path, PathBuf},
};

use quorate_backup::{self as backup, EtcdBinaries, Restored, Seed};
use quorate_plan::{EtcdVersion, MemberName, reading::Reading, recovery::Finding};
use quorate_util::files::{self, FileError};
use tokio::{
    fs::OpenOptions,
    io::{AsyncSeekExt, AsyncWriteExt},
};

use super::Agent;
use crate::{
    error::{HostsError, Result},
    hosts::protocol::SeedOrder,
    supervisor::{binaries::Binaries, survivor, work_dir::WorkDir},
};

impl Agent {
    fn snapshot(&self) -> PathBuf {
        self.dir.seeds().join("snapshot.db")
    }

    fn etcd_binaries(&self, version: EtcdVersion) -> Result<EtcdBinaries> {
        let binaries = Binaries::installed(&self.binary_dir);
        let etcd = binaries
            .compatible(version)
            .ok_or_else(|| HostsError::Failed(binaries.missing(version)))?;
        Ok(EtcdBinaries::locate(etcd)?)
    }

    /// Stores one part of an uploaded snapshot. Each part is synced immediately, so that the member's own
    /// writes do not queue behind a large flush.
    pub(super) async fn receive(&self, offset: u64, part: &[u8]) -> Result<()> {
        if offset == 0 {
            WorkDir::begin(self.dir.seeds())?.keep();
        }

        let path = self.snapshot();
        let written = write_part(&path, offset, part)
            .await
            .map_err(|error| FileError::io("writing", &path, error).into());

        // The snapshot must not use up the disk space that the member needs.
        let result = written.and(self.check_disk_space());
        if result.is_err() {
            let _ = files::remove(&path);
        }
        result
    }

    /// Creates the snapshot from the member's data directory, and describes the data. The member is stopped during the
    /// operation.
    pub(super) async fn examine(&self, name: &MemberName) -> Result<Reading<Finding>> {
        let _working = self.working.lock().await;
        let (dir, file) = self.members.member(self.check_own_member(name)?)?;

        let snapshot = self.take_snapshot(name).await;
        Ok(survivor::assess(&dir.data(), file.version.minor(), snapshot).await)
    }

    async fn take_snapshot(&self, name: &MemberName) -> Result<i64> {
        let (dir, file) = self.members.member(self.check_own_member(name)?)?;
        let binaries = self.etcd_binaries(file.version)?;
        let work = WorkDir::begin(self.dir.seeds())?;

        self.members.stop_process(name).await?;
        let saved = backup::salvage(&binaries, &dir.data(), work.path(), &|_, _, _| {}).await?;
        files::rename(&saved.file, &self.snapshot())?;
        work.keep();
        Ok(saved.revision)
    }

    pub(super) async fn seed(&self, order: &SeedOrder) -> Result<Restored> {
        let SeedOrder { name, version, peer_url, token, highest_revision, clients } = order;
        backup::check(&self.snapshot()).await?;

        let work = WorkDir::begin(self.dir.seeds().join(&name.0))?;
        let seed = Seed { name, peer_url, token, dir: work.path() };
        let binaries = self.etcd_binaries(*version)?;
        let result =
            backup::restore(clients.clone(), &binaries, &self.snapshot(), &seed, *highest_revision).await;
        files::remove(&self.snapshot())?;

        let restored = result?;
        work.keep();
        Ok(restored)
    }
}

async fn write_part(path: &Path, offset: u64, part: &[u8]) -> io::Result<()> {
    let mut file = OpenOptions::new()
        .write(true)
        .create(offset == 0)
        .mode(0o600)
        .open(path)
        .await?;

    file.seek(SeekFrom::Start(offset)).await?;
    file.write_all(part).await?;
    file.flush().await?;
    file.sync_data().await
}
