//! Direct access to a cluster in local mode or on hosts, for work that is the same on both, such as a backup.

use std::path::PathBuf;

use quorate_api::BackupStore;
use quorate_engine::Observed;
use quorate_plan::{CLOCKS_DIFFER, Incarnation, World};
use quorate_util::files;

use crate::{
    hosts::{
        ChangeRequest, HostsError,
        admin::{self, Admin},
    },
    process::{
        self, Members, ProcessPlatform,
        backups::BackupsFile,
        binaries::Binaries,
        cluster_dir::ClusterDir,
        state::{RecordFile, StoredRecord},
        work_dir,
    },
};

/// Access to a cluster whose members are reachable from this machine.
pub trait ClusterAccess {
    /// Returns the cluster record, which includes the accepted spec.
    fn read_record(&self) -> impl Future<Output = Result<RecordFile, HostsError>>;

    /// Like [`Self::read_record`], with the fields that [`RecordFile`] lacks.
    fn read_stored_record(&self) -> impl Future<Output = Result<StoredRecord, HostsError>> {
        async { Ok(self.read_record().await?.into()) }
    }

    /// Observes the cluster without changing it.
    fn observed(&self) -> impl Future<Output = Result<Observed, HostsError>>;

    /// Returns the path of a local etcd binary with the version that `member` runs, or else with another patch
    /// release of its minor version.
    ///
    /// # Errors
    /// Returns an error if no such binary is known.
    fn etcd(&self, member: &Incarnation) -> Result<PathBuf, HostsError>;

    /// Returns the scratch directory of commands.
    fn scratch(&self) -> PathBuf;

    /// Returns the scratch directory of backups to the cluster's own store.
    fn backup_scratch(&self) -> PathBuf {
        work_dir::for_backups(&self.scratch())
    }

    /// Refuses a store that only other machines of the cluster have.
    fn check_store(&self, _store: &BackupStore) -> impl Future<Output = Result<(), HostsError>> {
        async { Ok(()) }
    }

    /// Updates the stored backup status.
    fn edit_backups(
        &self,
        edit: impl FnOnce(&mut BackupsFile),
    ) -> impl Future<Output = Result<(), HostsError>>;
}

/// Explains why no member responds to this machine, if its clock differs from those of all running members with TLS.
///
/// # Errors
/// Refuses in that case.
pub fn check_clock(world: &World) -> Result<(), HostsError> {
    let smallest_offset = world
        .incarnations
        .iter()
        .filter(|member| member.running() && member.client_url.starts_with("https:"))
        .filter_map(|member| member.clock_offset)
        .min_by_key(|offset| offset.abs());
    let Some(offset) = smallest_offset else {
        return Ok(());
    };

    let has_response = world.incarnations.iter().any(|member| member.report.is_some());
    if offset.abs() <= CLOCKS_DIFFER || has_response {
        return Ok(());
    }

    Err(HostsError::Refused(format!(
        "cannot connect to cluster {}: this machine's clock is {} minutes {} the hosts' clocks, which can make \
         certificates invalid; correct the clock, or run the command on a host",
        world.cluster,
        (offset.abs().as_secs() + 30) / 60,
        if offset.is_positive() { "behind" } else { "ahead of" }
    )))
}

impl ClusterAccess for ClusterDir {
    async fn read_record(&self) -> Result<RecordFile, HostsError> {
        Ok(self.read_stored_record().await?.file)
    }

    async fn read_stored_record(&self) -> Result<StoredRecord, HostsError> {
        let missing = || HostsError::NotFound(format!("no cluster found in {}", self.root().display()));
        files::read_yaml(&self.record())?.ok_or_else(missing)
    }

    async fn observed(&self) -> Result<Observed, HostsError> {
        Ok(process::probe(&ProcessPlatform::new(self.clone(), Binaries::default(), 0))?)
    }

    fn etcd(&self, Incarnation { name, version, .. }: &Incarnation) -> Result<PathBuf, HostsError> {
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

impl ClusterAccess for Admin {
    async fn read_record(&self) -> Result<RecordFile, HostsError> {
        Ok(self.survey().await?.replica.register.cluster)
    }

    async fn read_stored_record(&self) -> Result<StoredRecord, HostsError> {
        Ok(self.survey().await?.replica.register.stored_record())
    }

    async fn observed(&self) -> Result<Observed, HostsError> {
        admin::probe(self, &self.survey().await?.replica).await
    }

    fn etcd(&self, Incarnation { version, .. }: &Incarnation) -> Result<PathBuf, HostsError> {
        self.folder.binaries().compatible(*version).map(PathBuf::from).ok_or_else(|| {
            HostsError::Failed(format!(
                "no etcd {version} binary is known for this cluster directory; add one with \
                 `quorate up --etcd PATH`, or run this command on a host"
            ))
        })
    }

    fn scratch(&self) -> PathBuf {
        self.folder.scratch()
    }

    async fn check_store(&self, store: &BackupStore) -> Result<(), HostsError> {
        self.check_share(&self.survey().await?.replica.register, store).await
    }

    async fn edit_backups(&self, edit: impl FnOnce(&mut BackupsFile)) -> Result<(), HostsError> {
        let mut backups = self.survey().await?.replica.register.backups;
        edit(&mut backups);
        self.request_change(ChangeRequest::Backups(backups)).await.map(drop)
    }
}
