//! `quorate down` in local mode: stops the members, and deletes their data only with `--wipe`.

#![deny(clippy::disallowed_methods)]

use std::{ops::ControlFlow, time::Duration};

use jiff::Timestamp;
use quorate_standalone::{
    local::{restore, setup},
    supervisor::{
        Members,
        binaries::Binaries,
        cluster_dir::ClusterDir,
        lock::{Lock, LockError},
        own_files, requests,
        state::RecordFile,
    },
};
use quorate_util::files::{self, FileError};

use super::backup::restore::confirm;
use crate::cli::{
    Dir,
    ui::{
        exit::{self, CommandError},
        timeout::{Deadline, poll_until},
    },
};

/// How long to wait for `quorate up` to stop its members. Each of up to nine may use its full grace period.
const STOP_TIMEOUT: Duration = Duration::from_secs(120);
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// The warning shown before members are stopped during a migration.
pub(crate) const DURING_MIGRATION: &str = "a migration is in progress: these members vote in the source \
                                           cluster, which may lose quorum; run `quorate join abandon` first \
                                           to remove them";

pub(crate) async fn run(dir: &Dir, wipe: bool, yes: bool) -> Result<(), CommandError> {
    let cluster_dir = ClusterDir::new(&dir.dir);
    if !own_files::has_cluster(&cluster_dir)? {
        // This command has no -n.
        let root = cluster_dir.root().display();
        let message = format!("no cluster found in {root}; specify the cluster directory with --dir");
        return Err(CommandError::new(exit::ExitCode::NotFound, message));
    }
    if wipe {
        let mut warning =
            format!("all members in {} and their data will be DELETED", cluster_dir.root().display());
        if is_migrating(&cluster_dir)? {
            warning = format!("{warning}\n{DURING_MIGRATION}");
        }
        confirm(&warning, yes)?;
    }

    if Lock::is_held(&cluster_dir) {
        requests::write_request(&cluster_dir.down_request(), Timestamp::now())?;
    }
    let _lock = take_lock(&cluster_dir).await?;

    // If `quorate up` was killed, its members are still running.
    Members::new(cluster_dir.clone(), Binaries::default()).stop_all().await?;
    restore::clear_abandoned(&cluster_dir);

    if wipe {
        setup::wipe(&cluster_dir)?;
        return exit::print("stopped all members and deleted their data; cluster.yaml was kept\n");
    }
    exit::print("stopped all members and kept their data; run `quorate up` to start them again\n")
}

fn is_migrating(dir: &ClusterDir) -> Result<bool, FileError> {
    match files::read_yaml::<RecordFile>(&dir.record()) {
        // Deleting the cluster is the last remedy for a damaged record.
        Err(FileError::Content { .. }) => Ok(false),
        read => Ok(read?.is_some_and(|file| file.record.open_join().is_some())),
    }
}

async fn take_lock(dir: &ClusterDir) -> Result<Lock, CommandError> {
    let take = async || match Lock::take(dir) {
        Err(LockError::Held { .. }) => {
            Ok(ControlFlow::Continue("`quorate up` has not exited; check its log".into()))
        }
        result => Ok(ControlFlow::Break(result?)),
    };
    poll_until(Deadline::after(STOP_TIMEOUT), POLL_INTERVAL, take).await
}
