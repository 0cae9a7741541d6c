//! The watch of EtcdBackups, and the loop that it wakes.

use std::{sync::Arc, time::Duration};

use futures::{StreamExt, future::join_all};
use kube::{
    Api, Client, ResourceExt,
    runtime::{WatchStreamExt, reflector, watcher},
};
use quorate_api::EtcdBackup;
use quorate_telemetry::complaint::Complaint;
use tokio::sync::Notify;
use tracing::warn;

use super::{pod, policy::Policies};
use crate::{controllers::queue::WorkQueue, platform::cluster::Shared};

/// How often schedules and recorders are looked at.
const IDLE_INTERVAL: Duration = Duration::from_secs(15);
/// How often a backup is looked at until it is over: no watch shows its Pod.
const BUSY_INTERVAL: Duration = Duration::from_secs(2);

/// What the controller works with.
pub struct BackupController {
    /// What all clusters share.
    pub shared: Arc<Shared>,
    /// What wakes the task of a cluster.
    pub queue: Arc<WorkQueue>,
}

/// Looks after the EtcdBackups of these namespaces, or of all, for ever. Where nobody installed their definition, or the operator
/// may not read them, there are none until that changes.
pub async fn run(controller: BackupController, client: Client, namespaces: Vec<String>) {
    if namespaces.is_empty() {
        return follow(Api::all(client), None, &controller).await;
    }
    let all =
        namespaces.iter().map(|name| follow(Api::namespaced(client.clone(), name), Some(name), &controller));
    join_all(all).await;
}

/// Those of one namespace, or of all.
async fn follow(api: Api<EtcdBackup>, namespace: Option<&str>, controller: &BackupController) {
    let BackupController { shared, queue } = controller;
    let ((known, writer), changed) = (reflector::store(), Notify::new());
    let watch = async {
        let mut complaint = Complaint::default();
        let mut events = watcher(api, watcher::Config::default()).default_backoff().reflect(writer).boxed();
        while let Some(event) = events.next().await {
            match event {
                Ok(_) => changed.notify_one(),
                Err(error) if complaint.is_new(&error.to_string()) => {
                    warn!(%error, "EtcdBackups can't be watched; it is tried again");
                }
                Err(_) => {}
            }
        }
    };
    let reconcile = async {
        let (mut policies, mut complaint) = (Policies::new(shared, queue, namespace), Complaint::default());
        // Before they are listed it is not known which are due.
        while known.wait_until_ready().await.is_ok() {
            let (all, mut rest) = (known.state(), IDLE_INTERVAL);
            for backup in all.iter().filter(|one| pod::is_open(one)) {
                rest = BUSY_INTERVAL;
                if let Err(error) = pod::reconcile(backup, shared).await
                    && complaint.is_new(&error.to_string())
                {
                    warn!(backup = backup.name_any(), %error, "a backup can't be looked after; it is tried again");
                }
            }
            policies.reconcile(&all).await;
            let _ = tokio::time::timeout(rest, changed.notified()).await;
        }
    };
    tokio::join!(watch, reconcile);
}
