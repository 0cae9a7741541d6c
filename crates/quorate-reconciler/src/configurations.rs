//! Has the platform store the [record of the configurations](ConfigurationRecord).

use std::time::Duration;

use quorate_plan::ConfigurationRecord;
use tokio::time::Instant;
use tracing::{info, warn};

use super::platform::Platform;

/// The delay after a failed write, which may have waited for a timeout.
const RETRY_INTERVAL: Duration = Duration::from_secs(15);

/// Keeps a changed record until the platform reports it. A full disk or a lost quorum must not make the reconciler
/// forget a rejection, or hold up a repair.
#[derive(Default)]
pub(super) struct Configurations(Option<Box<Unconfirmed>>);

struct Unconfirmed {
    record: ConfigurationRecord,
    next_write: Instant,
}

impl Configurations {
    /// Replaces the observed record if the reconciler has a newer one.
    pub(crate) fn complete(&mut self, observed: &mut ConfigurationRecord) {
        self.0.take_if(|unconfirmed| unconfirmed.record == *observed);
        if let Some(unconfirmed) = &self.0 {
            observed.clone_from(&unconfirmed.record);
        }
    }

    /// Takes the record that a review has produced from `previous`.
    pub(crate) fn update(&mut self, previous: &ConfigurationRecord, record: &ConfigurationRecord) {
        if record == previous {
            return;
        }

        log_rejection(previous, record);
        self.0 = Some(Box::new(Unconfirmed { record: record.clone(), next_write: Instant::now() }));
    }

    /// Stores the record, if it has changed.
    pub(crate) async fn store(&mut self, platform: &impl Platform) {
        let Some(unconfirmed) = &mut self.0 else {
            return;
        };
        if Instant::now() < unconfirmed.next_write {
            return;
        }

        if let Err(error) = platform.record_configurations(&unconfirmed.record).await {
            warn!(%error, "failed to record the known-good configuration; retrying");
        }
        unconfirmed.next_write = Instant::now() + RETRY_INTERVAL;
    }
}

fn log_rejection(previous: &ConfigurationRecord, record: &ConfigurationRecord) {
    let Some(failure) = record.candidate.as_ref().and_then(|candidate| candidate.failure.as_ref()) else {
        return;
    };
    let earlier = previous.candidate.as_ref().and_then(|candidate| candidate.failure.as_ref());

    if earlier.is_none_or(|earlier| earlier.at != failure.at) {
        info!(member = %failure.member, error = %failure.message, retry_in = ?failure.backoff, "rejected an edit of the spec");
    }
}
