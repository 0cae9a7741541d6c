//! Checks stored backups and the change log again, by restoring them. No data in the store is changed.

use std::path::Path;

use quorate_etcd::snapshot::check_free_space;
use quorate_util::files;

use crate::{
    OnProgress,
    etcd::temporary::EtcdBinaries,
    format::layout::{BackupLocation, Manifest},
    log::{Chain, Digests, Gap, SegmentName, chain},
    restore::{
        check_version,
        replay::{ReplayError, replay},
    },
    store::{Store, StoreError},
    timeline::Timeline,
    verify::{VerifyError, compare},
};

/// The result of checking one backup or one stretch of the change log.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Finding {
    /// The backup, or `None` for the change log.
    pub backup: Option<BackupLocation>,
    /// The first and the last revision, if they are known.
    pub revisions: Option<(i64, i64)>,
    /// Whether a restore would succeed.
    pub verdict: Verdict,
}

impl Finding {
    fn for_backup(location: &BackupLocation, revision: Option<i64>, verdict: Verdict) -> Self {
        Self {
            backup: Some(location.clone()),
            revisions: revision.map(|revision| (revision, revision)),
            verdict,
        }
    }

    fn for_log(first: i64, last: i64, verdict: Verdict) -> Self {
        Self { backup: None, revisions: Some((first, last)), verdict }
    }
}

/// Whether a part of a store can be restored.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Verdict {
    /// It was restored, and equals the data that the cluster had.
    Matches,
    /// It was restored, but has no hash that it can be compared with.
    Restores,
    /// The backup failed verification when it was taken, so no restore uses it.
    Rejected,
    /// The private key is missing or wrong.
    NeedsKey(String),
    /// It cannot be restored.
    Fails(String),
}

impl From<StoreError> for Verdict {
    fn from(error: StoreError) -> Self {
        if error.needs_key() {
            Self::NeedsKey(error.to_string())
        } else {
            Self::Fails(error.to_string())
        }
    }
}

impl From<VerifyError> for Verdict {
    fn from(error: VerifyError) -> Self {
        match error {
            VerifyError::Store(error) => error.into(),
            VerifyError::Differs { revision, .. } => {
                Self::Fails(format!("the restored data differs from the cluster's at revision {revision}"))
            }
            error => Self::Fails(error.to_string()),
        }
    }
}

/// What a check shows about a restore of a timeline's latest data. That restore passes over a damaged backup.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum LatestData {
    /// Everything that the restore would use has passed the check.
    Restorable,
    /// The restore would be refused, or would return other data than the cluster had.
    #[default]
    Lost,
    /// The check has failed for a reason that says nothing about the data, such as a denied read.
    Unchecked,
}

/// The result of checking one timeline.
#[derive(Debug, Default)]
pub struct Report {
    /// The findings, oldest first. Archived backups have none.
    pub findings: Vec<Finding>,
    /// What the findings mean for the latest data.
    pub latest_data: LatestData,
    /// The number of archived backups, which cannot be checked.
    pub archived: usize,
    /// The backups whose [recorded result](Store::record_audit) is outdated, and whether they have now failed.
    pub changed: Vec<(BackupLocation, bool)>,
    /// The same for the keys of single snapshots and segments.
    objects: Vec<(String, bool)>,
    /// Whether a check failed while the scratch directory was too small for it.
    pub lacks_scratch_space: bool,
}

impl Report {
    /// Notes the results in the store, for `quorate backup list` and the cluster's status.
    ///
    /// # Errors
    /// Returns an error if the store cannot be changed.
    pub async fn record(&self, store: &Store) -> Result<(), StoreError> {
        for (key, damaged) in &self.objects {
            store.record_damage(key, *damaged).await?;
        }
        for (location, failed) in &self.changed {
            store.record_audit(location, *failed).await?;
        }
        Ok(())
    }
}

/// The space that the WAL of a temporary etcd takes.
const WAL_BYTES: u64 = 64 << 20;

/// The means for checking a store.
pub struct Audit<'a> {
    /// The store, with the owner's private keys.
    pub store: &'a Store,
    /// The binaries of an etcd that is at least as new as the backups.
    pub programs: &'a EtcdBinaries,
    /// A directory that is emptied before each restore.
    pub scratch: &'a Path,
    /// Whether to check only what a restore of the latest data needs.
    pub latest: bool,
}

impl Audit<'_> {
    /// Restores each backup of a timeline, and replays the change log from there to the next intact backup.
    /// `on_backup` is called before each backup.
    pub async fn run(
        &self,
        timeline: &Timeline,
        on_backup: &dyn Fn(&BackupLocation),
        on_progress: OnProgress<'_>,
    ) -> Report {
        let mut report = Report::default();
        report.findings.extend(unreachable_end(timeline));

        // The timeline as a restore sees it, once it has found the same damaged snapshots.
        let mut remaining = timeline.clone();
        let mut latest_data = None;
        let mut next = None::<NextBackup>;
        for backup in timeline.backups.iter().rev() {
            let location = &backup.location;
            let manifest = match backup.checked() {
                Ok(manifest) if !manifest.is_damaged => manifest,
                Ok(manifest) => {
                    report.findings.push(Finding::for_backup(
                        location,
                        Some(manifest.revision),
                        Verdict::Rejected,
                    ));
                    continue;
                }
                Err(_) if backup.archived => {
                    report.archived += 1;
                    continue;
                }
                Err(damage) => {
                    report
                        .findings
                        .push(Finding::for_backup(location, None, Verdict::Fails(damage.clone())));
                    continue;
                }
            };

            on_backup(location);
            let mut check = BackupCheck::default();
            let verdict = match self.restore_backup(location, manifest, on_progress).await {
                Ok((verdict, recent)) => {
                    check.objects.push((location.snapshot(), false));

                    let stretch = LogSpan::new(timeline, manifest.revision, next);
                    next = Some(NextBackup { revision: manifest.revision, logged: manifest.logged });
                    // Retention deletes the change log after a kept backup.
                    if backup.hold.is_none() {
                        check.findings.extend(stretch.gap(timeline));
                    }

                    let replayed = self.replay(&stretch, recent, on_progress).await;
                    check.add_replay(self.store, &stretch, replayed);
                    verdict
                }
                Err(
                    error @ (VerifyError::Differs { .. } | VerifyError::Store(StoreError::Damaged { .. })),
                ) => {
                    check.objects.push((location.snapshot(), true));
                    check.is_damaged = Some(true);
                    check.is_passed_over = matches!(error, VerifyError::Store(_));
                    error.into()
                }
                Err(error) => error.into(),
            };
            check
                .findings
                .push(Finding::for_backup(location, Some(manifest.revision), verdict));

            if check.has_failure() {
                // Retention deletes a backup before its change log.
                if self.store.is_deleted(location).await {
                    continue;
                }

                let size = self.store.secrets(location).await.map_or(0, |secrets| secrets.plain_size);
                if check.is_damaged.is_none() {
                    report.lacks_scratch_space |= self.lacks_space(size + WAL_BYTES);
                }
            }

            if check.is_passed_over {
                remaining.exclude(&[location.snapshot()].into());
            } else if latest_data.is_none() {
                latest_data = Some(check.latest_data(&remaining));
            }

            // Only the markers that have to change are reported.
            check
                .objects
                .retain(|(key, is_damaged)| *is_damaged != timeline.damaged.contains(key));
            report.objects.extend(check.objects);
            report.findings.extend(check.findings);
            if let Some(is_damaged) = check.is_damaged
                && is_damaged != backup.failed_audit
            {
                report.changed.push((location.clone(), is_damaged));
            }

            if self.latest && latest_data.is_some() {
                break;
            }
        }

        report.latest_data = latest_data.unwrap_or(LatestData::Lost);
        report.findings.reverse();
        report
    }

    /// Returns whether the emptied scratch directory is too small for a test restore that writes this many bytes.
    fn lacks_space(&self, bytes: u64) -> bool {
        files::create_empty_dir(self.scratch).is_err() || check_free_space(self.scratch, bytes).is_err()
    }

    /// Restores a backup, and leaves its snapshot in the scratch directory. Also returns its digests.
    async fn restore_backup(
        &self,
        location: &BackupLocation,
        manifest: &Manifest,
        on_progress: OnProgress<'_>,
    ) -> Result<(Verdict, Digests), VerifyError> {
        let file = self.scratch.join("snapshot.db");
        let dir = self.scratch.join("restored");
        files::create_empty_dir(self.scratch)?;
        files::create_empty_dir(&dir)?;

        let secrets = self.store.secrets(location).await?;
        check_free_space(self.scratch, secrets.plain_size)?;
        self.store.fetch(location, manifest, Some(&file), on_progress).await?;

        on_progress("verifying", 0, 0);
        check_version(self.programs, &file).await?;
        let verdict = match compare(manifest, secrets.hash_kv, self.programs, &file, &dir).await {
            Ok(_) if secrets.hash_kv.is_some() => Verdict::Matches,
            Ok(_) | Err(VerifyError::Compacted(_)) => Verdict::Restores,
            Err(error) => return Err(error),
        };

        files::remove_dir(&dir)?;
        Ok((verdict, secrets.recent))
    }

    /// Replays a stretch onto the snapshot in the scratch directory, whose digests are `recent`.
    async fn replay(
        &self,
        stretch: &LogSpan,
        recent: Digests,
        on_progress: OnProgress<'_>,
    ) -> Result<(), ReplayError> {
        if stretch.end == stretch.base {
            return Ok(());
        }

        let file = self.scratch.join("snapshot.db");
        let work = self.scratch.join("replay");
        let log = (self.store, &stretch.chain.segments[..], recent);
        replay(log, stretch.end, self.programs, (&file, &work), on_progress).await?;
        Ok(())
    }
}

/// Returns a finding if no restore reaches the latest data of a timeline.
fn unreachable_end(timeline: &Timeline) -> Option<Finding> {
    let reason = match timeline.reach(None) {
        Some(choice) => choice.shortfall?,
        None => "the timeline has no usable backup".to_owned(),
    };

    let verdict = Verdict::Fails(format!("the latest data cannot be restored: {reason}"));
    Some(Finding { backup: None, revisions: None, verdict })
}

/// The result of checking one backup and the change log after it.
#[derive(Default)]
struct BackupCheck {
    /// The findings, newest first.
    findings: Vec<Finding>,
    /// The keys of the snapshot and the segments that were read, and whether each is damaged.
    objects: Vec<(String, bool)>,
    /// `None` after a failure that says nothing about the store, such as a full disk or a wrong key.
    is_damaged: Option<bool>,
    /// Whether a restore would notice the damage in the backup too, and turn to an earlier one.
    is_passed_over: bool,
}

impl BackupCheck {
    /// Judges the latest data of a timeline, of which this is the backup that a restore would use.
    fn latest_data(&self, timeline: &Timeline) -> LatestData {
        if unreachable_end(timeline).is_some() {
            return LatestData::Lost;
        }

        match self.is_damaged {
            Some(false) => LatestData::Restorable,
            Some(true) => LatestData::Lost,
            None => LatestData::Unchecked,
        }
    }

    fn has_failure(&self) -> bool {
        self.findings.iter().any(|finding| matches!(finding.verdict, Verdict::Fails(_)))
    }

    fn add_replay(&mut self, store: &Store, stretch: &LogSpan, replayed: Result<(), ReplayError>) {
        let segments = &stretch.chain.segments;
        let unusable = match &replayed {
            Err(ReplayError::Store(error)) => store.unusable_segment(error, segments),
            _ => None,
        };

        if replayed.is_ok() || unusable.is_some() {
            let intact = segments.iter().take_while(|name| Some(*name) != unusable);
            self.objects.extend(intact.map(|name| (name.key(), false)));
        }

        // An archived segment cannot be read, so it is not known to be either intact or damaged.
        let is_archived = matches!(&replayed, Err(ReplayError::Store(error)) if error.is_archived());
        if replayed.is_ok() {
            self.is_damaged = Some(false);
        } else if let Some(name) = unusable
            && !is_archived
        {
            self.is_damaged = Some(true);
            self.objects.push((name.key(), true));
        }

        self.findings.extend(stretch.findings(replayed, unusable));
    }
}

/// The intact backup that takes over from a stretch of the change log.
#[derive(Clone, Copy)]
struct NextBackup {
    revision: i64,
    /// The end of the change log when the backup was taken.
    logged: Option<i64>,
}

/// The change log from one backup to the next one, or to the end.
struct LogSpan {
    base: i64,
    /// The last revision that the segments reach.
    end: i64,
    chain: Chain,
    next: Option<NextBackup>,
}

impl LogSpan {
    fn new(timeline: &Timeline, base: i64, next: Option<NextBackup>) -> Self {
        let limit = next.map_or(i64::MAX, |next| next.revision);
        let segments = timeline
            .log
            .segments
            .iter()
            .filter(|name| name.first <= limit && base < limit)
            .cloned()
            .collect();

        let chain = chain(segments, base, None);
        let end = chain.segments.last().map_or(base, |name| name.last.min(limit));
        Self { base, end, chain, next }
    }

    /// Reports the revisions before the next backup that were recorded and are lost.
    fn gap(&self, timeline: &Timeline) -> Option<Finding> {
        let NextBackup { revision, logged } = self.next?;
        let log = &timeline.log;
        let continues = log.segments.iter().any(|name| name.first == revision + 1)
            || log.marks.iter().any(|mark| mark.revision == revision);

        let last = match self.chain.gap {
            Some(Gap::Until(first, _)) => first - 1,
            _ if continues && logged >= Some(self.base) => revision,
            _ => logged?.min(revision),
        };
        if last <= self.end {
            return None;
        }

        let reason = "they are missing, so the changes from there to the next backup cannot be restored";
        Some(Finding::for_log(self.end + 1, last, Verdict::Fails(reason.to_owned())))
    }

    /// Reports the result of the replay, the later revisions first. `unusable` is the segment at which it stopped.
    fn findings(&self, replayed: Result<(), ReplayError>, unusable: Option<&SegmentName>) -> Vec<Finding> {
        let verdict = match replayed {
            Ok(()) => Verdict::Restores,
            Err(ReplayError::Store(error)) if error.is_archived() && self.next.is_some() => {
                return Vec::new();
            }
            Err(ReplayError::Store(error)) => error.into(),
            Err(error) => Verdict::Fails(error.to_string()),
        };

        let intact = unusable.map_or(self.base, |name| self.base.max(name.first - 1));
        let mut findings = Vec::new();
        if intact < self.end {
            findings.push(Finding::for_log(intact + 1, self.end, verdict));
        }
        if self.base < intact {
            findings.push(Finding::for_log(self.base + 1, intact, Verdict::Restores));
        }

        findings
    }
}
