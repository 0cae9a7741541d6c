//! The watches that feed the caches: one for each kind and namespace, shared by all clusters. Watches of
//! built-in kinds select only objects with the operator's cluster label.

use std::{fmt::Debug, sync::Arc};

use futures::StreamExt;
use k8s_openapi::{
    NamespaceResourceScope,
    api::{core::v1::Service, policy::v1::PodDisruptionBudget},
};
use kube::{
    Api, Client, Resource,
    runtime::{WatchStreamExt, watcher},
};
use quorate_api::{EtcdCluster, EtcdMember};
use quorate_telemetry::last_error::LastError;
use serde::de::DeserializeOwned;
use tokio::{sync::mpsc, task::JoinSet};
use tracing::{debug, warn};

use super::{
    cached::{ClusterView, MemberEntry, MemberView, ObjectView, PodView, PvcView},
    guarded::Guarded,
    store::{Identity, Store, View},
};
use crate::labels;

/// The page size of list requests.
const PAGE_SIZE: u32 = 50;

/// After this many seconds, the API server ends a watch, and the next watch continues from there. kube abandons a watch
/// that has been quiet for five seconds longer, so this limits how long a dead connection goes unnoticed.
const WATCH_SECONDS: u32 = 30;

/// The log message for a watch without permission.
const FORBIDDEN: &str = "the operator may not watch these objects, which blocks their reconciliation; a recreated namespace \
                         has lost the operator's Role, which `helm upgrade --reset-then-reuse-values` creates again";

/// The caches of the watched objects.
#[derive(Debug, Default)]
pub(crate) struct Stores {
    /// The EtcdClusters.
    pub clusters: Store<ClusterView>,
    /// The EtcdMembers.
    pub members: Store<MemberEntry>,
    /// The members' Pods.
    pub pods: Store<PodView>,
    /// The members' PVCs.
    pub claims: Store<PvcView>,
    /// The clusters' Services.
    pub services: Store<ObjectView>,
    /// The clusters' PodDisruptionBudgets.
    pub budgets: Store<ObjectView>,
}

impl Stores {
    /// Returns the EtcdMembers of a cluster, except those that cannot be parsed.
    pub(crate) fn members_of(&self, namespace: &str, cluster: &str) -> Vec<Arc<MemberView>> {
        self.members
            .for_cluster(namespace, cluster)
            .iter()
            .filter_map(|object| object.readable())
            .collect()
    }
}

/// The category of a watched object, which decides which controllers are notified of a change.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Watched {
    /// An EtcdCluster itself.
    Cluster,
    /// A per-member object: an EtcdMember, Pod or PVC.
    OfMember,
    /// A per-cluster object: a Service or PodDisruptionBudget.
    OfCluster,
}

/// A callback that runs for every change, after the cache has been updated.
pub(crate) type OnChange = Arc<dyn Fn(Watched, &Identity) + Send + Sync>;

/// The channel on which a watch reports that its initial list is complete.
pub(crate) type Listed = mpsc::UnboundedSender<()>;

/// Starts the watches of [`Stores`]. `synced` receives a message for each namespace once its EtcdClusters are listed.
///
/// An object that has not been listed yet would appear to be deleted. Nothing is reconciled without an
/// EtcdCluster, so the EtcdClusters of a namespace are listed after all other kinds. A namespace that cannot
/// be listed does not block the others.
pub(crate) fn start(
    tasks: &mut JoinSet<&'static str>,
    client: &Client,
    namespaces: &[String],
    stores: &Arc<Stores>,
    on_change: &OnChange,
    synced: &Listed,
) {
    for namespace in scopes(namespaces) {
        let (listed, mut initial_lists) = mpsc::unbounded_channel();
        let scope = |watched, listed: &Listed| Scope {
            client: client.clone(),
            namespace: namespace.clone(),
            stores: Arc::clone(stores),
            on_change: Arc::clone(on_change),
            watched,
            listed: Some(listed.clone()),
        };
        let selector = Some(labels::CLUSTER);

        let per_member = || scope(Watched::OfMember, &listed);
        tasks.spawn(per_member().follow("EtcdMember", None, member_entry, |stores| &stores.members));
        tasks.spawn(per_member().follow("Pod", selector, PodView::from_pod, |stores| &stores.pods));
        tasks.spawn(
            per_member()
                .follow("PersistentVolumeClaim", selector, PvcView::from_pvc, |stores| &stores.claims),
        );

        let per_cluster = || scope(Watched::OfCluster, &listed);
        let services = ObjectView::new::<Service>;
        let budgets = ObjectView::new::<PodDisruptionBudget>;
        tasks.spawn(per_cluster().follow("Service", selector, services, |stores| &stores.services));
        tasks.spawn(per_cluster().follow("PodDisruptionBudget", selector, budgets, |stores| &stores.budgets));

        let scope = scope(Watched::Cluster, synced);
        let watch_clusters = scope.follow("EtcdCluster", None, cluster_view, |stores| &stores.clusters);
        drop(listed);
        tasks.spawn(async move {
            // The channel closes once every other watch has listed and dropped its sender.
            while initial_lists.recv().await.is_some() {}
            watch_clusters.await
        });
    }
}

fn member_entry(object: Guarded<EtcdMember>) -> MemberEntry {
    MemberEntry::new(object.0)
}

fn cluster_view(object: Guarded<EtcdCluster>) -> ClusterView {
    ClusterView::new(object.0)
}

/// The inputs and outputs of one watch.
struct Scope {
    client: Client,
    /// `None` watches all namespaces.
    namespace: Option<String>,
    stores: Arc<Stores>,
    on_change: OnChange,
    watched: Watched,
    /// Taken when the initial list is complete.
    listed: Option<Listed>,
}

impl Scope {
    /// Feeds one of the [`Stores`]. Returns `kind` if the watch ends.
    async fn follow<K, V: View + Clone>(
        self,
        kind: &'static str,
        label: Option<&'static str>,
        view: fn(K) -> V,
        store: fn(&Stores) -> &Store<V>,
    ) -> &'static str
    where
        K: Resource<DynamicType = (), Scope = NamespaceResourceScope>,
        K: Clone + DeserializeOwned + Debug + Send + 'static,
    {
        let Self { client, namespace, stores, on_change, watched, mut listed } = self;

        let notify = move |change: Change<V>| {
            for object in change.identities() {
                on_change(watched, object);
            }

            // The first change is always the initial list.
            if let Some(listed) = listed.take() {
                let _ = listed.send(());
            }
        };

        follow(client, namespace, label, view, store(&stores), notify).await;
        kind
    }
}

/// Returns the namespace of each watch that covers `namespaces`. `None` stands for all namespaces.
pub(crate) fn scopes(namespaces: &[String]) -> Vec<Option<String>> {
    if namespaces.is_empty() {
        vec![None]
    } else {
        namespaces.iter().cloned().map(Some).collect()
    }
}

/// A change that a watch has made to a cache.
pub(crate) enum Change<V> {
    /// A list is complete. Holds the objects that it contains and the objects that it removed.
    Listed(Vec<Identity>),
    /// An object was created or updated.
    Applied(V),
    /// An object was deleted.
    Deleted(V),
}

impl<V: View> Change<V> {
    /// Returns the affected objects.
    pub(crate) fn identities(&self) -> &[Identity] {
        match self {
            Self::Listed(all) => all,
            Self::Applied(view) | Self::Deleted(view) => std::slice::from_ref(view.identity()),
        }
    }
}

/// Watches one kind indefinitely, optionally only the objects that have `label`, and calls `notify` after each
/// update of `store`. A failed watch is restarted with backoff and lists again.
pub(crate) async fn follow<K, V: View + Clone>(
    client: Client,
    namespace: Option<String>,
    label: Option<&'static str>,
    view: impl Fn(K) -> V,
    store: &Store<V>,
    mut notify: impl FnMut(Change<V>),
) where
    K: Resource<DynamicType = (), Scope = NamespaceResourceScope>,
    K: Clone + DeserializeOwned + Debug + Send + 'static,
{
    let kind = K::kind(&());
    let namespace = namespace.as_deref();

    let api = match namespace {
        Some(namespace) => Api::<K>::namespaced(client, namespace),
        None => Api::all(client),
    };
    let label_selector = label.map(str::to_owned);
    let config = watcher::Config {
        label_selector,
        page_size: Some(PAGE_SIZE),
        timeout: Some(WATCH_SECONDS),
        ..watcher::Config::default()
    };
    let mut events = watcher(api, config).default_backoff().boxed();

    let mut list = Vec::new();
    let mut has_listed = false;
    let mut last_error = LastError::default();
    while let Some(event) = events.next().await {
        match event {
            Ok(watcher::Event::Init) => {
                store.begin_list(namespace);
                list.clear();
            }
            Ok(watcher::Event::InitApply(object)) => list.push(view(object)),
            Ok(watcher::Event::InitDone) => {
                let mut affected: Vec<_> = list.iter().map(|view| view.identity().clone()).collect();
                let removed = store.replace(namespace, std::mem::take(&mut list));
                affected.extend(removed);

                has_listed = true;
                last_error.settle();
                notify(Change::Listed(affected));
            }
            Ok(watcher::Event::Apply(object)) => {
                let view = view(object);
                store.learn(view.clone());
                notify(Change::Applied(view));
            }
            Ok(watcher::Event::Delete(object)) => {
                let view = view(object);
                store.deleted(view.identity());
                notify(Change::Deleted(view));
            }
            Err(error) if is_forbidden(&error) => {
                if last_error.is_new(FORBIDDEN) {
                    warn!(%kind, namespace, "{FORBIDDEN}");
                }
            }
            Err(error) => {
                // After the initial list, interrupted watches are routine.
                let is_blocking = !has_listed || is_parse_error(&error);
                if is_blocking && last_error.is_new(&error.to_string()) {
                    warn!(%kind, namespace, %error, "failed to list objects, which blocks their reconciliation; retrying");
                } else {
                    debug!(%kind, namespace, %error, "watch failed; restarting");
                }
            }
        }
    }
}

fn is_forbidden(error: &watcher::Error) -> bool {
    use watcher::Error::{InitialListFailed, WatchFailed, WatchStartFailed};

    let (InitialListFailed(kube::Error::Api(status))
    | WatchStartFailed(kube::Error::Api(status))
    | WatchFailed(kube::Error::Api(status))) = error
    else {
        return false;
    };
    status.code == 403
}

fn is_parse_error(error: &watcher::Error) -> bool {
    use watcher::Error::{InitialListFailed, WatchFailed};

    matches!(error, InitialListFailed(kube::Error::SerdeError(_)) | WatchFailed(kube::Error::SerdeError(_)))
}

#[cfg(test)]
mod tests {
    use std::{
        sync::atomic::{AtomicBool, Ordering},
        time::Duration,
    };

    use axum::{
        Router,
        extract::{RawQuery, State},
        http::{StatusCode, Uri},
    };
    use kube::Config;
    use serde_json::json;

    use super::*;
    use crate::cache::store::Key;

    /// Lists an EtcdCluster and an unlabeled EtcdMember in each namespace. Forbids listing the Pods of `b`
    /// until `allowed` is set.
    async fn serve(
        State(allowed): State<Arc<AtomicBool>>,
        uri: Uri,
        RawQuery(query): RawQuery,
    ) -> (StatusCode, String) {
        let (path, query) = (uri.path(), query.unwrap_or_default());
        if query.contains("watch=") {
            std::future::pending::<()>().await;
        }
        if path.ends_with("/b/pods") && !allowed.load(Ordering::Relaxed) {
            let refusal =
                json!({ "kind": "Status", "status": "Failure", "reason": "Forbidden", "code": 403 });
            return (StatusCode::FORBIDDEN, refusal.to_string());
        }
        let namespace = if path.contains("/a/") { "a" } else { "b" };
        let cluster = json!({ "metadata": { "name": "demo", "namespace": namespace, "uid": namespace },
            "spec": { "size": 3 } });
        let member = json!({ "metadata": { "name": "demo-a", "namespace": namespace, "uid": "m" }, "spec": {
            "cluster": "demo", "clusterUid": namespace, "serial": 1, "version": "3.6.16", "image": "etcd" } });
        let items = match path {
            _ if path.ends_with("/etcdclusters") => vec![cluster],
            _ if path.ends_with("/etcdmembers") && !query.contains("labelSelector=") => vec![member],
            _ => Vec::new(),
        };
        (StatusCode::OK, json!({ "metadata": { "resourceVersion": "1" }, "items": items }).to_string())
    }

    #[tokio::test]
    async fn a_namespace_that_cannot_be_listed_does_not_block_others() {
        let allowed = Arc::new(AtomicBool::new(false));
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = format!("http://{}", listener.local_addr().unwrap());
        let routes = Router::new().fallback(serve).with_state(Arc::clone(&allowed));
        tokio::spawn(async move { axum::serve(listener, routes).await });
        let client = Client::try_from(Config::new(address.parse().unwrap())).unwrap();

        let (clusters, mut seen) = mpsc::unbounded_channel();
        let (synced, mut known) = mpsc::unbounded_channel();
        let stores = Arc::new(Stores::default());
        let on_change: OnChange = Arc::new(move |watched, cluster| {
            if watched == Watched::Cluster {
                clusters.send(cluster.key()).unwrap();
            }
        });
        let mut tasks = JoinSet::new();
        let namespaces = ["b", "a"].map(str::to_owned);
        start(&mut tasks, &client, &namespaces, &stores, &on_change, &synced);
        tokio::time::timeout(Duration::from_secs(10), known.recv()).await.unwrap();
        let key = |namespace: &str| Key::new(namespace, "demo");
        assert_eq!(seen.recv().await, Some(key("a")));
        assert_eq!(stores.clusters.keys(), [key("a")], "a partly listed namespace has no clusters");
        assert_eq!(stores.members_of("a", "demo").len(), 1, "a member whose label was removed is still seen");
        allowed.store(true, Ordering::Relaxed);
        assert_eq!(seen.recv().await, Some(key("b")));
    }
}
