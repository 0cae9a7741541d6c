//! The released functions that know neither the intent of a restore nor the details of a backup.

use std::{collections::BTreeMap, time::Duration};

use quorate_etcd::MemberClient;

use crate::{
    BackupError, Job, LiveCluster, OnProgress, Outcome,
    audit::{Audit, Finding},
    catalog,
    in_pod::{PodError, PodTask, PodWork},
    layout::{BackupLocation, Owner},
    recorder_state::RecorderState,
    store::{Store, StoreError},
    timeline::{Intent, Lineage, Provenance, Timeline},
};

/// Loads the timelines of one cluster, or of all clusters, completely. Each cluster's timelines are oldest first.
///
/// # Errors
/// Returns an error if the backup store cannot be read.
pub async fn inventory(
    store: &Store,
    owner: Option<&Owner>,
) -> Result<BTreeMap<Owner, Vec<Timeline>>, StoreError> {
    let stored = catalog(store, owner).await?.map_err(|refusal| StoreError::Settings {
        url: store.url_for(store.prefix()),
        why: refusal.to_string(),
    })?;

    let mut clusters = BTreeMap::new();
    for (owner, timelines) in stored {
        let timelines = timelines
            .into_iter()
            .map(|stored| stored.timeline)
            .filter(|timeline| !timeline.is_empty())
            .collect();
        clusters.insert(owner, timelines);
    }

    Ok(clusters)
}

impl Audit<'_> {
    /// Like [`Self::run`], and returns only the findings.
    pub async fn timeline(
        &self,
        timeline: &Timeline,
        on_backup: &dyn Fn(&BackupLocation),
        on_progress: OnProgress<'_>,
    ) -> Vec<Finding> {
        self.run(&timeline.clone().into(), on_backup, on_progress).await.findings
    }
}

impl PodWork {
    fn task(&self, intent: Option<Intent>) -> PodTask<'_> {
        PodTask { work: self, provenance: Provenance::from(self.lineage).declaring(intent), when_full: None }
    }

    /// Takes a backup. `intent` is that of the restore that [`Self::lineage`] describes. `extra` is the retention period
    /// of an extra backup.
    ///
    /// # Errors
    /// Returns an error if no backup was stored. The [`Outcome`] reports a failed verification.
    pub async fn back_up_as(
        &self,
        intent: Option<Intent>,
        extra: Option<Duration>,
        verify: bool,
        keep: Option<&str>,
        on_progress: OnProgress<'_>,
    ) -> Result<Outcome, PodError> {
        self.task(intent).back_up(extra, verify, keep, on_progress).await
    }

    /// Records changes until `stop` resolves, and then flushes the change log.
    ///
    /// # Errors
    /// Returns an error if recording keeps failing.
    pub async fn record_as(
        &self,
        intent: Option<Intent>,
        state: &RecorderState,
        stop: impl Future<Output = ()>,
        on_progress: OnProgress<'_>,
    ) -> Result<(), PodError> {
        self.task(intent).record(state, stop, on_progress).await
    }

    /// Like [`Self::back_up_as`], without an intent.
    ///
    /// # Errors
    /// Returns an error if no backup was stored.
    pub async fn back_up(
        &self,
        verify: bool,
        keep: Option<&str>,
        on_progress: OnProgress<'_>,
    ) -> Result<Outcome, PodError> {
        self.back_up_as(None, None, verify, keep, on_progress).await
    }

    /// Like [`Self::record_as`], without an intent.
    ///
    /// # Errors
    /// Returns an error if recording keeps failing.
    pub async fn record(
        &self,
        stop: impl Future<Output = ()>,
        on_progress: OnProgress<'_>,
    ) -> Result<(), PodError> {
        self.record_as(None, &Default::default(), stop, on_progress).await
    }
}

impl Job<'_> {
    /// Takes the backup from a member of a cluster that was never restored.
    ///
    /// # Errors
    /// Returns an error if no backup was stored. A failed verification is reported in the [`Outcome`]
    /// instead.
    pub async fn run(
        self,
        member: &MemberClient,
        on_progress: OnProgress<'_>,
    ) -> Result<Outcome, BackupError> {
        self.run_with(Lineage::default(), member, on_progress).await
    }

    /// Like [`Self::run`], and records the cluster's lineage if this is its first backup in the store.
    ///
    /// # Errors
    /// Returns an error if no backup was stored.
    pub async fn run_with(
        self,
        lineage: Lineage,
        member: &MemberClient,
        on_progress: OnProgress<'_>,
    ) -> Result<Outcome, BackupError> {
        self.run_on(LiveCluster { member, others: &[], provenance: lineage.into() }, on_progress)
            .await
    }
}
