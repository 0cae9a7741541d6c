//! The interface through which `quorate restore` and `quorate recover` reach a cluster.
//!
//! Unlike the requests of [`Client`](super::Client), these carry data, and must work without a reconciler.

use std::time::Duration;

use quorate_api::{BackupPolicy, BackupSource, manifest::Manifest};
use quorate_plan::{
    recovery::RecoveryInputs,
    status::{ClusterStatus, ConditionType, Reason},
};
use quorate_standalone::restorer::Purpose;

use crate::cli::ui::{exit::CommandError, timeout::Deadline};

/// How long a command without `--timeout` waits for a restored cluster in local mode or on hosts to become available.
pub(crate) const AVAILABLE_TIMEOUT: Duration = Duration::from_secs(600);

/// Returns whether a restored cluster is available, and the reconciler has updated its users and its listener.
pub(crate) fn serves_clients(status: &ClusterStatus) -> bool {
    status.holds(ConditionType::Available)
        && !matches!(status.reason(ConditionType::AuthReady), Some(Reason::Changing | Reason::NotRead))
}

/// Fails if the cluster is paused, because the planner then creates no member for the new data.
pub(crate) fn check_not_paused(is_paused: bool) -> Result<(), CommandError> {
    if is_paused {
        return Err(CommandError::failed(
            "cannot replace the data: the cluster is paused; remove spec.paused first",
        ));
    }
    Ok(())
}

/// Replaces the data of one cluster.
pub(crate) trait Restorer {
    /// Data that can replace the cluster's data.
    type Data;

    /// Whether [`Self::recovery_inputs`] leaves snapshots on this machine, which an interrupted command has to delete.
    const KEEPS_SNAPSHOTS: bool = false;

    /// Describes the cluster, without changing it.
    async fn describe(&mut self) -> Result<Subject, CommandError>;

    /// Returns the manifest's `spec.bootstrap.from`, if it applies to this restore.
    fn bootstrap(&self) -> Result<Option<Bootstrap>, CommandError> {
        Ok(None)
    }

    /// Resolves the source of a restore. Returns the data and its description for the prompt.
    async fn find(&mut self, from: BackupSource) -> Result<(Self::Data, String), CommandError>;

    /// Makes the checks that precede the loading of `data`, and prints what a restore would do. Changes nothing.
    async fn preview(
        &self,
        data: Self::Data,
        purpose: Purpose,
        deadline: Deadline,
    ) -> Result<(), CommandError>;

    /// Observes the survivors, or only the member `named`, and the backup store.
    async fn recovery_inputs(
        &mut self,
        named: Option<&str>,
    ) -> Result<RecoveryInputs<Self::Data>, CommandError>;

    /// Replaces the cluster's data and prints the result. The deadline never interrupts the switch to the new data.
    async fn replace(
        self,
        data: Self::Data,
        purpose: Purpose,
        deadline: Deadline,
    ) -> Result<(), CommandError>;
}

/// The cluster whose data is to be replaced.
pub(crate) struct Subject {
    /// The cluster's name in a backup store.
    pub owner: String,
    /// The cluster's name and location, for messages.
    pub label: String,
    pub policy: Option<BackupPolicy>,
    pub migrating: bool,
    /// What happens to the current data, or `None` if the cluster is new.
    pub current_data: Option<&'static str>,
    /// A warning that is printed even if the prompt is skipped.
    pub warning: Option<String>,
}

/// The `spec.bootstrap.from` of a manifest.
#[derive(Clone)]
pub(crate) struct Bootstrap {
    pub from: BackupSource,
    /// Whether the cluster does not exist yet.
    pub is_new: bool,
}

impl Bootstrap {
    pub(crate) fn from_manifest(manifest: &Manifest, is_new: bool) -> Option<Self> {
        Some(Self { from: manifest.spec.source()?.clone(), is_new })
    }
}
