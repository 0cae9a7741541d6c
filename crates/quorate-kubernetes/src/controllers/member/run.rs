//! The fast controller: the Pod and the claim of every known member are there. It never talks to etcd.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use quorate_telemetry::metrics::Metrics;
use tokio::{
    sync::{Semaphore, mpsc},
    task::JoinSet,
};
use tracing::warn;

use super::apply::MemberController;
use crate::{cache::store::Key, controllers::backoff::BackOff};

/// The name of this controller in metrics.
const NAME: &str = "members";
/// The pauses before a member whose objects can't be made is tried again.
const PAUSES: BackOff = BackOff { first: Duration::from_millis(400), longest: Duration::from_secs(15) };
/// How often every member is looked at without any event: nothing is read or written for that.
const RESYNC_INTERVAL: Duration = Duration::from_secs(30);

/// Looks after all members for ever. Each has its own turn, and one that fails delays no other.
pub async fn run(
    controller: Arc<MemberController>,
    metrics: Arc<Metrics>,
    mut events: mpsc::UnboundedReceiver<Key>,
    workers: usize,
) {
    let slots = Arc::new(Semaphore::new(workers.max(1)));
    let mut running: JoinSet<(Key, bool)> = JoinSet::new();
    let mut busy: BTreeSet<Key> = BTreeSet::new();
    let mut again: BTreeSet<Key> = BTreeSet::new();
    let mut failures: BTreeMap<Key, u32> = BTreeMap::new();
    let mut resync = tokio::time::interval(RESYNC_INTERVAL);
    loop {
        let key = tokio::select! {
            event = events.recv() => match event {
                Some(key) => key,
                None => return,
            },
            Some(done) = running.join_next(), if !running.is_empty() => {
                let Ok((key, well)) = done else { return };
                busy.remove(&key);
                if well {
                    failures.remove(&key);
                } else {
                    let count = failures.entry(key.clone()).or_default();
                    *count += 1;
                    controller.queue.requeue_member_after(key.clone(), PAUSES.after(*count, &key));
                }
                if !again.remove(&key) {
                    continue;
                }
                key
            }
            _ = resync.tick() => {
                controller.shared.writer.stores.members.keys().into_iter().for_each(|key| controller.queue.enqueue_member(key));
                continue;
            }
        };
        if !busy.insert(key.clone()) {
            again.insert(key);
            continue;
        }
        let (controller, metrics, slots) =
            (Arc::clone(&controller), Arc::clone(&metrics), Arc::clone(&slots));
        running.spawn(async move {
            let _slot = {
                let _waiting = metrics.operator().waiting(NAME);
                slots.acquire_owned().await
            };
            // In a box, so that the hundreds that wait for their turn after a round do not take the room of a look.
            let result = Box::pin(controller.look_after(&key)).await;
            metrics.operator().reconciled(NAME, if result.is_ok() { "done" } else { "failed" });
            if let Err(error) = &result {
                warn!(member = key.name, namespace = key.namespace, %error, "its objects are not as they should be; tried again");
            }
            let mut setbacks = controller.shared.setbacks.lock();
            match &result {
                Ok(()) => setbacks.remove(&key),
                Err(error) => setbacks.insert(key.clone(), error.to_string()),
            };
            drop(setbacks);
            (key, result.is_ok())
        });
    }
}
