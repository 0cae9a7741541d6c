//! The cluster controller, which runs a reconcile loop for each EtcdCluster in a separate task.

use std::{collections::BTreeMap, ops::ControlFlow, sync::Arc, time::Duration};

use k8s_openapi::api::core::v1::ObjectReference;
use quorate_api::{API_VERSION, KIND};
use quorate_plan::{Policy, status::ClusterStatus};
use quorate_reconciler::{ConnectionLimit, Driver, Pass, PassError, PassPermit, Platform, Reconciler};
use quorate_telemetry::{
    health::{Health, PassGuard, Unpublished},
    metrics::Metrics,
};
use tokio::{
    sync::{OwnedSemaphorePermit, Semaphore, mpsc},
    task::{AbortHandle, JoinSet},
    time::Instant,
};
use tracing::{Instrument, error, info, info_span, warn};

use super::{
    backoff::BackOff,
    queue::WorkQueue,
    slots::{Slot, Slots, max_in_progress},
};
use crate::{
    api_server::cluster::cluster_fingerprint,
    cache::store::Key,
    error::KubernetesError,
    events::{EventDraft, EventRecorder, EventSender, Kind},
    platform::cluster::{KubernetesPlatform, Shared},
};

/// The name of this controller in metrics.
const NAME: &str = "clusters";
/// The retry delays after failed passes.
const BACKOFF: BackOff = BackOff { first: Duration::from_millis(500), longest: Duration::from_secs(30) };
/// How often at most a pass is followed by a reconciliation of all members, which renews their certificates. The members
/// then use the Secrets that the pass has read, and need no requests if nothing is missing.
const MEMBER_RESYNC: Duration = Duration::from_secs(20);
/// How many busy clusters keep their member connections open between passes. When hundreds of clusters are
/// created at once, keeping all connections would use most of the operator's memory.
const MAX_CONNECTED_BUSY: usize = 8;
/// With at most this many clusters, idle clusters keep their connections too, and so do the guard clients.
/// Connecting is most of the cost of observing a cluster, and these connections use only about 5 MiB.
const FEW_CLUSTERS: usize = 20;
/// A pass that takes this long has waited for a timeout.
const SLOW_PASS: Duration = Duration::from_secs(1);

/// The dependencies of the cluster controller.
#[derive(Clone)]
pub(crate) struct ClusterController {
    /// State shared by all controllers.
    pub shared: Arc<Shared>,
    /// Wakes the task of a cluster.
    pub queue: Arc<WorkQueue>,
    /// The queue of Kubernetes Events.
    pub events: EventSender,
    /// The operator's metrics.
    pub metrics: Arc<Metrics>,
    /// The state behind `/healthz`.
    pub health: Arc<Health>,
}

impl ClusterController {
    fn enqueue_members(&self, cluster: &Key) {
        for member in self.shared.writer.stores.members.for_cluster(&cluster.namespace, &cluster.name) {
            self.queue.enqueue_member(member.identity.key());
        }
    }
}

/// Runs the cluster controller. Returns only if `events` is closed or a cluster's task panics.
pub(crate) async fn run(
    controller: ClusterController,
    mut events: mpsc::UnboundedReceiver<Key>,
    workers: usize,
) {
    let slots = Slots::new(workers);
    let slow_polls = Arc::new(Semaphore::new(max_in_progress(workers) / 3));
    let ClusterController { shared, queue, .. } = &controller;
    let connected = ConnectionLimit::new(MAX_CONNECTED_BUSY);
    let mut tasks: JoinSet<Key> = JoinSet::new();
    let mut running: BTreeMap<Key, (String, AbortHandle)> = BTreeMap::new();
    let mut fingerprints: BTreeMap<Key, u64> = BTreeMap::new();

    loop {
        let key = tokio::select! {
            event = events.recv() => match event {
                Some(key) => key,
                None => return,
            },
            // A task exits when its cluster is deleted. A panic in a task stops the process.
            Some(ended) = tasks.join_next(), if !tasks.is_empty() => match ended {
                Ok(key) => key,
                Err(error) if error.is_cancelled() => continue,
                Err(error) => {
                    error!(%error, "cluster reconcile task panicked");
                    return;
                }
            },
        };

        let existing = shared
            .writer
            .stores
            .clusters
            .get(&key.namespace, &key.name)
            .filter(|view| !view.identity.deleting);

        // Most events are updates of the status, for which no member has to read its Secrets.
        let fingerprint = existing.as_deref().map(cluster_fingerprint);
        let previous_fingerprint = match fingerprint {
            Some(fingerprint) => fingerprints.insert(key.clone(), fingerprint),
            None => fingerprints.remove(&key),
        };
        if previous_fingerprint != fingerprint {
            controller.enqueue_members(&key);
        }

        let uid = existing.map(|view| view.identity.uid.clone());
        if let Some((task_uid, task)) = running.get(&key) {
            if uid.as_ref() == Some(task_uid) && !task.is_finished() {
                continue;
            }
            task.abort();
            queue.forget(&key);
            running.remove(&key);
        }

        if let Some(uid) = uid {
            let task = Task {
                controller: controller.clone(),
                slots: slots.clone(),
                slow_polls: Arc::clone(&slow_polls),
                connected: connected.clone(),
                metrics: controller.metrics.for_cluster(&key.namespace, &key.name),
                key: key.clone(),
                uid: uid.clone(),
            };
            let span = info_span!("cluster", namespace = key.namespace, name = key.name);
            let handle = tasks.spawn(task.run().instrument(span));
            running.insert(key, (uid, handle));
        }

        let has_few_clusters = running.len() <= FEW_CLUSTERS;
        connected.settled(has_few_clusters);
        shared.guards.keep(has_few_clusters);
    }
}

/// The reconcile loop of one cluster.
struct Task {
    controller: ClusterController,
    slots: Slots,
    /// Limits the passes that repeat a slow pass although nothing has changed. Hundreds of clusters with an unreachable
    /// member would otherwise load the API server, and leave no room for the passes that react to a change.
    slow_polls: Arc<Semaphore>,
    connected: ConnectionLimit,
    metrics: Arc<Metrics>,
    key: Key,
    uid: String,
}

impl Task {
    /// Returns the reference to the EtcdCluster that its Events use.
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

    async fn run(self) -> Key {
        let ClusterController { shared, queue, events, .. } = &self.controller;
        let changed = queue.notify_of(&self.key);
        let platform = KubernetesPlatform::new(Arc::clone(shared), &self.key, self.uid.clone(), changed);
        let published = platform.published();
        let mut reconciler =
            Reconciler::new(platform, Policy::kubernetes(), Arc::clone(&self.metrics), published)
                .sharing(self.connected.clone());
        let recorder = EventRecorder::new(events.clone(), self.regarding());

        info!("started reconciling cluster");
        let mut driver = TaskDriver {
            task: self,
            recorder,
            before: None,
            began_at: Instant::now(),
            resynced_at: Instant::now(),
            is_published: true,
            unpublished: None,
            slow_poll_at: None,
        };
        reconciler.run(&mut driver).await;
        driver.task.key
    }
}

struct TaskDriver {
    task: Task,
    recorder: EventRecorder,
    /// The status before the pass in progress. Boxed, so that an idle cluster reserves no memory for it.
    before: Option<Box<ClusterStatus>>,
    /// When the pass in progress began.
    began_at: Instant,
    /// Whether the EtcdCluster shows the result of that pass.
    is_published: bool,
    unpublished: Option<Unpublished>,
    /// When all members were last enqueued.
    resynced_at: Instant,
    /// When the next pass is due without a change, if the last pass was slow.
    slow_poll_at: Option<Instant>,
}

impl TaskDriver {
    /// Waits for room if the next pass is one of the [`Task::slow_polls`], or until the cluster changes.
    async fn admit_slow_poll(&mut self, platform: &KubernetesPlatform) -> Option<OwnedSemaphorePermit> {
        let due = self.slow_poll_at.take()?;
        if Instant::now() < due {
            return None;
        }

        tokio::select! {
            permit = Arc::clone(&self.task.slow_polls).acquire_owned() => permit.ok(),
            () = platform.changed() => None,
        }
    }
}

impl Driver<KubernetesPlatform> for TaskDriver {
    type Guard = (Slot, Option<OwnedSemaphorePermit>, PassGuard);

    /// Enough for 24 writes at the slowest rate that keeps the Lease. It is shorter than the time after which [`Health`]
    /// reports the whole operator as stuck.
    const PASS_TIMEOUT: Duration = Duration::from_secs(120);
    /// The objects of a cluster change in bursts.
    const MIN_INTERVAL: Duration = Duration::from_millis(50);

    async fn begin(&mut self, reconciler: &Reconciler<KubernetesPlatform>) -> PassPermit<Self::Guard> {
        let slow_poll = self.admit_slow_poll(reconciler.platform()).await;

        let Task { controller, slots, metrics, key, .. } = &self.task;
        if let Some(remaining) = controller.shared.writer.terminating.backoff(&key.namespace) {
            tokio::time::sleep(remaining).await;
        }

        let _waiting = metrics.operator().waiting(NAME);
        let slot = slots.acquire().await;

        self.before = reconciler.status().cloned().map(Box::new);
        self.began_at = Instant::now();
        self.is_published = true;
        PassPermit::Run((slot, slow_poll, controller.health.pass(key.to_string())))
    }

    fn retry_after(&mut self, error: &PassError<KubernetesError>, failures: u32) -> Option<Duration> {
        match error {
            PassError::Platform(KubernetesError::Gone(_)) => {
                info!("EtcdCluster was deleted; its PVCs are kept unless deletionPolicy says otherwise");
                return None;
            }
            // If the EtcdCluster still exists, it gets a new task, which waits for the namespace's backoff.
            PassError::Platform(KubernetesError::Call(error)) if error.is_namespace_terminating() => {
                info!("the namespace is being deleted");
                return None;
            }
            _ => {}
        }

        self.task.metrics.operator().reconciled(NAME, "failed");
        Some(BACKOFF.after(failures, &self.task.key))
    }

    fn unpublished(&mut self, _: &KubernetesPlatform, error: KubernetesError) -> bool {
        if error.is_caused_by_deletion() {
            return false;
        }

        warn!(%error, "failed to update the EtcdCluster status");
        let Task { controller, key, .. } = &self.task;
        self.unpublished
            .get_or_insert_with(|| Unpublished::new(&controller.health, key.to_string(), self.began_at));
        self.is_published = false;
        false
    }

    fn end(
        &mut self,
        platform: &KubernetesPlatform,
        result: Result<&Pass, &ClusterStatus>,
    ) -> ControlFlow<()> {
        if self.is_published {
            self.unpublished = None;
        }
        if self.resynced_at.elapsed() >= MEMBER_RESYNC && !platform.skips_secrets() {
            self.resynced_at = Instant::now();
            self.task.controller.enqueue_members(&self.task.key);
        }

        let cluster = self.task.controller.shared.cluster(&self.task.key);
        for (reason, note) in std::mem::take(&mut *platform.pending_events.lock()) {
            let draft =
                EventDraft { kind: Kind::Normal, reason: reason.into(), note, action: "Inherit".into() };
            self.task
                .controller
                .events
                .send(&self.task.regarding(), cluster.as_deref(), draft);
        }

        let before = self.before.take();
        if let Ok(pass) = result {
            // The next step of an operation follows without a rest.
            if self.began_at.elapsed() >= SLOW_PASS && !pass.requeue_after.is_zero() {
                self.slow_poll_at = Some(Instant::now() + pass.requeue_after);
            }

            self.task.metrics.operator().reconciled(NAME, "done");
            self.recorder.record_pass(cluster.as_deref(), before.as_deref(), pass);
        }

        ControlFlow::Continue(())
    }
}
