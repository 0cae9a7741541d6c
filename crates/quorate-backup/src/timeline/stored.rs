//! A timeline with the facts that the store has recorded since 08effe3.

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::{Deref, DerefMut},
};

use jiff::Timestamp;
use serde::{Deserialize, Serialize};

use super::{Backup, Declaration, Header, Intent, Timeline};
use crate::{
    layout::BackupLocation,
    log::{Mark, Revision},
    schedule::is_future,
};

/// The contents of `timeline.json`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct StoredHeader {
    #[serde(flatten)]
    pub header: Header,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub declaration: Option<Declaration>,
}

/// The fields of `manifest.json` that [`Manifest`](crate::layout::Manifest) lacks.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct BackupFacts {
    /// Whether a second member had the same hash as the member that sent the snapshot.
    pub confirmed: bool,
    /// The number of keys just before the snapshot.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub keys: Option<i64>,
    /// The retention period that this backup applied to the older ones.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub retention: Option<String>,
    /// When an extra backup expires. Other backups have no such time.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub expires: Option<Timestamp>,
    /// The end of the change log, if the cluster still had the history from there. The log then has no gap before
    /// this backup, unless a segment is lost.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) logged: Option<i64>,
    /// A copy of `timeline.json`, which is written once, and so is the first object that a lifecycle rule archives.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) timeline: Option<StoredHeader>,
}

/// The contents of `keep.json`, which exempts a backup from retention.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Hold {
    /// The user's reason.
    pub reason: Option<String>,
}

/// What is known of a backup besides its [`Backup`].
#[derive(Debug, Clone, Default)]
pub struct BackupDetails {
    /// The facts in the manifest.
    pub facts: BackupFacts,
    /// Whether a part of the backup is in an archive tier.
    pub archived: bool,
    /// The exemption from retention.
    pub hold: Option<Hold>,
    /// Whether the last `quorate backup verify` found damage in the backup or in the change log after it.
    pub failed_audit: bool,
    /// The revision in the manifest, which is known even if the snapshot is damaged.
    pub(crate) revision: Option<i64>,
    /// The size of the snapshot after decoding.
    pub(crate) plain_size: u64,
}

/// Everything that was loaded of one timeline.
#[derive(Debug, Clone)]
pub struct StoredTimeline {
    /// The fields that 08effe3 has.
    pub timeline: Timeline,
    /// The declaration, which the timelines of releases up to 08effe3 lack.
    pub declaration: Option<Declaration>,
    /// The details of each backup, by its time.
    pub(crate) details: BTreeMap<Timestamp, BackupDetails>,
    /// The directories of backups that have no manifest.
    pub(crate) unfinished: Vec<BackupLocation>,
    /// The keys of the snapshots and segments in which a restore or an audit has found damage.
    pub(crate) damaged: BTreeSet<String>,
    /// The revisions of the segments that were read, without their changes.
    pub(crate) outline: Vec<Revision>,
    /// When the timeline was loaded.
    pub(crate) loaded: Timestamp,
}

impl StoredTimeline {
    /// Returns the details of one of the timeline's backups.
    pub fn details(&self, backup: &Backup) -> BackupDetails {
        self.details.get(&backup.place.time).cloned().unwrap_or_default()
    }

    /// Returns the revision of one of the timeline's backups, unless its manifest is unreadable.
    pub(crate) fn revision_of(&self, backup: &Backup) -> Option<i64> {
        match &backup.manifest {
            Ok(manifest) => Some(manifest.revision),
            Err(_) => self.details.get(&backup.place.time)?.revision,
        }
    }

    /// Puts the backups in the order of the history. Their times decide only between equal revisions, and in a timeline
    /// without a header, which can contain a rollback.
    pub(crate) fn sort_backups(&mut self) {
        self.backups.sort_by_key(|backup| backup.place.time);
        if self.header.is_none() {
            return;
        }

        let mut keyed = Vec::new();
        let mut revision = None;
        for backup in std::mem::take(&mut self.backups) {
            // A backup with an unreadable manifest stays behind the backup before it.
            revision = self.revision_of(&backup).or(revision);
            let is_past = !is_future(backup.place.time, self.loaded);
            keyed.push(((revision, is_past), backup));
        }

        keyed.sort_by_key(|(key, _)| *key);
        self.backups = keyed.into_iter().map(|(_, backup)| backup).collect();
    }

    /// Treats the snapshots and segments in which damage was found as lost.
    pub fn exclude_damaged(&mut self) {
        self.exclude(&self.damaged.clone());
    }

    /// Treats the snapshots and segments with these keys as lost.
    pub(crate) fn exclude(&mut self, keys: &BTreeSet<String>) {
        if keys.is_empty() {
            return;
        }

        for backup in &mut self.backups {
            if backup.manifest.is_ok() && keys.contains(&backup.place.snapshot()) {
                backup.manifest =
                    Err(format!("the backup of {:.3} is damaged or archived", backup.place.time));
            }
        }

        let log = &mut self.timeline.log;
        // The name of a segment still shows how far the cluster had come.
        let lost = log.segments.extract_if(.., |name| keys.contains(&name.key()));
        log.marks.extend(lost.map(|name| Mark { revision: name.last, time: name.time }));
    }

    /// Makes the timeline a drill, whatever its header declares.
    pub(crate) fn set_aside(&mut self) {
        self.declaration = Some(Declaration { intent: Intent::Drill, supersedes: Vec::new() });
    }

    /// Returns the purpose of the timeline, if it was recorded.
    pub fn intent(&self) -> Option<Intent> {
        self.declaration.as_ref().map(|declaration| declaration.intent)
    }

    /// Describes where the timeline's data came from, and for which purpose.
    pub fn declared_origin(&self) -> String {
        match (self.intent(), self.lineage().replaces) {
            (Some(Intent::Drill), _) => format!("drill, {}", self.origin()),
            (Some(Intent::Successor), None) => format!("successor, {}", self.origin()),
            _ => self.origin(),
        }
    }

    /// Returns whether the timeline has data, and not all of its backups are archived.
    pub fn has_online_data(&self) -> bool {
        let is_archived = !self.backups.is_empty() && self.details.values().all(|details| details.archived);
        !self.is_empty() && !is_archived
    }

    /// Drops what a restore of `revision` does not need, and requires the change log to reach that revision.
    pub fn end_at(&mut self, revision: i64) {
        self.backups
            .retain(|backup| backup.usable().is_some_and(|manifest| manifest.highest_revision <= revision));
        self.log.segments.retain(|name| name.first <= revision);
        self.log.marks = vec![Mark { revision, ..Mark::FIRST }];
    }

    pub(crate) fn stored_header(&self) -> Option<StoredHeader> {
        self.header
            .map(|header| StoredHeader { header, declaration: self.declaration.clone() })
    }

    /// Describes what tells the timeline from others: its origin, its time range and its key count.
    pub(crate) fn summary(&self) -> String {
        let ranges = self.ranges();
        let range = match (ranges.first(), ranges.last()) {
            (Some(first), Some(last)) => format!("from {:.0} up to {}", first.from.time, last.until),
            _ => "no usable backup".to_owned(),
        };

        let keys = self.usable().next_back().and_then(|(backup, manifest)| {
            let count = self.details(backup).facts.keys?;
            Some(format!(", key count {count} at revision {}", manifest.revision))
        });

        format!("{} ({}, {range}{})", self.id, self.declared_origin(), keys.unwrap_or_default())
    }
}

impl From<Timeline> for StoredTimeline {
    fn from(timeline: Timeline) -> Self {
        Self {
            timeline,
            declaration: None,
            details: BTreeMap::new(),
            unfinished: Vec::new(),
            damaged: BTreeSet::new(),
            outline: Vec::new(),
            loaded: Timestamp::MAX,
        }
    }
}

impl Deref for StoredTimeline {
    type Target = Timeline;

    fn deref(&self) -> &Timeline {
        &self.timeline
    }
}

impl DerefMut for StoredTimeline {
    fn deref_mut(&mut self) -> &mut Timeline {
        &mut self.timeline
    }
}
