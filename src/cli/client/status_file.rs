//! Reads the status that `quorate up` writes in local mode.

use jiff::Timestamp;
use quorate_plan::status::{ClusterStatus, MAX_AGE, unobserved, with_age};
use quorate_standalone::{
    local::heartbeat,
    supervisor::{cluster_dir::ClusterDir, lock::Lock},
};
use quorate_util::files;

use crate::cli::{
    cluster_dir::is_unused,
    ui::exit::{CommandError, ExitCode},
};

/// Like [`read`], but shows the status as unobserved if a running `quorate up` has stopped confirming it.
pub(super) fn current(dir: &ClusterDir) -> Result<ClusterStatus, CommandError> {
    let status = read(dir)?;
    if let Some(age) = heartbeat::age(dir)
        && age > MAX_AGE
        && Lock::is_held(dir)
    {
        let cause =
            heartbeat::obstacle(dir).unwrap_or("`quorate up` makes no progress; check its log".into());
        return Ok(unobserved(Some(&status), &with_age(&cause, age), Timestamp::now()));
    }
    Ok(status)
}

/// Reads the status that `quorate up` last wrote.
pub(crate) fn read(dir: &ClusterDir) -> Result<ClusterStatus, CommandError> {
    files::read_yaml(&dir.status())?.ok_or_else(|| missing_status_error(dir))
}

fn missing_status_error(dir: &ClusterDir) -> CommandError {
    let root = quorate_util::subprocess::quoted(dir.root().display());
    if Lock::is_held(dir) {
        return CommandError::failed(match heartbeat::obstacle(dir) {
            Some(obstacle) => format!("there is no status, because {obstacle}"),
            None => format!(
                "`quorate up` is running in {root} but has not written a status yet; if this persists, check its log"
            ),
        });
    }
    if is_unused(dir) {
        return CommandError::no_cluster(dir);
    }

    let message = format!(
        "no cluster status found in {root}; start the cluster with `quorate up --dir {root}`, or specify \
         another directory with --dir"
    );
    CommandError::new(ExitCode::NotFound, message)
}
