//! Direct access to a local cluster, through its directory.

use std::path::PathBuf;

use quorate_backup::{ClusterCredentials, Protection};
use quorate_pki::Password;
use quorate_plan::{Member, Side, Sides, status::ClusterStatus};
use quorate_reconciler::Observed;
use quorate_util::files;

use super::{LocalPlatform, manifest};
use crate::{
    access::ClusterAccess,
    backups::{BackupAccess, secrets::protection},
    error::HostsError,
    supervisor::{
        Members, backups::BackupsFile, binaries::Binaries, cluster_dir::ClusterDir, state::RecordFile,
        tls::read_password,
    },
};

impl ClusterAccess for ClusterDir {
    async fn read_record(&self) -> Result<RecordFile, HostsError> {
        let missing = || HostsError::NotFound(format!("no cluster found in {}", self.root().display()));
        files::read_yaml(&self.record())?.ok_or_else(missing)
    }

    async fn observed(&self) -> Result<Observed, HostsError> {
        Ok(LocalPlatform::new(self.clone(), Binaries::default(), 0).probe()?)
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
        let record = manifest::for_backups(self, self.read_record().await?).map_err(HostsError::Refused)?;

        let protection = protection(&record, record.uid.clone(), || {
            let read = |side| ClusterCredentials::read_authorities(&self.authorities(side));
            let authorities = Sides { peer: read(Side::Peer)?, client: read(Side::Client)? };
            let status: Option<ClusterStatus> = files::read_yaml(&self.status())?;
            Ok(ClusterCredentials {
                authorities,
                is_managed: status.as_ref().map(ClusterStatus::managed_cas).unwrap_or_default(),
                password: read_password(self)?,
                cluster_uid: Some(record.uid.clone()),
            })
        })?;

        let path = self.digest_key();
        if protection.encoding.encrypts() {
            files::create_private_for_owner(&path, Password::generate().reveal())?;
        }
        Ok(Protection { key: files::read(&path)?, ..protection })
    }

    async fn published_status(&self) -> Result<Option<ClusterStatus>, HostsError> {
        Ok(files::read_yaml(&self.status())?)
    }
}
