//! Observes the data of a stopped member for a recovery.

use std::{fmt::Display, path::Path};

use quorate_member::damage::{Inspection, committed_index};
use quorate_plan::{
    Contents,
    evidence::Integrity,
    reading::Reading,
    recovery::{Finding, Position},
    version::Minor,
};

/// Describes a data directory after the attempt to take a snapshot of it. `snapshot` holds the revision.
///
/// The error of that attempt proves nothing, because etcd and its tools also fail on a full disk or without memory.
pub(crate) async fn assess(
    data: &Path,
    minor: Minor,
    snapshot: Result<i64, impl Display>,
) -> Reading<Finding> {
    let error = match snapshot {
        Ok(revision) => {
            let raft_index = committed_index(data, minor).await;
            return Reading::Current(Finding::Usable(Position { revision: Some(revision), raft_index }));
        }
        Err(error) => error.to_string(),
    };

    // Any other damage leaves the database, from which a snapshot can be taken.
    if Inspection::start(data, minor).finish().await == Contents::Inspected(Integrity::CorruptDatabase) {
        return Reading::Current(Finding::Damaged(format!("its database file is corrupt ({error})")));
    }
    Reading::Failed(error)
}
