//! Released items of `quorate::hosts`.

use std::path::PathBuf;

use quorate_api::{BackupStore, EtcdBackupSpec};
use quorate_backup::{OnProgress, Outcome, Protection};
use quorate_engine::compat::Observed;
use quorate_hosts::{
    access, backups,
    hosts::{
        HostsError,
        admin::{self, Admin},
    },
    supervisor::{backups::BackupsFile, cluster_dir::ClusterDir, state::RecordFile},
};
use quorate_plan::{
    backups::StoreCheck,
    compat::{Incarnation, World},
    restore::{Losses, Refusal},
};

/// Access to a cluster whose members are reachable from this machine.
pub trait ClusterAccess {
    /// Returns the cluster record, which includes the accepted spec.
    fn read_record(&self) -> impl Future<Output = Result<RecordFile, HostsError>>;

    /// Observes the cluster without changing it.
    fn observed(&self) -> impl Future<Output = Result<Observed, HostsError>>;

    /// Returns the path of a local etcd binary for `member`.
    ///
    /// # Errors
    /// Returns an error if no such binary is known.
    fn etcd(&self, member: &Incarnation) -> Result<PathBuf, HostsError>;

    /// Returns the scratch directory for verifying backups.
    fn scratch(&self) -> PathBuf;

    /// Updates the stored backup status.
    fn edit_backups(
        &self,
        edit: impl FnOnce(&mut BackupsFile),
    ) -> impl Future<Output = Result<(), HostsError>>;
}

/// Access to a cluster that can be backed up.
pub trait BackupAccess: ClusterAccess {
    /// Returns how the cluster's backups are compressed and encrypted.
    fn protection(&self) -> impl Future<Output = Result<Protection, HostsError>>;
}

macro_rules! implement_released {
    ($($Access:ty),+) => {$(
        impl ClusterAccess for $Access {
            async fn read_record(&self) -> Result<RecordFile, HostsError> {
                access::ClusterAccess::read_record(self).await
            }

            async fn observed(&self) -> Result<Observed, HostsError> {
                Ok((&access::ClusterAccess::observed(self).await?).into())
            }

            fn etcd(&self, member: &Incarnation) -> Result<PathBuf, HostsError> {
                access::ClusterAccess::etcd(self, &member.into())
            }

            fn scratch(&self) -> PathBuf {
                access::ClusterAccess::scratch(self)
            }

            async fn edit_backups(&self, edit: impl FnOnce(&mut BackupsFile)) -> Result<(), HostsError> {
                access::ClusterAccess::edit_backups(self, edit).await
            }
        }

        impl BackupAccess for $Access {
            async fn protection(&self) -> Result<Protection, HostsError> {
                backups::BackupAccess::protection(self).await
            }
        }
    )+};
}
implement_released!(Admin, ClusterDir);

/// Implements the current traits with the released ones.
struct Adapter<'a, T>(&'a T);

impl<T: ClusterAccess> access::ClusterAccess for Adapter<'_, T> {
    async fn read_record(&self) -> Result<RecordFile, HostsError> {
        self.0.read_record().await
    }

    async fn observed(&self) -> Result<quorate_engine::Observed, HostsError> {
        Ok((&self.0.observed().await?).into())
    }

    fn etcd(&self, member: &quorate_plan::Member) -> Result<PathBuf, HostsError> {
        self.0.etcd(&member.into())
    }

    fn scratch(&self) -> PathBuf {
        self.0.scratch()
    }

    fn backup_scratch(&self) -> PathBuf {
        self.0.scratch()
    }

    async fn edit_backups(&self, edit: impl FnOnce(&mut BackupsFile)) -> Result<(), HostsError> {
        self.0.edit_backups(edit).await
    }
}

impl<T: BackupAccess> backups::BackupAccess for Adapter<'_, T> {
    async fn protection(&self) -> Result<Protection, HostsError> {
        self.0.protection().await
    }
}

/// Backs up a cluster and saves a success for its status. Calls `warn` if the outcome cannot be saved.
///
/// # Errors
/// Returns an error if no backup was stored or its verification failed.
pub async fn back_up(
    cluster: &impl BackupAccess,
    spec: &EtcdBackupSpec,
    on_progress: OnProgress<'_>,
    warn: &dyn Fn(&str),
) -> Result<Outcome, HostsError> {
    backups::back_up(&Adapter(cluster), spec, on_progress, warn).await
}

/// Checks what a backup store can restore of a cluster.
///
/// # Errors
/// Returns an error if the cluster cannot be observed.
pub async fn check(cluster: &impl ClusterAccess, store: &BackupStore) -> Result<StoreCheck, HostsError> {
    backups::check(&Adapter(cluster), store).await
}

/// Returns the survivors and the lost voters of a cluster on hosts that can be recovered.
///
/// # Errors
/// Returns the reason why the cluster must not or cannot be recovered.
pub fn losses(world: &World) -> Result<Losses, Refusal> {
    admin::losses(&world.into())
}
