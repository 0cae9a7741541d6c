//! The released entry points of the controllers, which take [`Shared`] instead of the operator's whole state.

use std::sync::{Arc, Weak};

use kube::Client;
use parking_lot::Mutex;
use quorate_plan::status::ClusterStatus;
use quorate_telemetry::{health::Health, metrics::Metrics};
use tokio::sync::{Notify, mpsc};

use crate::{
    cache::store::Key,
    controllers::{backup, cluster, queue::WorkQueue},
    events::EventSender,
    platform::cluster::{KubernetesPlatform, OperatorState, Shared},
};

/// Returns the same state to all controllers that a program starts with one [`Shared`].
fn operator_state(shared: Arc<Shared>) -> Arc<OperatorState> {
    static STATES: Mutex<Vec<Weak<OperatorState>>> = Mutex::new(Vec::new());

    let mut states = STATES.lock();
    states.retain(|state| state.strong_count() > 0);

    let existing = states
        .iter()
        .filter_map(Weak::upgrade)
        .find(|state| Arc::ptr_eq(&state.released, &shared));
    if let Some(state) = existing {
        return state;
    }

    let state = OperatorState::new(shared);
    states.push(Arc::downgrade(&state));
    state
}

impl KubernetesPlatform {
    /// Creates the platform for the cluster with this key and UID. The caller must notify `changed` when any
    /// of the cluster's objects changes.
    pub fn new(shared: Arc<Shared>, key: &Key, uid: String, changed: Arc<Notify>) -> Self {
        Self::with_state(operator_state(shared), key, uid, changed)
    }

    /// Returns the published status, even if one of the cluster's EtcdMembers cannot be parsed.
    pub fn shown(&self) -> Option<ClusterStatus> {
        self.objects.status()
    }
}

/// The dependencies of the backup controller.
pub struct BackupController {
    /// State shared by all controllers.
    pub shared: Arc<Shared>,
    /// Wakes the task of a cluster.
    pub queue: Arc<WorkQueue>,
}

/// Runs the backup controller for these namespaces, or for all namespaces if the list is empty.
pub async fn run_backups(controller: BackupController, client: Client, namespaces: Vec<String>) {
    let state = operator_state(controller.shared);
    backup::run::run(state, controller.queue, None, client, namespaces, usize::MAX).await;
}

/// The dependencies of the cluster controller.
#[derive(Clone)]
pub struct ClusterController {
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

/// Runs the cluster controller. Returns only if `due` is closed or a cluster's task panics.
pub async fn run_clusters(controller: ClusterController, due: mpsc::UnboundedReceiver<Key>, workers: usize) {
    let ClusterController { shared, queue, events, metrics, health } = controller;
    let controller =
        cluster::ClusterController { shared: operator_state(shared), queue, events, metrics, health };
    cluster::run(controller, due, workers).await;
}
