//! Watches EtcdUsers and runs the user controller.

use std::{sync::Arc, time::Duration};

use futures::{FutureExt, future::join_all};
use kube::Client;
use quorate_api::EtcdUser;
use tokio::{
    sync::mpsc,
    time::{sleep, timeout},
};

use super::secrets::{RESYNC_INTERVAL, UserSecrets};
use crate::{
    cache::{
        store::Key,
        users::{UserStore, UserView},
        watch::{Change, follow},
    },
    controllers::{
        queue::WorkQueue,
        reconcile::{Controller, triggers},
    },
    events::EventSender,
    platform::cluster::Shared,
};

/// The minimum delay between two resyncs. Every pass over a cluster that has users and is not idle requests one.
const MIN_INTERVAL: Duration = Duration::from_millis(250);

/// Runs the user controller. If the EtcdUser CRD is not installed, or the EtcdUsers cannot be listed or
/// parsed, the users in etcd are left unchanged. Skipping an EtcdUser would revoke its access.
pub(crate) async fn run(shared: Arc<Shared>, queue: Arc<WorkQueue>, client: Client, events: EventSender) {
    let shared = &*shared;
    let queue = &*queue;
    let UserStore { all, unlisted, changed, .. } = &shared.users;
    let (clusters_due, clusters) = mpsc::unbounded_channel();

    let namespaces = unlisted.lock().clone();
    let watches = join_all(namespaces.into_iter().map(|namespace| {
        let scope = namespace.clone();
        let clusters_due = &clusters_due;
        let credential_specs = &shared.credential_specs;
        let view = move |user: EtcdUser| credential_specs.record(user);

        follow(client.clone(), namespace, None, view, all, move |change: Change<UserView>| {
            if let Change::Deleted(user) = &change {
                credential_specs.forget(user);
            }

            match change {
                Change::Listed(_) => {
                    unlisted.lock().remove(&scope);
                    for cluster in shared.writer.stores.clusters.keys() {
                        queue.wake(&cluster);
                    }
                    changed.notify_one();
                }
                // A status update needs no pass over the cluster.
                Change::Applied(user) if user.is_observed() => _ = clusters_due.send(user.cluster),
                Change::Applied(user) | Change::Deleted(user) => {
                    queue.wake(&user.cluster);
                    let _ = clusters_due.send(user.cluster);
                }
            }
        })
    }));

    let secrets = &UserSecrets::new(shared, events);
    let clusters = triggers(clusters, || async move {
        sleep(MIN_INTERVAL).await;
        let _ = timeout(RESYNC_INTERVAL, changed.notified()).await;
        secrets.clusters()
    });
    let reconcile = |cluster: Key| secrets.reconcile(cluster).boxed();

    tokio::select! {
        _ = watches => {}
        () = Controller::new("users").run(clusters, &reconcile) => {}
    }
}
