//! Direct access to a local cluster, through its directory.

use std::path::PathBuf;

use quorate_backup::{ClusterCredentials, Protection};
use quorate_engine::Observed;
use quorate_plan::{Member, Side, Sides};
use quorate_util::files;

use super::{ProcessPlatform, manifest, probe};
use crate::{
    access::ClusterAccess,
    backups::{BackupAccess, secrets::protection},
    error::HostsError,
    supervisor::{
        Members,
        backups::BackupsFile,
        binaries::Binaries,
        cluster_dir::ClusterDir,
        state::{RecordFile, StoredRecord},
        tls::read_password,
    },
};

impl ClusterAccess for ClusterDir {
    async fn read_record(&self) -> Result<RecordFile, HostsError> {
        Ok(self.read_stored_record().await?.file)
    }

    async fn read_stored_record(&self) -> Result<StoredRecord, HostsError> {
        let missing = || HostsError::NotFound(format!("no cluster found in {}", self.root().display()));
        files::read_yaml(&self.record())?.ok_or_else(missing)
    }

    async fn observed(&self) -> Result<Observed, HostsError> {
        Ok(probe(&ProcessPlatform::new(self.clone(), Binaries::default(), 0))?)
    }

    fn etcd(&self, Member { name, version, .. }: &Member) -> Result<PathBuf, HostsError> {
        let path = Members::new(self.clone(), Binaries::default()).program(name).ok_or_else(|| {
            HostsError::Failed(format!("the etcd process of member {name} has just exited; try again"))
        })?;

        let binaries = Binaries::at(*version, path);
        binaries
            .compatible(*version)
            .map(PathBuf::from)
            .ok_or_else(|| HostsError::Failed(binaries.missing(*version)))
    }

    fn scratch(&self) -> PathBuf {
        self.verifying()
    }

    async fn edit_backups(&self, edit: impl FnOnce(&mut BackupsFile)) -> Result<(), HostsError> {
        Ok(BackupsFile::edit(self, edit)?)
    }
}

impl BackupAccess for ClusterDir {
    async fn protection(&self) -> Result<Protection, HostsError> {
        let record =
            manifest::for_backups(self, self.read_stored_record().await?).map_err(HostsError::Refused)?;

        protection(&record, record.uid.clone(), || {
            let read = |side| ClusterCredentials::read_authorities(&self.authorities(side));
            let authorities = Sides { peer: read(Side::Peer)?, client: read(Side::Client)? };
            Ok(ClusterCredentials { authorities, password: read_password(self)? })
        })
    }
}
