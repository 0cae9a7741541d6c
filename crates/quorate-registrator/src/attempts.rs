//! Paces and logs the connection attempts at startup.

use std::time::Duration;

use quorate_telemetry::last_error::LastError;
use tokio::time::{Instant, sleep};

use crate::cli::Settings;

/// How long the first attempt redials. A server that restarts together with the registrator can take as long as
/// Docker's default stop timeout.
const REDIAL_TIME: Duration = Duration::from_secs(10);

const REDIAL_INTERVAL: Duration = Duration::from_millis(250);

/// The connection attempts at startup. Docker and etcd share the limit of `-retry-attempts`.
pub(super) struct Attempts {
    /// The number of retries, or `None` to retry forever.
    limit: Option<u64>,
    interval: Duration,
    retries: u64,
    started: Instant,
    has_redialed: bool,
    last_cause: LastError,
}

impl Attempts {
    pub(super) fn new(settings: &Settings) -> Self {
        Self {
            limit: settings.retry_attempts,
            interval: settings.retry_interval,
            retries: 0,
            started: Instant::now(),
            has_redialed: false,
            last_cause: LastError::default(),
        }
    }

    pub(super) fn announce(&self) {
        let limit = self.limit.map_or("infinity".to_owned(), |limit| limit.to_string());
        tracing::info!("Connecting to backend ({}/{limit})", self.retries);
    }

    /// Pauses after `server` was unreachable. Returns whether the first attempt continues.
    pub(super) async fn redial(&mut self, server: &str) -> bool {
        let retries_forever = self.limit.is_none();
        if retries_forever || self.retries > 0 || self.started.elapsed() >= REDIAL_TIME {
            return false;
        }

        if !self.has_redialed {
            tracing::info!("waiting up to {} s for {server}", REDIAL_TIME.as_secs());
            self.has_redialed = true;
        }

        sleep(REDIAL_INTERVAL).await;
        true
    }

    /// Waits for the next attempt, and returns whether there is one. Warns only if the cause has changed.
    pub(super) async fn retry(&mut self, cause: &str, message: &str) -> bool {
        if self.limit.is_some_and(|limit| self.retries >= limit) {
            return false;
        }

        let is_new = self.last_cause.is_new(cause);
        if is_new {
            tracing::warn!("{message}");
        } else {
            tracing::debug!(retries = self.retries, "{message}");
        }

        self.retries += 1;
        sleep(self.interval).await;
        if is_new {
            self.announce();
        }
        true
    }
}
