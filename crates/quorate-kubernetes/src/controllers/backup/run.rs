//! The EtcdBackup watch and the backup controller's reconcile loop.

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

/// How often schedules and recorders are reconciled.
const IDLE_INTERVAL: Duration = Duration::from_secs(15);
/// How often an unfinished backup is polled. Backup Pods are not watched.
const BUSY_INTERVAL: Duration = Duration::from_secs(2);

/// The dependencies of the backup controller.
pub struct BackupController {
    /// State shared by all controllers.
    pub shared: Arc<Shared>,
    /// Wakes the task of a cluster.
    pub queue: Arc<WorkQueue>,
}

/// Runs the backup controller for these namespaces, or for all namespaces if the list is empty. If the
/// EtcdBackup CRD is not installed or the operator may not list EtcdBackups, the controller keeps retrying.
pub async fn run(controller: BackupController, client: Client, namespaces: Vec<String>) {
    if namespaces.is_empty() {
        return follow(Api::all(client), None, &controller).await;
    }
    let all =
        namespaces.iter().map(|name| follow(Api::namespaced(client.clone(), name), Some(name), &controller));
    join_all(all).await;
}

/// Watches and reconciles the EtcdBackups of one namespace, or of all namespaces.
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
                    warn!(namespace, %error, "failed to watch EtcdBackups; retrying");
                }
                Err(_) => {}
            }
        }
    };
    let reconcile = async {
        let (mut policies, mut complaint) = (Policies::new(shared, queue, namespace), Complaint::default());
        // Which backups are due is unknown until the existing EtcdBackups are listed.
        while known.wait_until_ready().await.is_ok() {
            let (all, mut interval) = (known.state(), IDLE_INTERVAL);
            for backup in all.iter().filter(|backup| pod::is_unfinished(backup)) {
                interval = BUSY_INTERVAL;
                if let Err(error) = pod::reconcile(backup, shared).await
                    && complaint.is_new(&error.to_string())
                {
                    warn!(
                        backup = backup.name_any(),
                        namespace = backup.namespace(),
                        %error,
                        "failed to reconcile EtcdBackup; retrying"
                    );
                }
            }
            policies.reconcile(&all).await;
            let _ = tokio::time::timeout(interval, changed.notified()).await;
        }
    };
    tokio::join!(watch, reconcile);
}
