//! Direct access to a cluster in local mode or on hosts, for work that is the same on both, such as a backup.

use std::path::PathBuf;

use quorate_api::BackupStore;
use quorate_plan::{CLOCKS_DIFFER, Member, World};
use quorate_reconciler::Observed;

use crate::{
    error::HostsError,
    supervisor::{backups::BackupsFile, state::RecordFile, work_dir},
};

/// Access to a cluster whose members are reachable from this machine.
pub trait ClusterAccess {
    /// Returns the cluster record, which includes the accepted spec.
    fn read_record(&self) -> impl Future<Output = Result<RecordFile, HostsError>>;

    /// Observes the cluster without changing it.
    fn observed(&self) -> impl Future<Output = Result<Observed, HostsError>>;

    /// Returns the path of a local etcd binary with the version that `member` runs, or else with another patch
    /// release of its minor version.
    ///
    /// # Errors
    /// Returns an error if no such binary is known.
    fn etcd(&self, member: &Member) -> Result<PathBuf, HostsError>;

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
        .members
        .iter()
        .filter(|member| member.running() && member.client_url.starts_with("https:"))
        .filter_map(|member| member.clock_offset)
        .min_by_key(|offset| offset.abs());
    let Some(offset) = smallest_offset else {
        return Ok(());
    };

    let has_response = world.members.iter().any(|member| member.report.is_some());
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
