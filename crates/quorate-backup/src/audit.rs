//! Checks stored backups and the change log again, by restoring them. No data in the store is changed.

use std::path::Path;

use quorate_etcd::snapshot::check_free_space;
use quorate_util::files;

use crate::{
    OnProgress,
    layout::{BackupLocation, Manifest},
    log::{Chain, Digests, Gap, SegmentName, chain},
    replay::{ReplayError, replay},
    restore::check_version,
    store::{Store, StoreError},
    temporary_etcd::EtcdBinaries,
    timeline::{Backup, StoredTimeline},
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

/// The result of checking one timeline.
#[derive(Debug, Default)]
pub struct Report {
    /// The findings, oldest first. Archived backups have none.
    pub findings: Vec<Finding>,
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
        timeline: &StoredTimeline,
        on_backup: &dyn Fn(&BackupLocation),
        on_progress: OnProgress<'_>,
    ) -> Report {
        let Report { mut findings, mut changed, mut objects, mut lacks_scratch_space } = Report::default();
        let unreachable = match timeline.reach(None) {
            Some(choice) => choice.shortfall,
            None => Some("the timeline has no usable backup".to_owned()),
        };
        let unreachable =
            unreachable.map(|reason| Verdict::Fails(format!("the latest data cannot be restored: {reason}")));
        findings.extend(unreachable.map(|verdict| Finding { backup: None, revisions: None, verdict }));
        let mut next = None::<NextBackup>;
        for backup in timeline.backups.iter().rev() {
            let (Backup { place: location, manifest, .. }, details) = (backup, timeline.details(backup));
            let of_backup = |revision: Option<i64>, verdict| Finding {
                backup: Some(location.clone()),
                revisions: revision.map(|revision| (revision, revision)),
                verdict,
            };
            let manifest = match manifest {
                Ok(manifest) if !manifest.bad => manifest,
                Ok(manifest) => {
                    findings.push(of_backup(Some(manifest.revision), Verdict::Rejected));
                    continue;
                }
                Err(_) if details.archived => continue,
                Err(damage) => {
                    findings.push(of_backup(None, Verdict::Fails(damage.clone())));
                    continue;
                }
            };
            on_backup(location);
            let (reported, mut checked) = (findings.len(), Vec::new());
            // A full disk or a wrong key says nothing about the store.
            let (verdict, is_damaged) = match self.backup(location, manifest, on_progress).await {
                Ok((verdict, recent)) => {
                    let stretch = Stretch::new(timeline, manifest.revision, next);
                    // Retention deletes the change log after a kept backup.
                    findings.extend(stretch.gap(timeline).filter(|_| details.hold.is_none()));
                    next = Some(NextBackup { revision: manifest.revision, logged: details.facts.logged });
                    let replayed = self.replay(&stretch, recent, on_progress).await;
                    let unusable = match &replayed {
                        Err(ReplayError::Store(error)) => {
                            self.store.unusable_segment(error, &stretch.chain.segments)
                        }
                        _ => None,
                    };
                    let is_damaged = unusable.map(|_| true).or(replayed.is_ok().then_some(false));
                    let read = stretch.chain.segments.iter().take_while(|name| Some(*name) != unusable);
                    checked.push((location.snapshot(), false));
                    checked.extend(read.filter(|_| is_damaged.is_some()).map(|name| (name.key(), false)));
                    let is_archived =
                        matches!(&replayed, Err(ReplayError::Store(error)) if error.is_archived());
                    checked.extend(unusable.filter(|_| !is_archived).map(|name| (name.key(), true)));
                    findings.extend(stretch.findings(replayed, unusable));
                    (verdict, is_damaged)
                }
                Err(
                    error @ (VerifyError::Differs { .. } | VerifyError::Store(StoreError::Damaged { .. })),
                ) => {
                    checked.push((location.snapshot(), true));
                    (error.into(), Some(true))
                }
                Err(error) => (error.into(), None),
            };
            findings.push(of_backup(Some(manifest.revision), verdict));
            if findings
                .iter()
                .skip(reported)
                .any(|finding| matches!(finding.verdict, Verdict::Fails(_)))
            {
                // Retention deletes a backup before its change log.
                if self.store.is_deleted(location).await {
                    findings.truncate(reported);
                    continue;
                }
                let size = self.store.secrets(location).await.map_or(0, |secrets| secrets.plain_size);
                lacks_scratch_space |= is_damaged.is_none() && self.lacks_space(size + WAL_BYTES);
            }
            objects.extend(checked.into_iter().filter(|(key, now)| *now != timeline.damaged.contains(key)));
            changed.extend(
                is_damaged
                    .filter(|now| *now != details.failed_audit)
                    .map(|now| (location.clone(), now)),
            );
            if self.latest {
                break;
            }
        }
        findings.reverse();
        Report { findings, changed, objects, lacks_scratch_space }
    }

    /// Returns whether the emptied scratch directory is too small for a test restore that writes this many bytes.
    fn lacks_space(&self, bytes: u64) -> bool {
        files::create_empty_dir(self.scratch).is_err() || check_free_space(self.scratch, bytes).is_err()
    }

    /// Restores a backup, and leaves its snapshot in the scratch directory. Also returns its digests.
    async fn backup(
        &self,
        location: &BackupLocation,
        manifest: &Manifest,
        on_progress: OnProgress<'_>,
    ) -> Result<(Verdict, Digests), VerifyError> {
        let (file, dir) = (self.scratch.join("snapshot.db"), self.scratch.join("restored"));
        files::create_empty_dir(self.scratch)?;
        files::create_empty_dir(&dir)?;
        let secrets = self.store.secrets(location).await?;
        check_free_space(self.scratch, secrets.plain_size)?;
        self.store.fetch(location, manifest, &file, on_progress).await?;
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
        stretch: &Stretch,
        recent: Digests,
        on_progress: OnProgress<'_>,
    ) -> Result<(), ReplayError> {
        if stretch.end == stretch.base {
            return Ok(());
        }
        let (file, work) = (self.scratch.join("snapshot.db"), self.scratch.join("replay"));
        let log = (self.store, &stretch.chain.segments[..], recent);
        replay(log, stretch.end, self.programs, (&file, &work), on_progress)
            .await
            .map(drop)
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
struct Stretch {
    base: i64,
    /// The last revision that the segments reach.
    end: i64,
    chain: Chain,
    next: Option<NextBackup>,
}

impl Stretch {
    fn new(timeline: &StoredTimeline, base: i64, next: Option<NextBackup>) -> Self {
        let limit = next.map_or(i64::MAX, |next| next.revision);
        let before = |name: &&SegmentName| name.first <= limit && base < limit;
        let chain = chain(timeline.log.segments.iter().filter(before).cloned().collect(), base, None);
        Self { base, end: chain.segments.last().map_or(base, |name| name.last.min(limit)), chain, next }
    }

    /// Reports the revisions before the next backup that were recorded and are lost.
    fn gap(&self, timeline: &StoredTimeline) -> Option<Finding> {
        let NextBackup { revision, logged } = self.next?;
        let log = &timeline.log;
        let continues = log.segments.iter().any(|name| name.first == revision + 1)
            || log.marks.iter().any(|mark| mark.revision == revision);
        let last = match self.chain.gap {
            Some(Gap::Until(first, _)) => first - 1,
            _ if continues && logged >= Some(self.base) => revision,
            _ => logged?.min(revision),
        };
        let reason = "they are missing, so the changes from there to the next backup cannot be restored";
        let verdict = Verdict::Fails(reason.to_owned());
        (last > self.end).then_some(Finding { backup: None, revisions: Some((self.end + 1, last)), verdict })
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
        let parts = [(intact + 1, self.end, verdict), (self.base + 1, intact, Verdict::Restores)];
        let parts = parts.into_iter().filter(|(first, last, _)| first <= last);
        parts
            .map(|(first, last, verdict)| Finding { backup: None, revisions: Some((first, last)), verdict })
            .collect()
    }
}
