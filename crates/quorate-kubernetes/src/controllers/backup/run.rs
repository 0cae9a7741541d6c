//! Watches EtcdBackups and the Pods that work with backups, and runs the controllers of backups and of backup
//! policies.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use futures::{
    FutureExt,
    future::{join_all, join3, pending},
};
use kube::Client;
use parking_lot::Mutex;
use quorate_api::EtcdBackup;
use tokio::{
    sync::mpsc,
    time::{Instant, sleep},
};

use super::{
    caches::{Caches, WorkerView},
    pod,
    policy::Policies,
};
use crate::{
    cache::{
        cached::BackupView,
        guarded::Guarded,
        store::{Identity, Key},
        watch::{Change, follow, scopes},
    },
    controllers::{
        queue::WorkQueue,
        reconcile::{Controller, triggers},
    },
    events::EventSender,
    labels::{BACKUP_OF, RECORDS},
    platform::cluster::Shared,
};

/// How often policies are reconciled without an event. This reads only the caches.
const RESYNC_INTERVAL: Duration = Duration::from_secs(5);
/// How long the first lists may take before the status of the clusters reports it.
const LIST_TIMEOUT: Duration = Duration::from_secs(60);
/// The name of the watch of EtcdBackups. The watches of Pods are named after their labels.
const BACKUPS: &str = "etcdbackups";

/// The watches that have completed a list, each with its namespace.
type ListedWatches = Mutex<BTreeSet<(&'static str, Option<String>)>>;

fn is_fully_listed(listed: &ListedWatches, namespace: &str) -> bool {
    let listed = listed.lock();
    [BACKUPS, RECORDS, BACKUP_OF]
        .into_iter()
        .all(|watch| listed.contains(&(watch, None)) || listed.contains(&(watch, Some(namespace.to_owned()))))
}

/// Runs the backup controller for these namespaces, or for all namespaces if the list is empty. If the
/// EtcdBackup CRD is not installed or the operator may not list EtcdBackups, the controller keeps retrying. `slots` is
/// the number of scheduled backups that run at a time.
pub(crate) async fn run(
    shared: Arc<Shared>,
    queue: Arc<WorkQueue>,
    events: Option<EventSender>,
    client: Client,
    namespaces: Vec<String>,
    slots: usize,
) {
    let caches = &Caches::new(&shared);
    let policies = &Policies::new(caches, &queue, slots);
    let (backups_due, backups) = mpsc::unbounded_channel();
    let (clusters_due, clusters) = mpsc::unbounded_channel();

    let listed = &ListedWatches::default();
    let watches = join_all(scopes(&namespaces).into_iter().map(|namespace| {
        let backups_due = &backups_due;
        let clusters_due = &clusters_due;
        let scope = namespace.clone();
        let on_change = move |watch: &'static str, is_listed: bool, objects: &[Identity]| {
            if is_listed {
                listed.lock().insert((watch, scope.clone()));
            }
            for object in objects {
                // The Pod of an EtcdBackup has the same name as the EtcdBackup.
                if watch != RECORDS {
                    let _ = backups_due.send(object.key());
                }
                if let Some(cluster) = &object.cluster {
                    let _ = clusters_due.send(Key::new(&object.namespace, cluster));
                }
            }
        };

        let watch_pods = |label, store| {
            let on_change = on_change.clone();
            let notify = move |change: Change<WorkerView>| {
                on_change(label, matches!(change, Change::Listed(_)), change.identities());
            };
            follow(client.clone(), namespace.clone(), Some(label), WorkerView::new, store, notify)
        };
        let recorders = watch_pods(RECORDS, &caches.recorders);
        let workers = watch_pods(BACKUP_OF, &caches.workers);

        let view = |object: Guarded<EtcdBackup>| BackupView::from_parsed(object.0);
        let notify = move |change: Change<BackupView>| {
            on_change(BACKUPS, matches!(change, Change::Listed(_)), change.identities());
        };
        let backups = follow(client.clone(), namespace, None, view, &caches.backups, notify);

        join3(backups, recorders, workers)
    }));

    let backups = triggers(backups, pending);
    let clusters = triggers(clusters, || async move {
        sleep(RESYNC_INTERVAL).await;
        policies.to_resync()
    });

    let reconcile_backup = |key: Key| pod::reconcile(key, caches, events.as_ref()).boxed();
    let started = Instant::now();
    let reconcile_policy = |key: Key| {
        // Until everything is listed, it is unknown which backups are due and which Pods exist.
        let is_ready = is_fully_listed(listed, &key.namespace);
        if !is_ready && started.elapsed() > LIST_TIMEOUT {
            policies.report_unlisted(&key);
        }

        let clusters_due = &clusters_due;
        let work = async move {
            let result = if is_ready {
                policies.reconcile(key).await
            } else {
                Ok(None)
            };
            for next in policies.admissible() {
                let _ = clusters_due.send(next);
            }
            result
        };
        work.boxed()
    };

    tokio::select! {
        _ = watches => {}
        () = Controller::new("backups").run(backups, &reconcile_backup) => {}
        () = Controller::new("backup policies").run(clusters, &reconcile_policy) => {}
    }
}
