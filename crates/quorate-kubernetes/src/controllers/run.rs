//! The controllers and their watches, started and kept together.

use std::{pin::Pin, sync::Arc};

use parking_lot::Mutex;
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
    backup::{self, run::BackupController},
    cluster::{self, ClusterController},
    member::{self, apply::MemberController},
    queue::WorkQueue,
    user,
};
use crate::{
    api_server::writes::ApiWriter,
    cache::{
        users::UserStore,
        watch::{self, OnChange, Stores},
    },
    certificates::Secrets,
    events,
    platform::{cluster::Shared, guards::Guards},
};

/// What the controllers work with.
#[derive(Clone)]
pub struct Context {
    /// The connection to the API server.
    pub client: kube::Client,
    /// The namespaces to look after; all of them when empty.
    pub namespaces: Vec<String>,
    /// The operator's own image, which brings the guard into the members' Pods.
    pub image: String,
    /// The domain of the Kubernetes cluster, as in `demo.default.svc.<domain>`.
    pub cluster_domain: String,
    /// Who this replica is: the name of its Pod.
    pub identity: String,
    /// How many clusters are looked after at the same time.
    pub workers: usize,
    /// What is counted.
    pub metrics: Arc<Metrics>,
    /// What `/healthz` and `/readyz` say.
    pub health: Arc<Health>,
}

/// Why the controllers ended.
#[derive(Debug, thiserror::Error)]
pub enum RunError {
    /// A task ended that must not.
    #[error("the task {0} ended; this is a fault of the program, and the log may say more")]
    TaskEnded(&'static str),
}

/// Runs until a task ends, which none does unless it panicked. Everything stops when the future is dropped.
///
/// # Errors
/// When a task ended.
pub async fn run(context: Context) -> Result<(), RunError> {
    let Context { client, metrics, health, workers, .. } = context;
    let stores = Arc::new(Stores::default());
    let (clusters_due, clusters) = mpsc::unbounded_channel();
    let (members_due, members) = mpsc::unbounded_channel();
    let queue = Arc::new(WorkQueue::new(clusters_due, members_due.clone()));
    let on_change: OnChange = {
        let queue = Arc::clone(&queue);
        Arc::new(move |watched, identity| queue.enqueue(watched, identity))
    };
    let (synced, mut known) = mpsc::unbounded_channel();
    let mut tasks = JoinSet::new();
    watch::start(&mut tasks, &client, &context.namespaces, &stores, &on_change, &synced);
    tokio::select! {
        Some(()) = known.recv() => {}
        ended = tasks.join_next() => return Err(which(ended)),
    }
    info!(
        clusters = stores.clusters.len(),
        members = stores.members.len(),
        "the watches are in step, or those of one namespace of several"
    );
    health.stage(Stage::Synced);
    let (events, sender) = events::channel(client.clone(), &context.identity, Arc::clone(&metrics));
    let writer = ApiWriter::new(client.clone(), stores);
    let shared = Arc::new(Shared {
        secrets: Secrets::new(writer.clone()),
        writer,
        guards: Guards::default(),
        image: context.image,
        cluster_domain: context.cluster_domain,
        members_due,
        setbacks: Mutex::default(),
        backups: Mutex::default(),
        users: UserStore::new(&context.namespaces),
    });
    let mut spawn = |name: &'static str, work: Pin<Box<dyn Future<Output = ()> + Send>>| {
        let guard = health.task(name);
        tasks.spawn(async move {
            let _guard = guard;
            work.await;
            name
        });
    };
    spawn("events", Box::pin(sender.run()));
    let controller = Arc::new(MemberController::new(Arc::clone(&shared), Arc::clone(&queue)));
    spawn("members", Box::pin(member::run::run(controller, Arc::clone(&metrics), members, workers)));
    spawn(
        "watch of users",
        Box::pin(user::watch::run(Arc::clone(&shared), Arc::clone(&queue), client.clone())),
    );
    spawn("users", Box::pin(user::secrets::run(Arc::clone(&shared))));
    let backups = BackupController { shared: Arc::clone(&shared), queue: Arc::clone(&queue) };
    spawn("backups", Box::pin(backup::run::run(backups, client, context.namespaces)));
    let controller = ClusterController { shared, queue, events, metrics, health: Arc::clone(&health) };
    spawn("clusters", Box::pin(cluster::run(controller, clusters, workers)));
    Err(which(tasks.join_next().await))
}

fn which(ended: Option<Result<&'static str, JoinError>>) -> RunError {
    match ended {
        Some(Ok(name)) => RunError::TaskEnded(name),
        Some(Err(_)) => RunError::TaskEnded("of a controller, by a panic,"),
        None => RunError::TaskEnded("set"),
    }
}
