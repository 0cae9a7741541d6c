//! Programs for 7304d5e request an extra backup through the store client. Quorate passes that to [`run_job`].

use std::time::Duration;

use crate::{BackupError, Job, LiveCluster, OnProgress, Outcome, run_job, store::Store};

/// What [`Store::expiring_after`] leaves for [`Job::run_on`]. No other module can read or set it.
#[derive(Debug, Clone, Default)]
pub(crate) struct StoreOptions {
    extra: Option<Duration>,
}

impl Store {
    /// Makes the client write extra backups, which expire after `lifetime`, or ordinary backups if that is `None`.
    #[must_use]
    pub fn expiring_after(mut self, lifetime: Option<Duration>) -> Self {
        self.released.extra = lifetime;
        self
    }
}

impl Job<'_> {
    /// Takes the backup, and records the cluster's provenance if the store does not have it yet.
    ///
    /// # Errors
    /// Returns an error if no backup was stored. A failed verification is reported in the [`Outcome`] instead.
    pub async fn run_on(
        self,
        cluster: LiveCluster<'_>,
        on_progress: OnProgress<'_>,
    ) -> Result<Outcome, BackupError> {
        let extra = self.store.released.extra;
        run_job(self, extra, cluster, on_progress).await
    }
}
