//! The EtcdUser watch.

use std::{collections::BTreeSet, sync::Arc};

use futures::{StreamExt, future::join_all};
use kube::{
    Api, Client,
    runtime::{
        WatchStreamExt,
        watcher::{Config, Event, watcher},
    },
};
use quorate_api::EtcdUser;
use quorate_telemetry::complaint::Complaint;
use tracing::warn;

use crate::{
    cache::users::{UserStore, UserView},
    controllers::queue::WorkQueue,
    platform::cluster::Shared,
};

/// Watches EtcdUsers indefinitely. If the EtcdUser CRD is not installed or the operator may not list
/// EtcdUsers, the users in etcd are left unchanged.
pub async fn run(shared: Arc<Shared>, queue: Arc<WorkQueue>, client: Client) {
    let namespaces = shared.users.unlisted.lock().clone();
    join_all(namespaces.into_iter().map(|namespace| follow(&shared, &queue, client.clone(), namespace)))
        .await;
}

async fn follow(shared: &Shared, queue: &WorkQueue, client: Client, namespace: Option<String>) {
    let UserStore { all, unlisted, changed, .. } = &shared.users;
    let api: Api<EtcdUser> = match &namespace {
        Some(name) => Api::namespaced(client, name),
        None => Api::all(client),
    };
    let learn = |user| {
        let user = Arc::new(UserView::of(user));
        let before = all.lock().insert(user.identity.key(), Arc::clone(&user));
        if before.is_none_or(|before| before.generation != user.generation) {
            queue.wake(&user.cluster);
        }
        user.identity.key()
    };
    let (mut listed, mut complaint) = (BTreeSet::new(), Complaint::default());
    let mut events = watcher(api, Config::default().page_size(50)).default_backoff().boxed();
    while let Some(event) = events.next().await {
        match event {
            Ok(Event::Init) => listed.clear(),
            Ok(Event::InitApply(user)) => _ = listed.insert(learn(user)),
            Ok(Event::InitDone) => {
                let elsewhere = |other: &String| namespace.as_ref().is_some_and(|name| name != other);
                all.lock().retain(|key, _| listed.remove(key) || elsewhere(&key.namespace));
                unlisted.lock().remove(&namespace);
                shared.writer.stores.clusters.keys().iter().for_each(|cluster| queue.wake(cluster));
            }
            Ok(Event::Apply(user)) => _ = learn(user),
            Ok(Event::Delete(user)) => {
                let user = UserView::of(user);
                all.lock().remove(&user.identity.key());
                queue.wake(&user.cluster);
            }
            Err(error) if complaint.is_new(&error.to_string()) => {
                warn!(namespace = namespace.as_deref(), %error, "failed to watch EtcdUsers; retrying");
            }
            Err(_) => {}
        }
        changed.notify_one();
    }
}
