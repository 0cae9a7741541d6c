//! Timelines: the separate histories of one cluster name in a backup store. Does no I/O.
//!
//! A revision number identifies a state only within a timeline. A new timeline begins whenever a cluster starts
//! empty, is restored or recovered, or no longer has the history that the store has of it.

// Pure code: see clippy.toml.
#![deny(clippy::disallowed_macros, clippy::disallowed_methods, clippy::disallowed_types)]

mod compat;
mod complete;
mod declaration;
#[cfg(test)]
pub(crate) mod fixtures;
mod lineage;
#[cfg(test)]
mod model;
mod moment;
mod reach;
mod select;
mod stored;
mod succession;

use jiff::Timestamp;
use quorate_plan::{ClusterId, EtcdVersion};
use serde::{Deserialize, Serialize};

pub use self::{
    declaration::{Declaration, Intent, Provenance, Superseded},
    lineage::{Branch, Lineage},
    reach::{Point, Range},
    select::{Refusal, check_version, route},
    stored::{BackupDetails, BackupFacts, Hold, StoredTimeline},
    succession::is_superseded,
};
pub(crate) use self::{
    reach::Choice,
    select::{head, select},
    stored::StoredHeader,
    succession::{new_header, rivals, unrelated},
};
pub use crate::timeline_id::TimelineId;
use crate::{
    layout::{BackupLocation, Manifest},
    log::{Digests, Log},
};

/// The part of a restore request that chooses among timelines, and permits a substitute.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Selection {
    /// The timeline that the user named.
    pub timeline: Option<TimelineId>,
    /// The ID of the cluster whose data is replaced, or `None` for a new cluster.
    pub replaces: Option<ClusterId>,
    /// Whether an unreachable target may be replaced by the nearest earlier point.
    pub nearest: bool,
    /// Whether a new cluster starts empty if the store has nothing of it.
    pub optional: bool,
    /// The etcd version that will run on the restored data.
    pub version: Option<EtcdVersion>,
}

/// The contents of `timeline.json`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Header {
    /// When the store learned of the timeline: at its first backup, or just after the restore that began it.
    pub started: Timestamp,
    /// Where the timeline's data came from.
    #[serde(flatten)]
    pub lineage: Lineage,
}

/// What the store has of one timeline.
#[derive(Debug, Clone)]
pub struct Timeline {
    /// The ID of the timeline.
    pub id: TimelineId,
    /// The key of the timeline's directory.
    pub directory: String,
    /// The header, which a timeline of format 1 lacks.
    pub header: Option<Header>,
    /// The backups that were loaded, oldest first. Their revisions give the order, and not their times.
    pub backups: Vec<Backup>,
    /// The part of the change log that was loaded.
    pub log: Log,
}

/// A backup whose upload was completed.
#[derive(Debug, Clone)]
pub struct Backup {
    /// The location of the backup.
    pub place: BackupLocation,
    /// The manifest, or a description of the damage to the manifest or the snapshot.
    pub manifest: Result<Manifest, String>,
    /// The digests of the last revisions before the backup. Empty in format 1. Those of an encrypted backup are
    /// meaningful only to the cluster that took it.
    pub recent: Digests,
    /// The transformations of the snapshot, such as `zstd` and `age`.
    pub encoding: Vec<String>,
}

impl Backup {
    /// Returns the manifest, unless the backup is damaged or failed verification.
    pub fn usable(&self) -> Option<&Manifest> {
        self.manifest.as_ref().ok().filter(|manifest| !manifest.bad)
    }

    pub(crate) fn is_verified(&self) -> bool {
        self.usable().is_some_and(|manifest| manifest.verified.is_some())
    }

    /// Returns whether the backup is encrypted.
    pub fn is_encrypted(&self) -> bool {
        self.encoding.iter().any(|name| name == crate::encoding::AGE)
    }
}

impl Timeline {
    /// Returns the backups that can be restored, oldest first.
    pub fn usable(&self) -> impl DoubleEndedIterator<Item = (&Backup, &Manifest)> {
        self.backups.iter().filter_map(|backup| Some((backup, backup.usable()?)))
    }

    /// Describes where the timeline's data came from.
    pub fn origin(&self) -> String {
        let Some(Header { lineage: Lineage { parent, replaces }, .. }) = self.header else {
            return "origin unknown".to_owned();
        };

        let branch = parent.map(|Branch { timeline, revision }| match revision {
            0 => timeline.to_string(),
            _ => format!("{timeline} at revision {revision}"),
        });
        match (branch, replaces) {
            (None, None) => "no parent".to_owned(),
            (None, Some(former)) => format!("replaces {former}"),
            (Some(branch), None) => format!("copied from {branch}"),
            (Some(branch), Some(former)) if former.cluster_id == self.id.cluster_id => {
                format!("rolled back to {branch}")
            }
            (Some(branch), Some(_)) => format!("restored from {branch}"),
        }
    }

    /// Returns whether the store has no data of this timeline.
    pub fn is_empty(&self) -> bool {
        self.backups.is_empty() && self.log.segments.is_empty()
    }

    fn lineage(&self) -> Lineage {
        self.header.map(|header| header.lineage).unwrap_or_default()
    }

    /// Returns the highest revision that the store has of this timeline.
    pub(crate) fn highest_revision(&self) -> Option<i64> {
        let backups = self
            .backups
            .iter()
            .filter_map(|backup| Some(backup.manifest.as_ref().ok()?.highest_revision));
        backups.chain(self.log.segments.iter().map(|name| name.last)).max()
    }

    pub(crate) fn started(&self) -> Timestamp {
        match self.header {
            Some(header) => header.started,
            None => self.backups.first().map_or(Timestamp::MAX, |backup| backup.place.time),
        }
    }

    /// Returns the last time at which the timeline's cluster is known to have run.
    fn last_active(&self) -> Timestamp {
        let backups = self.backups.iter().map(|backup| backup.place.time);
        let started = self.header.map(|header| header.started);
        backups
            .chain(self.log.last_time())
            .chain(started)
            .max()
            .unwrap_or(Timestamp::MIN)
    }
}
