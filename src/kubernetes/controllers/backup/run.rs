//! The watch of EtcdBackups, and the two loops that it feeds.

use std::{pin::pin, sync::Arc, time::Duration};

use futures::{StreamExt, future::join_all};
use kube::{
    Api, Client,
    runtime::{
        controller::{Action, Controller, Error},
        watcher,
    },
};
use tokio::sync::Notify;
use tracing::{debug, warn};

use super::{pod, policy::Policies};
use crate::{
    api::EtcdBackup,
    kubernetes::{controllers::queue::WorkQueue, platform::cluster::Shared},
    telemetry::complaint::Complaint,
};

/// How often schedules and recorders are looked at, and after how long a look that failed is repeated.
const INTERVAL: Duration = Duration::from_secs(15);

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
    let watch = Controller::new(api, watcher::Config::default());
    let (known, ended) = (watch.store(), Notify::new());
    let backups = async {
        let mut complaint = Complaint::default();
        let mut looks =
            pin!(watch.run(pod::reconcile, |_, _, _| Action::requeue(INTERVAL), Arc::clone(shared)));
        while let Some(looked) = looks.next().await {
            match looked {
                Ok((_, next)) if next == Action::await_change() => ended.notify_one(),
                // Or it was deleted meanwhile.
                Ok(_) | Err(Error::ObjectNotFound(_)) => _ = complaint.settle(),
                Err(error) if complaint.is_new(&error.to_string()) => {
                    warn!(%error, "EtcdBackups can't be looked after; it is tried again")
                }
                Err(error) => debug!(%error, "EtcdBackups still can't be looked after"),
            }
        }
    };
    let policies = async {
        let mut policies = Policies::new(shared, queue, namespace);
        // Before they are listed it is not known which are due.
        while known.wait_until_ready().await.is_ok() {
            policies.reconcile(&known.state()).await;
            let _ = tokio::time::timeout(INTERVAL, ended.notified()).await;
        }
    };
    tokio::join!(backups, policies);
}
