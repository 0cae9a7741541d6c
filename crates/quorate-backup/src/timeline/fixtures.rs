//! Timelines for tests.

use jiff::Timestamp;
use quorate_plan::ClusterId;

use super::{Backup, Header, Lineage, Timeline};
use crate::format::layout::{BackupLocation, Owner};

pub(crate) fn at(second: i64) -> Timestamp {
    Timestamp::from_second(1_800_000_000 + second).unwrap()
}

/// Returns a timeline with verified backups, each given by its revision and its time.
pub(crate) fn timeline(backups: &[(i64, i64)]) -> Timeline {
    let backup = |&(revision, second): &(i64, i64)| {
        let manifest = serde_json::json!({
            "format": 2, "time": at(second), "sha256": "", "size": 1, "revision": revision,
            "highestRevision": revision, "etcdVersion": "3.6.16", "clusterId": "1", "verified": at(second),
        });
        Backup::new(
            BackupLocation::new("", Owner::named("demo"), ClusterId(1), at(second)),
            Ok(serde_json::from_value(manifest).unwrap()),
        )
    };

    let header = Some(Header { started: at(0), lineage: Lineage::default(), declaration: None });
    let id = ClusterId(1).into();
    let backups = backups.iter().map(backup).collect();
    Timeline { backups, ..Timeline::new(id, "_/demo/1".into(), header) }
}
