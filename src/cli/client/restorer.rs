//! The interface through which `quorate restore` and `quorate recover` reach a cluster.
//!
//! Unlike the requests of [`Client`](super::Client), these carry data, and must work without a reconciler.

use futures::future::OptionFuture;
use quorate_api::{BackupPolicy, BackupSource};
use quorate_hosts::hosts::{access::ClusterAccess, backups::check};
use quorate_plan as plan;
use quorate_plan::{
    MemberName, World,
    backups::VerifiedBackup,
    restore::{Losses, Next},
};

use crate::cli::exit::{CommandError, ExitCode};

/// Replaces the data of one cluster.
pub(in crate::cli) trait Restorer {
    /// Data that can replace the cluster's data.
    type Data;

    /// Whether [`Self::survivors`] leaves snapshots on this machine, which an interrupted command has to delete.
    const KEEPS_SNAPSHOTS: bool = false;

    /// Describes the cluster, without changing it.
    async fn describe(&mut self) -> Result<Subject, CommandError>;

    /// Resolves the source of a restore. Returns the data and its description for the prompt.
    async fn find(&mut self, from: BackupSource) -> Result<(Self::Data, String), CommandError>;

    /// Returns the members that a recovery can start from, or only the member `named`.
    async fn survivors(&mut self, named: Option<&str>) -> Result<Survivors<Self::Data>, CommandError>;

    /// Replaces the cluster's data and prints the result.
    async fn replace(self, data: Self::Data) -> Result<(), CommandError>;
}

/// The cluster whose data is to be replaced.
pub(in crate::cli) struct Subject {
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

/// What is left of a cluster that has lost its quorum.
pub(in crate::cli) struct Survivors<Data> {
    pub candidates: Vec<Candidate<Data>>,
    /// A description of each lost member.
    pub lost: Vec<String>,
    /// The highest revision that was observed.
    pub revision: Option<i64>,
    /// The newest backup, with the range that the store can restore.
    pub backup: Option<VerifiedBackup>,
}

/// A surviving member with usable data.
pub(in crate::cli) struct Candidate<Data> {
    pub name: MemberName,
    /// How far the member's data goes, as a unit (revision or raft index) and a value.
    pub position: Option<(&'static str, i64)>,
    pub data: Data,
}

/// Returns the newest backup of a cluster in local mode or on hosts, with what its store can restore now.
pub(in crate::cli) async fn newest_backup(
    cluster: &impl ClusterAccess,
    world: World,
) -> Option<VerifiedBackup> {
    let store =
        cluster.read_record().await.ok().and_then(|record| record.spec.backup).map(|policy| policy.store);
    let checked =
        OptionFuture::from(store.as_ref().map(|store| check(cluster, store))).await.and_then(Result::ok);
    world.backups?.checked(world.record.cluster_id, checked.as_ref()).newest
}

/// Returns the planner's verdict on a recovery, with the survivors narrowed to the member `named`.
pub(in crate::cli) fn losses(world: &World, named: Option<&str>) -> Result<Losses, CommandError> {
    narrowed(plan::restore::losses(world)?, named)
}

/// Narrows the survivors to the member `named`, if that is given.
pub(in crate::cli) fn narrowed(mut losses: Losses, named: Option<&str>) -> Result<Losses, CommandError> {
    if let Some(name) = named {
        losses.survivors.retain(|member| member.0 == name);
        if losses.survivors.is_empty() {
            return Err(no_such_survivor(name));
        }
    }
    Ok(losses)
}

/// Returns the error for a `--member` that is not a survivor.
pub(in crate::cli) fn no_such_survivor(name: &str) -> CommandError {
    let message = format!("cannot recover from {name}: no member with that name has usable data");
    CommandError::new(ExitCode::NotFound, message)
}

/// Runs `load` when the planner asks for it, and returns the loaded data once the planner allows the switch.
/// `recovered` observes the cluster for a recovery, and returns `None` for a restore.
pub(in crate::cli) async fn load_until_switch<T>(
    recovered: impl AsyncFn() -> Result<Option<World>, CommandError>,
    mut load: impl AsyncFnMut() -> Result<T, CommandError>,
) -> Result<T, CommandError> {
    let mut loaded = None;
    loop {
        match (plan::restore::next(recovered().await?.as_ref(), loaded.is_some())?, loaded) {
            (Next::Switch, Some(data)) => return Ok(data),
            _ => loaded = Some(load().await?),
        }
    }
}
