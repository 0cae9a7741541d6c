//! Programs for 7304d5e request an extra backup through the store client. Quorate passes that to `run_job`.

use std::time::Duration;

use super::Store;

/// What [`Store::expiring_after`] leaves for the released `Job::run_on`.
#[derive(Debug, Clone, Default)]
pub(super) struct StoreOptions {
    extra: Option<Duration>,
}

impl Store {
    /// Makes the client write extra backups, which expire after `lifetime`, or ordinary backups if that is `None`.
    #[must_use]
    pub fn expiring_after(mut self, lifetime: Option<Duration>) -> Self {
        self.released.extra = lifetime;
        self
    }

    pub(crate) fn released_lifetime(&self) -> Option<Duration> {
        self.released.extra
    }
}
