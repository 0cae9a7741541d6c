//! Tries the first member of a new or restored cluster, before anything is created or retired.

use std::fs;

use jiff::Timestamp;
use quorate_plan::{
    MemberTemplate, SecurityRecord, TrialError, World,
    configuration::{self, ConfigurationRecord, MemberConfig},
    security::desired_listeners,
    seed::{self, Next, Seed},
};
use quorate_util::files;

use super::{
    Members, binaries::Binaries, cluster_dir::ClusterDir, spec::effective_spec, state::RecordFile,
    work_dir::WorkDir,
};

/// Runs the trials that the planner asks for, and returns the first member of restored data.
pub(crate) async fn try_seed(
    world: &World,
    trial: impl AsyncFn(&MemberConfig) -> Result<(), TrialError>,
) -> Result<Seed, TrialError> {
    let mut trials = Vec::new();
    loop {
        match seed::next(world, desired_listeners(&world.desired), &trials, Timestamp::now()) {
            Next::Try(config) => trials.push(trial(&config).await),
            Next::Create(seed) => return Ok(seed),
            Next::Fail(error) => return Err(error),
        }
    }
}

/// Returns what the first member of restored data may get, in order of preference.
pub(crate) fn configs(world: &World) -> Vec<MemberConfig> {
    configuration::for_restore(world, desired_listeners(&world.desired))
}

/// Returns the template to try for a cluster in which no member of Quorate has served yet.
pub(crate) fn initial_template(record: &RecordFile) -> Result<MemberTemplate, TrialError> {
    let desired = effective_spec(record, &[], SecurityRecord::default()).map_err(TrialError::Rejected)?;
    Ok(configuration::assumed(&desired, &ConfigurationRecord::default(), desired_listeners(&desired)))
}

/// Checks that etcd serves on this machine with the spec of a cluster that has no members yet.
///
/// # Errors
/// Returns why etcd does not serve.
pub async fn try_spec(dir: &ClusterDir, binaries: &Binaries, record: &RecordFile) -> Result<(), TrialError> {
    try_template(dir, binaries, &initial_template(record)?).await
}

/// Runs the trial of a new member in `dir`, and waits for its result.
pub(crate) async fn try_template(
    dir: &ClusterDir,
    binaries: &Binaries,
    template: &MemberTemplate,
) -> Result<(), TrialError> {
    // A dry run does not create the cluster directory.
    let path = if files::exists(dir.root()).map_err(unknown)? {
        dir.trial_dir()
    } else {
        tempfile::tempdir().map_err(unknown)?.keep()
    };
    let work = WorkDir::begin_when_unlocked(path).await.map_err(unknown)?;

    // As deep as a member's directory, because a flag may name a file by a relative path.
    let working_dir = work.path().join("member");
    fs::create_dir(&working_dir).map_err(unknown)?;

    let members = Members::new(dir.clone(), binaries.clone());
    let command = members.trial_command(template, &working_dir)?;
    Box::pin(members.trials.run_to_end(&command, Some(&working_dir))).await
}

fn unknown(error: impl std::error::Error) -> TrialError {
    TrialError::Unknown(format!("cannot prepare a trial: {error}"))
}
