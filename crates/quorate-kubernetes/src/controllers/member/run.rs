//! The member controller's loop, which keeps every member's Pod and PVC in place. It never contacts etcd.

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
/// The retry delays after a member's objects could not be created.
const BACKOFF: BackOff = BackOff { first: Duration::from_millis(400), longest: Duration::from_secs(15) };
/// How often every member is reconciled without an event. This needs no requests if nothing is missing.
const RESYNC_INTERVAL: Duration = Duration::from_secs(30);

/// Runs the member controller. Members are reconciled independently, so a failing member delays no other.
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
                let Ok((key, succeeded)) = done else { return };
                busy.remove(&key);
                if succeeded {
                    failures.remove(&key);
                } else {
                    let count = failures.entry(key.clone()).or_default();
                    *count += 1;
                    controller.queue.requeue_member_after(key.clone(), BACKOFF.after(*count, &key));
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
            // Boxed so that the hundreds of tasks that a resync queues do not each hold a reconciliation's
            // memory.
            let result = Box::pin(controller.reconcile(&key)).await;
            metrics.operator().reconciled(NAME, if result.is_ok() { "done" } else { "failed" });
            if let Err(error) = &result {
                warn!(member = key.name, namespace = key.namespace, %error, "failed to reconcile member; retrying");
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
