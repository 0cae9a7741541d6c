//! Restore and recovery in local mode and on hosts. They run in the command, because no reconciler may be running.
//!
//! Each has two stages. Loading the data does not affect the cluster, so it can be canceled at any time. The switch to
//! the loaded data is one atomic operation.

mod announcement;
pub mod local;
pub mod on_hosts;

use quorate_api::validate;
use quorate_backup::{
    EtcdBinaries, Origin, RestoreError, SalvageError, ToolError, inheritance::Declared, store::StoreError,
    timeline::Intent,
};
use quorate_plan::{
    EtcdVersion, TrialError, World,
    backups::StoreCheck,
    recovery::{self, NoSuchSurvivor, StoreReading},
    restore::{self, Next, Refusal},
};
use quorate_util::files::FileError;

pub(crate) use self::announcement::Announcement;
use crate::{
    hosts::HostsError,
    local::restore::LoadError,
    supervisor::{
        SupervisorError,
        binaries::{Binaries, BinaryError},
        first_member,
        leftovers::Plan,
        state::RecordFile,
    },
};

type Result<T> = std::result::Result<T, RestorerError>;

/// Who requested a restore, and what they declared.
#[derive(Debug, Clone, Copy)]
pub enum Purpose {
    /// `quorate restore` or `quorate recover`, with the intent in its flags.
    Command(Option<Intent>),
    /// `spec.bootstrap.from`, which succeeds a history only in the store that the cluster backs up to.
    Bootstrap,
}

impl Purpose {
    /// Returns what is declared about a restore of the cluster with this record. A drill stays one when it is restored
    /// in place.
    pub fn declared(self, record: &RecordFile) -> Declared {
        let is_drill = match self {
            Self::Command(Some(Intent::Successor)) => return Declared::Supersede,
            Self::Command(requested) => requested.or(record.provenance().intent) == Some(Intent::Drill),
            Self::Bootstrap => record.spec.source().is_some_and(|from| from.drill),
        };
        if is_drill { Declared::Drill } else { Declared::Nothing }
    }

    /// Adds the intent to the record of the restored cluster. `previous` is the intent of the restore before.
    fn declare(
        self,
        record: &mut RecordFile,
        previous: Option<Intent>,
        origin: Option<&Origin>,
    ) -> Announcement {
        let (intent, requested, source) = match self {
            Self::Command(requested) => {
                let is_in_place = record.provenance().lineage.replaces.is_some();
                let default = is_in_place.then(|| Intent::in_place_after(previous));
                (requested.or(default), requested, origin)
            }
            Self::Bootstrap => {
                let drill = record.spec.source().is_some_and(|from| from.drill);
                let intent = Intent::for_bootstrap(drill, record.spec.backs_up_to_source());
                (Some(intent), None, None)
            }
        };

        record.lineage = Some(record.provenance().declaring(intent).requested(requested));
        Announcement::new(record.clone(), source)
    }
}

/// An error from a restore or a recovery.
#[derive(Debug, thiserror::Error)]
pub enum RestorerError {
    /// The planner refuses the recovery.
    #[error(transparent)]
    Refused(#[from] Refusal),
    /// The spec is invalid.
    #[error("{}", .0.iter().map(ToString::to_string).collect::<Vec<_>>().join("\n"))]
    InvalidSpec(Vec<validate::Problem>),
    /// etcd serves neither with the spec nor with the known-good configuration.
    #[error("cannot start a member for the new data, so no data was changed: {0}")]
    Trial(#[from] TrialError),
    /// The named member is not a survivor.
    #[error(transparent)]
    NoSuchSurvivor(#[from] NoSuchSurvivor),
    /// No etcd binary has the cluster's version.
    #[error("{0}")]
    MissingBinary(String),
    /// An etcd binary cannot be run.
    #[error(transparent)]
    Binary(#[from] BinaryError),
    /// etcdutl is missing.
    #[error(transparent)]
    Tool(#[from] ToolError),
    /// An agent failed, or refused a request.
    #[error(transparent)]
    Hosts(#[from] HostsError),
    /// The cluster directory or a member's process cannot be changed.
    #[error(transparent)]
    Process(#[from] SupervisorError),
    /// A file operation failed.
    #[error(transparent)]
    File(#[from] FileError),
    /// The backup store cannot be read.
    #[error(transparent)]
    Store(#[from] StoreError),
    /// The backup cannot be fetched.
    #[error(transparent)]
    Fetch(#[from] RestoreError),
    /// A survivor's data is unusable.
    #[error(transparent)]
    Salvage(#[from] SalvageError),
    /// The new member cannot be created.
    #[error(transparent)]
    Load(#[from] LoadError),
}

/// Returns the note on the credentials for the preview of a restore. Without a `plan`, they stay as they are.
pub fn preview_note(plan: Option<&Plan>) -> (String, String) {
    match plan {
        Some(plan) => plan.inheritance.note(),
        None => ("clients".to_owned(), "keep their credentials; the cluster is restored in place".to_owned()),
    }
}

/// Returns the cluster's desired etcd version.
///
/// # Errors
/// Returns an error if the spec is invalid.
pub fn desired_version(cluster: &RecordFile) -> Result<EtcdVersion> {
    let desired = validate::check(&cluster.name, &cluster.spec).map_err(RestorerError::InvalidSpec)?;
    Ok(desired.version)
}

/// Returns the etcd and etcdutl binaries of the cluster's desired version.
///
/// # Errors
/// Returns an error if the spec is invalid or a binary is missing.
pub fn etcd_binaries(cluster: &RecordFile, binaries: &Binaries) -> Result<EtcdBinaries> {
    locate(desired_version(cluster)?, binaries)
}

fn locate(version: EtcdVersion, binaries: &Binaries) -> Result<EtcdBinaries> {
    let etcd = binaries
        .get(version)
        .ok_or_else(|| RestorerError::MissingBinary(binaries.missing(version)))?;
    Ok(EtcdBinaries::locate(etcd)?)
}

/// Returns the version of the first configuration for restored data that has a binary.
fn expected_version(world: &World, binaries: &Binaries) -> Option<EtcdVersion> {
    let mut versions = first_member::configs(world).into_iter().map(|config| config.version);
    versions.find(|version| binaries.get(*version).is_some())
}

/// Returns how far the store of a cluster reaches. `check` is `None` if the cluster has no `spec.backup`.
fn store_end(world: &World, check: Option<StoreCheck>) -> Option<StoreReading> {
    let known = world.backups.as_ref().and_then(|backups| backups.newest.clone());
    recovery::store_end(check, known)
}

/// Runs `load` when the planner asks for it, and returns the loaded data once the planner allows the switch.
/// `observe_recovery` observes the cluster for a recovery, and returns `None` for a restore. It is told whether the data is
/// loaded, because only the switch needs a new observation.
async fn load_until_switch<T>(
    observe_recovery: impl AsyncFn(bool) -> Result<Option<World>>,
    mut load: impl AsyncFnMut() -> Result<T>,
) -> Result<T> {
    let mut loaded = None;
    loop {
        let world = observe_recovery(loaded.is_some()).await?;
        let next = restore::next(world.as_ref(), loaded.is_some())?;
        match (next, loaded) {
            (Next::Switch, Some(data)) => return Ok(data),
            _ => loaded = Some(load().await?),
        }
    }
}
