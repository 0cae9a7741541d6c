//! Limits how many objects are reconciled at once.

use std::{sync::Arc, time::Duration};

use tokio::{
    sync::{Mutex, Semaphore},
    task::JoinSet,
};

/// How long a reconciliation keeps its slot. The slots bound the use of CPU and memory, and after this time it is only waiting
/// for a webhook or a member, which must not hold up other clusters.
const MAX_HOLD_TIME: Duration = Duration::from_secs(3);

/// The slots of one controller.
#[derive(Clone)]
pub(super) struct Slots {
    permits: Arc<Semaphore>,
    /// The queue of routine work. Only its head waits for a permit.
    routine: Arc<Mutex<()>>,
}

/// A slot, which is released when it is dropped or after [`MAX_HOLD_TIME`].
pub(super) struct Slot {
    _holder: JoinSet<()>,
}

impl Slots {
    pub(super) fn new(count: usize) -> Self {
        Self { permits: Arc::new(Semaphore::new(count.max(1))), routine: Arc::default() }
    }

    /// Waits behind all routine work, or behind one piece of it once `is_urgent` completes. Both queues are first in,
    /// first out, so nothing starves.
    pub(super) async fn acquire_in_turn(&self, is_urgent: impl Future<Output = ()>) -> Slot {
        let _head = tokio::select! {
            biased;
            () = is_urgent => None,
            head = self.routine.lock() => Some(head),
        };
        self.acquire().await
    }

    pub(super) async fn acquire(&self) -> Slot {
        let permit = Arc::clone(&self.permits).acquire_owned().await;

        let mut holder = JoinSet::new();
        holder.spawn(async move {
            tokio::time::sleep(MAX_HOLD_TIME).await;
            drop(permit);
        });
        Slot { _holder: holder }
    }
}

#[cfg(test)]
mod tests {
    use futures::future::join_all;
    use tokio::time::sleep;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn urgent_work_overtakes_routine_work_without_starving_it() {
        let (slots, order) = (&Slots::new(1), &Mutex::new(String::new()));
        // Each piece takes 10 ms, and becomes urgent after the given time.
        let work = [('a', 999), ('b', 999), ('c', 999), ('d', 999), ('X', 5), ('Y', 15), ('Z', 25)];
        join_all(work.map(|(name, after)| async move {
            let _slot = slots.acquire_in_turn(sleep(Duration::from_millis(after))).await;
            order.lock().await.push(name);
            sleep(Duration::from_millis(10)).await;
        }))
        .await;
        assert_eq!(*order.lock().await, "abXcYZd");
    }
}
