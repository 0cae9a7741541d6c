//! Renews a lease in a task of its own, so that a renewal never waits for another call.

use std::time::Duration;

use tokio::{
    sync::watch,
    task::JoinSet,
    time::{Instant, sleep_until},
};

use super::{
    error::{CallError, Kind},
    store::Store,
};

const RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// The renewal of one lease, which ends on drop. The default renews nothing.
pub(super) struct Renewal {
    task: JoinSet<()>,
    /// The result of the last attempt.
    pub(super) result: watch::Receiver<Result<(), CallError>>,
}

impl Default for Renewal {
    fn default() -> Self {
        Self { task: JoinSet::new(), result: watch::channel(Ok(())).1 }
    }
}

impl Renewal {
    /// Renews the lease now, and then at every `interval` for as long as the lease exists.
    pub(super) fn start(store: &Store, id: i64, ttl: Duration, interval: Duration) -> Self {
        let mut store = store.for_renewals(ttl);
        let (results, result) = watch::channel(Ok(()));

        let mut task = JoinSet::new();
        task.spawn(async move {
            loop {
                let start = Instant::now();
                let result = store.keep_alive(id, ttl).await;
                let failure = result.as_ref().err().map(|error| error.kind);
                results.send_if_modified(|last| {
                    let has_changed = *last != result;
                    *last = result;
                    has_changed
                });

                match failure {
                    None => sleep_until(start + interval).await,
                    Some(Kind::LeaseGone) => return,
                    Some(_) => sleep_until(start + interval.min(RETRY_INTERVAL)).await,
                }
            }
        });

        Self { task, result }
    }

    pub(super) fn is_started(&self) -> bool {
        !self.task.is_empty()
    }
}
