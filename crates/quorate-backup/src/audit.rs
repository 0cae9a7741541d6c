//! Checks stored backups and the change log again, by restoring them. Nothing is written to the store.

use std::path::Path;

use quorate_etcd::snapshot::check_free_space;
use quorate_util::files;

use crate::{
    OnProgress,
    layout::{BackupLocation, Manifest},
    log::{Digests, Gap, SegmentName, chain},
    replay::{ReplayError, replay},
    restore::check_version,
    store::{Store, StoreError},
    temporary_etcd::EtcdBinaries,
    timeline::{Backup, Timeline},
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
        if error.needs_key() { Self::NeedsKey(error.to_string()) } else { Self::Fails(error.to_string()) }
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
    /// Restores each backup of a timeline, and replays the change log from there to the next intact backup. Returns the
    /// findings, oldest first. `on_backup` is called before each backup.
    pub async fn timeline(
        &self,
        timeline: &Timeline,
        on_backup: &dyn Fn(&BackupLocation),
        on_progress: OnProgress<'_>,
    ) -> Vec<Finding> {
        let mut findings = Vec::new();
        let unreachable = match timeline.reach(None) {
            Some(choice) => choice.shortfall,
            None => Some("the timeline has no usable backup".to_owned()),
        };
        let unreachable =
            unreachable.map(|reason| Verdict::Fails(format!("the latest data cannot be restored: {reason}")));
        findings.extend(unreachable.map(|verdict| Finding { backup: None, revisions: None, verdict }));
        // The revision from which a newer backup takes over.
        let mut covered = None;
        for Backup { place: location, manifest, .. } in timeline.backups.iter().rev() {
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
                Err(damage) => {
                    findings.push(of_backup(None, Verdict::Fails(damage.clone())));
                    continue;
                }
            };
            on_backup(location);
            let verdict = match self.backup(location, manifest, on_progress).await {
                Ok((verdict, recent)) => {
                    findings
                        .extend(self.log(timeline, (manifest.revision, recent), covered, on_progress).await);
                    covered = Some(manifest.revision);
                    verdict
                }
                Err(error) => error.into(),
            };
            findings.push(of_backup(Some(manifest.revision), verdict));
            if self.latest {
                break;
            }
        }
        findings.reverse();
        findings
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

    /// Replays the change log onto the snapshot of revision `base`, up to `covered` or to the end. Returns the findings,
    /// newest first.
    async fn log(
        &self,
        timeline: &Timeline,
        (base, recent): (i64, Digests),
        covered: Option<i64>,
        on_progress: OnProgress<'_>,
    ) -> Vec<Finding> {
        let limit = covered.unwrap_or(i64::MAX);
        let before = |name: &&SegmentName| name.first <= limit && base < limit;
        let found = chain(timeline.log.segments.iter().filter(before).cloned().collect(), base, None);
        let end = found.segments.last().map_or(base, |name| name.last.min(limit));
        let mut findings = Vec::new();
        // A gap after the newest backup was already reported.
        if let (Some(Gap::Until(next, _)), Some(_)) = (found.gap, covered) {
            let reason = "they are missing, so the changes from there to the next backup cannot be restored"
                .to_owned();
            findings.push(Finding {
                backup: None,
                revisions: Some((end + 1, next - 1)),
                verdict: Verdict::Fails(reason),
            });
        }
        if end > base {
            let (file, work) = (self.scratch.join("snapshot.db"), self.scratch.join("replay"));
            let log = (self.store, &found.segments[..], recent);
            let verdict = match replay(log, end, self.programs, (&file, &work), on_progress).await {
                Ok(_) => Verdict::Restores,
                Err(ReplayError::Store(error)) => error.into(),
                Err(error) => Verdict::Fails(error.to_string()),
            };
            findings.push(Finding { backup: None, revisions: Some((base + 1, end)), verdict });
        }
        findings
    }
}
