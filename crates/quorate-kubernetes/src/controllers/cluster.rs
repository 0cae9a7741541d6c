//! The cluster controller: pass after pass over every EtcdCluster, each in a task of its own.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use k8s_openapi::api::core::v1::ObjectReference;
use quorate_api::{API_VERSION, KIND};
use quorate_engine::{ConnectionLimit, Engine};
use quorate_plan::Policy;
use quorate_telemetry::{complaint::Complaint, health::Health, metrics::Metrics};
use tokio::{
    sync::{Semaphore, mpsc},
    task::{AbortHandle, JoinSet},
    time::Instant,
};
use tracing::{Instrument, error, info, info_span, warn};

use super::{backoff::BackOff, queue::WorkQueue};
use crate::{
    cache::store::Key,
    error::KubernetesError,
    events::{EventRecorder, EventSender},
    platform::cluster::{KubernetesPlatform, Shared},
};

/// The name of this controller in metrics.
const NAME: &str = "clusters";
/// The pauses after passes that failed.
const PAUSES: BackOff = BackOff { first: Duration::from_millis(500), longest: Duration::from_secs(30) };
/// How long a pass may take: every call in it has a shorter deadline of its own, so this is a pass that hangs. Less than
/// the time after which [`Health`](quorate_telemetry::health::Health) calls the whole operator stuck.
const LIMIT: Duration = Duration::from_secs(45);
/// How many clusters that something happens to keep the connections to their members between two passes. When hundreds are
/// made at once, all of theirs would take most of the operator's memory.
const BUSY: usize = 8;
/// Up to how many clusters in all those at rest do, too, and those to guards are kept as well: most of a look at a cluster is
/// connecting, and 5 MiB are little.
const FEW: usize = 20;
/// The least time between the beginnings of two passes over one cluster: its objects change in flurries.
const BREATH: Duration = Duration::from_millis(50);

/// What the passes over all clusters share.
#[derive(Clone)]
pub struct ClusterController {
    /// What all clusters share.
    pub shared: Arc<Shared>,
    /// What wakes the task of a cluster.
    pub queue: Arc<WorkQueue>,
    /// Where events for people go.
    pub events: EventSender,
    /// What is counted.
    pub metrics: Arc<Metrics>,
    /// What `/healthz` says.
    pub health: Arc<Health>,
}

/// Looks after all clusters for ever.
pub async fn run(controller: ClusterController, mut events: mpsc::UnboundedReceiver<Key>, workers: usize) {
    let slots = Arc::new(Semaphore::new(workers.max(1)));
    let ClusterController { shared, queue, .. } = &controller;
    let connected = ConnectionLimit::new(BUSY);
    let mut tasks: JoinSet<Key> = JoinSet::new();
    let mut known: BTreeMap<Key, (String, AbortHandle)> = BTreeMap::new();
    loop {
        let key = tokio::select! {
            event = events.recv() => match event {
                Some(key) => key,
                None => return,
            },
            // A task ends when its cluster is gone; one that panicked ends the process.
            Some(ended) = tasks.join_next(), if !tasks.is_empty() => match ended {
                Ok(key) => key,
                Err(error) if error.is_cancelled() => continue,
                Err(error) => {
                    error!(%error, "a task that looks after a cluster panicked");
                    return;
                }
            },
        };
        let there =
            shared.writer.stores.clusters.get(&key.namespace, &key.name).filter(|one| !one.identity.deleting);
        for member in shared.writer.stores.members.of_cluster(&key.namespace, &key.name) {
            queue.enqueue_member(member.identity.key());
        }
        let uid = there.map(|view| view.identity.uid.clone());
        if let Some((old, task)) = known.get(&key) {
            if uid.as_ref() == Some(old) && !task.is_finished() {
                continue;
            }
            task.abort();
            queue.forget(&key);
            known.remove(&key);
        }
        if let Some(uid) = uid {
            let task = Task {
                controller: controller.clone(),
                slots: Arc::clone(&slots),
                connected: connected.clone(),
                metrics: controller.metrics.of_cluster(&key.namespace, &key.name),
                key: key.clone(),
                uid: uid.clone(),
            };
            let span = info_span!("cluster", namespace = key.namespace, name = key.name);
            let handle = tasks.spawn(task.look_after().instrument(span));
            known.insert(key, (uid, handle));
        }
        let few = known.len() <= FEW;
        connected.settled(few);
        shared.guards.keep(few);
    }
}

/// One cluster's passes.
struct Task {
    controller: ClusterController,
    slots: Arc<Semaphore>,
    connected: ConnectionLimit,
    metrics: Arc<Metrics>,
    key: Key,
    uid: String,
}

impl Task {
    /// The cluster, as its events name it.
    fn regarding(&self) -> ObjectReference {
        ObjectReference {
            api_version: Some(API_VERSION.to_owned()),
            kind: Some(KIND.to_owned()),
            namespace: Some(self.key.namespace.clone()),
            name: Some(self.key.name.clone()),
            uid: Some(self.uid.clone()),
            ..ObjectReference::default()
        }
    }

    async fn look_after(self) -> Key {
        let ClusterController { shared, queue, events, health, .. } = &self.controller;
        let changed = queue.notify_of(&self.key);
        let platform = KubernetesPlatform::new(Arc::clone(shared), &self.key, self.uid.clone(), changed);
        let published = platform.shown();
        let mut engine = Engine::new(platform, Policy::kubernetes(), Arc::clone(&self.metrics), published)
            .sharing(self.connected.clone());
        let mut failures = 0;
        let mut recorder = EventRecorder::new(events.clone(), self.regarding());
        let mut complaint = Complaint::default();
        info!("looked after from now on");
        loop {
            if let Some(rest) = shared.writer.terminating.rest(&self.key.namespace) {
                tokio::time::sleep(rest).await;
            }
            let began = Instant::now();
            let slot = {
                let _waiting = self.metrics.operator().waiting(NAME);
                Arc::clone(&self.slots).acquire_owned().await
            };
            let watched = health.pass(self.key.to_string());
            // In a box, so that a cluster at rest does not take the room of a pass.
            let pass = Box::pin(pass(&mut engine, &mut recorder));
            let result = match tokio::time::timeout(LIMIT, pass).await {
                Ok(result) => result,
                Err(_) => {
                    warn!(
                        "a pass took longer than {LIMIT:?} and was given up; nothing is lost, the next one looks anew"
                    );
                    Ok(Duration::ZERO)
                }
            };
            drop((slot, watched));
            self.metrics.operator().reconciled(NAME, if result.is_ok() { "done" } else { "failed" });
            let rest = match result {
                Ok(rest) => {
                    failures = 0;
                    complaint.settle();
                    rest
                }
                Err(KubernetesError::Gone(_)) => {
                    info!("gone; its volumes stay unless its deletionPolicy says otherwise");
                    return self.key;
                }
                Err(error) => {
                    failures += 1;
                    let words = error.to_string();
                    if complaint.is_new(&words) {
                        warn!(error = words, "a pass failed");
                    }
                    let status = engine.pass_failed(&words);
                    // In a box as well.
                    if let Err(error) = Box::pin(engine.publish(status)).await {
                        warn!(%error, "the status could not be shown");
                    }
                    PAUSES.after(failures, &self.key)
                }
            };
            tokio::time::sleep_until(began + BREATH).await;
            engine.rest(rest).await;
        }
    }
}

async fn pass(
    engine: &mut Engine<KubernetesPlatform>,
    recorder: &mut EventRecorder,
) -> Result<Duration, KubernetesError> {
    let before = engine.status().cloned();
    let pass = engine.pass().await?;
    recorder.record(before.as_ref(), &pass.status, &pass.decision, &pass.outcomes);
    Ok(pass.rest)
}
