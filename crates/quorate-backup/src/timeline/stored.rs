//! What the store has of one timeline.

use std::collections::BTreeSet;

use jiff::Timestamp;

use super::{Backup, Branch, Declaration, Header, Intent, Lineage, TimelineId};
use crate::{
    format::layout::{BackupLocation, Manifest},
    log::{Log, Mark, Revision},
    schedule::is_future,
};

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
    /// The declaration in effect. It is that of the header, unless the timeline was set aside or named by its URL.
    pub declaration: Option<Declaration>,
    /// The directories of backups that have no manifest.
    pub(crate) unfinished: Vec<BackupLocation>,
    /// The keys of the snapshots and segments in which a restore or an audit has found damage.
    pub(crate) damaged: BTreeSet<String>,
    /// The revisions of the segments that were read, without their changes.
    pub(crate) outline: Vec<Revision>,
    /// When the timeline was loaded.
    pub(crate) loaded: Timestamp,
}

impl Timeline {
    /// Returns a timeline without backups and without a change log.
    pub(crate) fn new(id: TimelineId, directory: String, header: Option<Header>) -> Self {
        Self {
            id,
            directory,
            declaration: header.as_ref().and_then(|header| header.declaration.clone()),
            header,
            backups: Vec::new(),
            log: Log::default(),
            unfinished: Vec::new(),
            damaged: BTreeSet::new(),
            outline: Vec::new(),
            loaded: Timestamp::MAX,
        }
    }

    /// Returns the backups that can be restored, oldest first.
    pub fn usable(&self) -> impl DoubleEndedIterator<Item = (&Backup, &Manifest)> {
        self.backups.iter().filter_map(|backup| Some((backup, backup.usable()?)))
    }

    /// Describes where the timeline's data came from.
    fn origin(&self) -> String {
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
                format!("branched from {branch}")
            }
            (Some(branch), Some(_)) => format!("restored from {branch}"),
        }
    }

    /// Returns whether the store has no data of this timeline.
    pub fn is_empty(&self) -> bool {
        self.backups.is_empty() && self.log.segments.is_empty()
    }

    pub(super) fn lineage(&self) -> Lineage {
        self.header.as_ref().map(|header| header.lineage).unwrap_or_default()
    }

    /// Returns the highest revision that the store has of this timeline.
    pub(crate) fn highest_revision(&self) -> Option<i64> {
        let backups = self
            .backups
            .iter()
            .filter_map(|backup| Some(backup.checked().ok()?.highest_revision));
        backups.chain(self.log.segments.iter().map(|name| name.last)).max()
    }

    pub(crate) fn started(&self) -> Timestamp {
        match &self.header {
            Some(header) => header.started,
            None => self.backups.first().map_or(Timestamp::MAX, |backup| backup.location.time),
        }
    }

    /// Returns the last time at which the timeline's cluster is known to have run.
    pub(super) fn last_active(&self) -> Timestamp {
        let backups = self.backups.iter().map(|backup| backup.location.time);
        let started = self.header.as_ref().map(|header| header.started);
        backups
            .chain(self.log.last_time())
            .chain(started)
            .max()
            .unwrap_or(Timestamp::MIN)
    }

    /// Puts the backups in the order of the history. Their times decide only between equal revisions, and in a timeline
    /// without a header, which can contain a rollback.
    pub(crate) fn sort_backups(&mut self) {
        self.backups.sort_by_key(|backup| backup.location.time);
        if self.header.is_none() {
            return;
        }

        let mut keyed = Vec::new();
        let mut revision = None;
        for backup in std::mem::take(&mut self.backups) {
            // A backup with an unreadable manifest stays behind the backup before it.
            revision = backup.revision().or(revision);
            let is_past = !is_future(backup.location.time, self.loaded);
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
            if backup.checked().is_ok() && keys.contains(&backup.location.snapshot()) {
                backup.damage =
                    Some(format!("the backup of {:.3} is damaged or archived", backup.location.time));
            }
        }

        let log = &mut self.log;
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
        let is_archived = !self.backups.is_empty() && self.backups.iter().all(|backup| backup.archived);
        !self.is_empty() && !is_archived
    }

    /// Drops what a restore of `revision` does not need, and requires the change log to reach that revision.
    pub fn end_at(&mut self, revision: i64) {
        self.backups
            .retain(|backup| backup.usable().is_some_and(|manifest| manifest.highest_revision <= revision));
        self.log.segments.retain(|name| name.first <= revision);
        self.log.marks = vec![Mark { revision, ..Mark::FIRST }];
    }

    /// Returns the header with the declaration that is in effect.
    pub(crate) fn effective_header(&self) -> Option<Header> {
        Some(Header { declaration: self.declaration.clone(), ..self.header.clone()? })
    }

    /// Describes what tells the timeline from others: its origin, its time range and its key count.
    pub(crate) fn summary(&self) -> String {
        let ranges = self.ranges();
        let range = match (ranges.first(), ranges.last()) {
            (Some(first), Some(last)) => format!("from {:.0} up to {}", first.from.time, last.until),
            _ => "no usable backup".to_owned(),
        };

        let keys = self.usable().next_back().and_then(|(_, manifest)| {
            let count = manifest.keys?;
            Some(format!(", key count {count} at revision {}", manifest.revision))
        });

        format!("{} ({}, {range}{})", self.id, self.declared_origin(), keys.unwrap_or_default())
    }
}
