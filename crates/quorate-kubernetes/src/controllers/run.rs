//! Starts and supervises the controllers and their watches.

use std::{pin::Pin, sync::Arc};

use quorate_telemetry::{
    health::{Health, Stage},
    metrics::Metrics,
};
use tokio::{
    sync::mpsc,
    task::{JoinError, JoinSet},
};
use tracing::info;

use super::{
    backup,
    cluster::{self, ClusterController},
    member::{self, apply::MemberController},
    queue::WorkQueue,
    user,
};
use crate::{
    api_server::writes::ApiWriter,
    cache::watch::{self, OnChange, Stores},
    events,
    platform::cluster::Shared,
    render::ImagePull,
};

/// The configuration and dependencies of the controllers.
#[derive(Clone)]
pub struct Context {
    /// The connection to the API server.
    pub client: kube::Client,
    /// The namespaces to manage, or all namespaces if empty.
    pub namespaces: Vec<String>,
    /// The operator's own image, from which an init container copies the guard into each member's Pod.
    pub image: String,
    /// The registry mirror and the pull Secrets for the Pods of all clusters.
    pub image_pull: ImagePull,
    /// The domain of the Kubernetes cluster, as in `demo.default.svc.<domain>`.
    pub cluster_domain: String,
    /// The identity of this replica, which is the name of its Pod.
    pub identity: String,
    /// The Lease of the operator, as `NAMESPACE/NAME`. The status of every cluster names it.
    pub lease: Option<String>,
    /// How many clusters are reconciled concurrently, not counting those that only wait for a member.
    pub workers: usize,
    /// The operator's metrics.
    pub metrics: Arc<Metrics>,
    /// The state behind `/healthz` and `/readyz`.
    pub health: Arc<Health>,
}

/// The reason that the controllers stopped.
#[derive(Debug, thiserror::Error)]
pub enum RunError {
    /// A task that should run forever exited. Holds the task's name, or the cause if the name is unknown.
    #[error("an operator task exited unexpectedly ({0}); this is a bug, check the log for details")]
    TaskEnded(&'static str),
}

/// Runs all controllers until a task exits, which happens only after a panic. Dropping the future stops all
/// tasks.
///
/// # Errors
/// Returns an error when a task exits.
pub async fn run(context: Context) -> Result<(), RunError> {
    let Context {
        client,
        namespaces,
        image,
        image_pull,
        cluster_domain,
        identity,
        lease,
        workers,
        metrics,
        health,
    } = context;

    let stores = Arc::new(Stores::default());
    let (clusters_due, clusters) = mpsc::unbounded_channel();
    let (members_due, members) = mpsc::unbounded_channel();
    let queue = Arc::new(WorkQueue::new(clusters_due, members_due.clone()));
    let on_change: OnChange = {
        let queue = Arc::clone(&queue);
        Arc::new(move |watched, identity| queue.enqueue(watched, identity))
    };

    let (synced, mut sync_events) = mpsc::unbounded_channel();
    let mut tasks = JoinSet::new();
    watch::start(&mut tasks, &client, &namespaces, &stores, &on_change, &synced);
    tokio::select! {
        Some(()) = sync_events.recv() => {}
        ended = tasks.join_next() => return Err(task_error(ended)),
    }
    info!(
        clusters = stores.clusters.len(),
        members = stores.members.len(),
        "caches synced for at least one watched namespace"
    );
    health.stage(Stage::Synced);

    let (events, sender) = events::channel(client.clone(), &identity, Arc::clone(&metrics));
    let writer = ApiWriter::new(client.clone(), stores);
    let shared = Arc::new(Shared::new(writer, image, cluster_domain, &namespaces, members_due, lease));

    let mut spawn = |name: &'static str, work: Pin<Box<dyn Future<Output = ()> + Send>>| {
        let guard = health.task(name);
        tasks.spawn(async move {
            let _guard = guard;
            work.await;
            name
        });
    };

    spawn("events", Box::pin(sender.run()));

    let controller = Arc::new(MemberController::new(Arc::clone(&shared)).with_image_pull(&image_pull));
    spawn("members", Box::pin(member::run::run(controller, Arc::clone(&metrics), members, workers)));

    let users = user::run::run(Arc::clone(&shared), Arc::clone(&queue), client.clone(), events.clone());
    spawn("users", Box::pin(users));

    let backups = backup::run::run(
        Arc::clone(&shared),
        Arc::clone(&queue),
        Some(events.clone()),
        client,
        namespaces,
        workers,
    );
    spawn("backups", Box::pin(backups));

    let controller = ClusterController { shared, queue, events, metrics, health: Arc::clone(&health) };
    spawn("clusters", Box::pin(cluster::run(controller, clusters, workers)));

    Err(task_error(tasks.join_next().await))
}

fn task_error(result: Option<Result<&'static str, JoinError>>) -> RunError {
    match result {
        Some(Ok(name)) => RunError::TaskEnded(name),
        Some(Err(_)) => RunError::TaskEnded("panic"),
        None => RunError::TaskEnded("no tasks left"),
    }
}
