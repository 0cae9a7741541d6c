//! Other data for a cluster, made beside the member of this host. It counts only once a register names it.

use std::{io::SeekFrom, path::PathBuf};

use quorate_backup::{self as backup, Programs, Restored, Seed};
use quorate_plan::{EtcdVersion, MemberName};
use quorate_util::files::{self, FileError};
use tokio::{
    fs::OpenOptions,
    io::{AsyncSeekExt, AsyncWriteExt},
};

use super::Agent;
use crate::{
    hosts::{
        error::{HostsError, Result},
        protocol::SeedOrder,
    },
    process::{binaries::Binaries, work::Work},
};

impl Agent {
    fn snapshot(&self) -> PathBuf {
        self.folder.seeds().join("snapshot.db")
    }

    fn programs(&self, version: EtcdVersion) -> Result<Programs> {
        let binaries = Binaries::installed(&self.programs);
        Ok(Programs::beside(
            binaries.get(version).ok_or_else(|| HostsError::Failed(binaries.missing(version)))?,
        )?)
    }

    /// Takes a part of the snapshot. Each goes to the disk at once, so that the member's own writes wait behind little.
    pub(super) async fn receive(&self, offset: u64, part: &[u8]) -> Result<()> {
        if offset == 0 {
            Work::begin(self.folder.seeds())?.keep();
        }
        let path = self.snapshot();
        let written = async {
            let mut file = OpenOptions::new().write(true).create(offset == 0).mode(0o600).open(&path).await?;
            file.seek(SeekFrom::Start(offset)).await?;
            file.write_all(part).await?;
            file.flush().await?;
            file.sync_data().await
        };
        let written = written.await.map_err(|error| FileError::io("writing", &path, error).into());
        // The room that it takes is the member's.
        written.and(self.check_room()).inspect_err(|_| _ = files::remove(&path))
    }

    /// Makes the snapshot from the member's data, and gives its revision. The member is stopped meanwhile.
    pub(super) async fn salvage(&self, name: &MemberName) -> Result<i64> {
        let _working = self.working.lock().await;
        let (folder, file) = self.members.member(self.own(name)?)?;
        let (programs, work) = (self.programs(file.version)?, Work::begin(self.folder.seeds())?);
        self.members.end_process(name).await?;
        let saved = backup::salvage(&programs, &folder.data(), work.folder(), &|_, _, _| {}).await?;
        files::rename(&saved.file, &self.snapshot())?;
        work.keep();
        Ok(saved.revision)
    }

    pub(super) async fn seed(&self, order: &SeedOrder) -> Result<Restored> {
        let SeedOrder { name, version, peer_url, token, seen } = order;
        backup::check(&self.snapshot()).await?;
        let work = Work::begin(self.folder.seeds().join(&name.0))?;
        let seed = Seed { name, peer_url, token, folder: work.folder() };
        let restored = backup::restore(&self.programs(*version)?, &self.snapshot(), &seed, *seen).await;
        files::remove(&self.snapshot())?;
        Ok(restored.inspect(|_| work.keep())?)
    }
}
