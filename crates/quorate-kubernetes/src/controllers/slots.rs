//! Limits how many objects are reconciled at once.

use std::{sync::Arc, time::Duration};

use tokio::{sync::Semaphore, task::JoinSet};

/// How long a reconciliation keeps its slot. The slots bound the use of CPU and memory, and after this time it is only waiting
/// for a webhook or a member, which must not hold up other clusters.
const MAX_HOLD_TIME: Duration = Duration::from_secs(3);

/// The slots of one controller.
#[derive(Clone)]
pub(super) struct Slots {
    permits: Arc<Semaphore>,
}

/// A slot, which is released when it is dropped or after [`MAX_HOLD_TIME`].
pub(super) struct Slot {
    _holder: JoinSet<()>,
}

impl Slots {
    pub(super) fn new(count: usize) -> Self {
        Self { permits: Arc::new(Semaphore::new(count.max(1))) }
    }

    /// Waits for a slot, first in, first out.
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
