//! Watches EtcdBackups, and runs the controllers of backups and of backup policies.

use std::{sync::Arc, time::Duration};

use futures::{
    FutureExt,
    future::{join_all, pending},
};
use kube::{Client, core::DeserializeGuard};
use quorate_api::EtcdBackup;
use tokio::{sync::mpsc, time::sleep};

use super::{pod, policy::Policies};
use crate::{
    cache::{
        cached::BackupView,
        store::{Key, Store},
        watch::{Change, follow, scopes},
    },
    controllers::{
        queue::WorkQueue,
        reconcile::{Controller, triggers},
    },
    platform::cluster::Shared,
};

/// How often schedules and recorders are reconciled without an event.
const RESYNC_INTERVAL: Duration = Duration::from_secs(15);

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
    let BackupController { shared, queue } = &controller;
    let store = &Store::default();
    let policies = &Policies::new(shared, queue, store);
    let (backups_due, backups) = mpsc::unbounded_channel();
    let (scopes_due, changed_scopes) = mpsc::unbounded_channel();
    let watches = join_all(scopes(&namespaces).into_iter().map(|namespace| {
        let scope = Policies::scope(namespace.as_deref());
        let (backups_due, scopes_due) = (&backups_due, &scopes_due);
        let view = |object: DeserializeGuard<EtcdBackup>| BackupView::of(object.0);
        follow(client.clone(), namespace, None, view, store, move |change: Change<BackupView>| {
            for backup in change.identities() {
                let _ = backups_due.send(backup.key());
            }
            let _ = scopes_due.send(scope.clone());
        })
    }));
    let backups = triggers(backups, pending);
    let changed_scopes = triggers(changed_scopes, || async move {
        sleep(RESYNC_INTERVAL).await;
        policies.listed()
    });
    let backup = |key: Key| pod::reconcile(key, store, shared).boxed();
    let policy = |scope: Key| policies.reconcile(scope).boxed();
    tokio::select! {
        _ = watches => {}
        () = Controller::new("backups").run(backups, &backup) => {}
        () = Controller::new("backup policies").run(changed_scopes, &policy) => {}
    }
}
