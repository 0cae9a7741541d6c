//! `quorate down`: the members stop; their data stays unless it is to be wiped.

use std::time::Duration;

use jiff::Timestamp;

use super::{
    Dir,
    backup::restore::confirm,
    exit::{self, CommandError, ExitCode},
    status,
};
use crate::process::{
    Members,
    binaries::Binaries,
    folder::Folder,
    lock::{Lock, LockError},
    requests, setup,
};

/// How long the running `up` gets to stop its members; each of nine may take its whole grace.
const STOP_TIMEOUT: Duration = Duration::from_secs(120);
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// What people are told who stop members that have joined others.
pub(super) const DURING_A_JOIN: &str = "They are voters of the cluster that is being joined, which may lose its quorum: `quorate join abandon` takes them out first";

pub(super) async fn run(dir: &Dir, wipe: bool, yes: bool) -> Result<(), CommandError> {
    let folder = Folder::new(&dir.dir);
    if !folder.record().exists() && !folder.members().exists() {
        return Err(CommandError::no_cluster(&folder));
    }
    if wipe && status::read(&folder).is_ok_and(|status| status.join.is_some_and(|join| join.is_open())) {
        confirm(&format!("the members will be deleted with their data. {DURING_A_JOIN}"), yes)?;
    }
    if Lock::is_held(&folder) {
        requests::ask(&folder.down_request(), Timestamp::now())?;
    }
    let _lock = take_lock(&folder).await?;
    // `up` may have been killed before: then its members still run.
    Members::new(folder.clone(), Binaries::default()).stop_all().await?;
    if wipe {
        setup::wipe(&folder)?;
        return exit::print("the members are stopped and deleted with their data; cluster.yaml stays\n");
    }
    exit::print("the members are stopped; their data stays, and `quorate up` starts them again\n")
}

async fn take_lock(folder: &Folder) -> Result<Lock, CommandError> {
    let waiting = async {
        loop {
            match Lock::take(folder) {
                Err(LockError::Held { .. }) => tokio::time::sleep(POLL_INTERVAL).await,
                result => return result,
            }
        }
    };
    match tokio::time::timeout(STOP_TIMEOUT, waiting).await {
        Ok(result) => Ok(result?),
        Err(_) => {
            Err(CommandError::new(ExitCode::TimedOut, "`quorate up` did not end in time; look at its log"))
        }
    }
}
