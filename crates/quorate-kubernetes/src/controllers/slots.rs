//! Limits the reconciliations that compete for the CPU and the API server.
//!
//! A reconciliation needs a slot to start, and keeps the slot while either of the two is busy. If both have capacity to spare,
//! an unfinished reconciliation is waiting for something else, such as an unreachable member. It then continues without its
//! slot, and never has to wait for one again, because that would use up the deadlines of its calls.
//!
//! Up to 20 reconciliations for each slot can be in progress. Polls of unreachable members get a third of those, and
//! are not counted as queued.

use std::{sync::Arc, time::Duration};

use tokio::{
    sync::{AcquireError, OwnedSemaphorePermit, Semaphore},
    task::{JoinSet, yield_now},
    time::{Instant, sleep_until},
};

use crate::api_server::client::pending_requests;

/// How often the holder of a slot looks for spare capacity. Most reconciliations are over sooner.
const CHECK_INTERVAL: Duration = Duration::from_millis(40);
/// The CPU counts as busy if a task runs this much later than it is due.
const MAX_LAG: Duration = Duration::from_millis(5);
/// How long a reconciliation keeps its slot at most. Requests that hang in a webhook must not stop all other clusters.
const MAX_HOLD_TIME: Duration = Duration::from_secs(3);
/// How many reconciliations may be in progress for each slot. Waiting costs only memory, and this bounds it.
const IN_PROGRESS_PER_SLOT: usize = 20;

/// The slots of one controller.
#[derive(Clone)]
pub(super) struct Slots {
    count: usize,
    free: Arc<Semaphore>,
    in_progress: Arc<Semaphore>,
    pending_requests: fn() -> usize,
}

/// The permission to run one reconciliation, until it is dropped.
pub(super) struct Slot {
    _in_progress: Result<OwnedSemaphorePermit, AcquireError>,
    _holder: JoinSet<()>,
}

impl Slots {
    pub(super) fn new(count: usize) -> Self {
        let count = count.max(1);
        Self {
            count,
            free: Arc::new(Semaphore::new(count)),
            in_progress: Arc::new(Semaphore::new(max_in_progress(count))),
            pending_requests,
        }
    }

    /// Waits for a slot, first in, first out.
    pub(super) async fn acquire(&self) -> Slot {
        let in_progress = Arc::clone(&self.in_progress).acquire_owned().await;
        let permit = Arc::clone(&self.free).acquire_owned().await;

        let slots = self.clone();
        let mut holder = JoinSet::new();
        holder.spawn(async move {
            let _ = tokio::time::timeout(MAX_HOLD_TIME, slots.spare_capacity()).await;
            drop(permit);
        });
        Slot { _in_progress: in_progress, _holder: holder }
    }

    /// Returns as soon as neither the CPU nor the API server is busy.
    async fn spare_capacity(&self) {
        loop {
            let due = Instant::now() + CHECK_INTERVAL;
            sleep_until(due).await;
            // Every task that is ready runs first.
            yield_now().await;

            if due.elapsed() < MAX_LAG && (self.pending_requests)() < self.count {
                return;
            }
        }
    }
}

/// Returns how many reconciliations may be in progress with this number of slots.
pub(super) fn max_in_progress(slots: usize) -> usize {
    slots.max(1).saturating_mul(IN_PROGRESS_PER_SLOT).min(Semaphore::MAX_PERMITS)
}

#[cfg(test)]
mod tests {
    use tokio::time::{advance, timeout};

    use super::*;

    /// Returns how many reconciliations start within `time` on the paused clock, if none of them ends.
    async fn started_within(time: Duration, pending_requests: fn() -> usize) -> usize {
        let slots = Slots { pending_requests, ..Slots::new(8) };
        let mut started = Vec::new();
        let start_all = async {
            loop {
                started.push(slots.acquire().await);
            }
        };

        let _: Result<(), _> = timeout(time, start_all).await;
        started.len()
    }

    #[tokio::test(start_paused = true)]
    async fn reconciliations_that_wait_for_members_hold_up_no_other() {
        assert!(started_within(Duration::from_secs(1), || 0).await > 100);
    }

    #[tokio::test(start_paused = true)]
    async fn the_memory_of_waiting_reconciliations_is_bounded() {
        assert_eq!(started_within(Duration::from_secs(600), || 0).await, max_in_progress(8));
    }

    #[tokio::test(start_paused = true)]
    async fn a_slow_api_server_gets_no_more_work_until_the_slots_expire() {
        assert_eq!(started_within(MAX_HOLD_TIME / 2, || 8).await, 8);
        assert_eq!(started_within(MAX_HOLD_TIME * 3 / 2, || 8).await, 16);
    }

    #[tokio::test(start_paused = true)]
    async fn a_busy_cpu_gets_no_more_work() {
        // The clock jumps, as it does for the other tasks while one task computes.
        tokio::spawn(async {
            loop {
                advance(CHECK_INTERVAL).await;
            }
        });

        assert_eq!(started_within(MAX_HOLD_TIME / 2, || 0).await, 8);
    }
}
