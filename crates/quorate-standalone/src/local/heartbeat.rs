//! Tells how old the status of a local cluster is. The status file is written only when it changes, and a held lock does not
//! prove that `quorate up` is making progress.

use std::{fs, time::Duration};

use quorate_util::{files, threads};

use crate::supervisor::cluster_dir::ClusterDir;

/// With less free space, the members' writes leave none for the status.
const MIN_FREE_BYTES: u64 = 1 << 20;

/// Records that a reconcile pass has ended. This needs no space and no fsync. After an error, the status ages.
pub(crate) fn beat(dir: &ClusterDir) {
    let _ = fs::File::create(dir.heartbeat());
}

/// Returns the time since the last reconcile pass.
pub fn age(dir: &ClusterDir) -> Option<Duration> {
    let modified = files::metadata(&dir.heartbeat()).ok()??.modified().ok()?;
    // A clock that was set back must not make an old status look new.
    Some(modified.elapsed().unwrap_or_else(|ahead| ahead.duration()))
}

/// Describes what keeps a running `up` from writing a current status, as far as this can be seen from outside.
pub fn obstacle(dir: &ClusterDir) -> Option<String> {
    let pid = files::read(&dir.lock())
        .ok()
        .flatten()
        .and_then(|text| text.trim().parse().ok());
    let root = dir.root().display();

    if let Some(pid) = pid {
        if threads::is_suspended(pid) {
            return Some(format!("`quorate up` is suspended; resume it with `kill -CONT {pid}`"));
        }
        if threads::waits_for_disk(pid) {
            return Some(format!(
                "`quorate up` is waiting for the disk that holds {root}, which is slow or hung"
            ));
        }
    }

    let space = quorate_member::space(dir.root())?;
    if space.available < MIN_FREE_BYTES {
        return Some(format!(
            "the disk that holds {root} is full; free some space, and `quorate up` resumes"
        ));
    }

    None
}
