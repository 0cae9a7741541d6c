//! Tests of races and failures that need the operator and a mock API server together.

mod answers;
mod fleet;
mod passes;
mod spec;

use std::{
    collections::BTreeMap,
    sync::{Arc, OnceLock},
    time::Duration,
};

use axum::{
    Router,
    extract::State,
    http::{Method, StatusCode, Uri},
};
use kube::{Client, Config};
use parking_lot::Mutex;
use serde_json::{Value, json};
use tokio::sync::mpsc;

use super::{
    api_server::writes::ApiWriter,
    cache::{
        cached::{ClusterView, MemberEntry, PodView},
        store::{Identity, Key},
        watch::Stores,
    },
    controllers::{backup, member::apply::MemberController, queue::WorkQueue, user},
    platform::cluster::{KubernetesPlatform, Shared},
};

/// A mock API server: the readable objects, keyed by path suffix, and a log of the writes.
#[derive(Default)]
struct Server {
    objects: BTreeMap<&'static str, Value>,
    /// If set, the Pod is recreated in this cache while a read of it is in flight.
    recreating: OnceLock<Arc<Stores>>,
    /// If set, the member is marked as discarded in this cache while its PVC is being created.
    discarding: OnceLock<Arc<Stores>>,
    /// If set, every write is rejected as it is in a terminating namespace.
    terminating: OnceLock<()>,
    writes: Mutex<Vec<String>>,
    client: OnceLock<Client>,
}

/// Accepts every write except changes to Pods, for which a webhook fails.
async fn serve(
    State(server): State<Arc<Server>>,
    method: Method,
    uri: Uri,
    body: String,
) -> (StatusCode, String) {
    let failure = |code: StatusCode, reason: &str, cause: &str| {
        let status =
            json!({ "status": "Failure", "reason": reason, "message": cause, "code": code.as_u16() });
        (code, status.to_string())
    };
    if method == Method::GET {
        if let Some(stores) = server.recreating.get().filter(|_| uri.path().ends_with("/pods/demo-a")) {
            stores.pods.learn(recreated());
        }
        let found = server.objects.iter().find(|(path, _)| uri.path().ends_with(*path));
        return match found {
            Some((_, object)) => (StatusCode::OK, object.to_string()),
            None => failure(StatusCode::NOT_FOUND, "NotFound", "there is none"),
        };
    }
    server.writes.lock().push(format!("{method} {}", uri.path()));
    if server.terminating.get().is_some() {
        let details = json!({ "causes": [{ "reason": "NamespaceTerminating" }] });
        let status = json!({ "status": "Failure", "reason": "Forbidden", "code": 403, "details": details });
        return (StatusCode::FORBIDDEN, status.to_string());
    }
    if let Some(stores) = server.discarding.get() {
        stores
            .members
            .learn(MemberEntry::new(Ok(serde_json::from_value(member(2, true)).unwrap())));
    }
    if uri.path().contains("/pods/") {
        return failure(StatusCode::INTERNAL_SERVER_ERROR, "InternalError", "failed calling webhook");
    }
    let status = server
        .objects
        .iter()
        .find(|(path, _)| path.ends_with("/status") && uri.path().ends_with(*path));
    (StatusCode::OK, status.map_or(body, |(_, object)| object.to_string()))
}

/// Returns an operator whose caches hold the plaintext cluster `demo`, its member `demo-a` and the member's
/// Pod.
async fn operator(objects: BTreeMap<&'static str, Value>, pod: Identity) -> (Arc<Server>, Shared) {
    let server = Arc::new(Server { objects, ..Server::default() });
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = format!("http://{}", listener.local_addr().unwrap());
    let routes = Router::new().fallback(serve).with_state(Arc::clone(&server));
    tokio::spawn(async move { axum::serve(listener, routes).await });
    let client = Client::try_from(Config::new(address.parse().unwrap())).unwrap();

    let stores = Arc::new(Stores::default());
    stores
        .clusters
        .learn(ClusterView::new(Ok(serde_json::from_value(cluster()).unwrap())));
    stores
        .members
        .learn(MemberEntry::new(Ok(serde_json::from_value(member(1, false)).unwrap())));
    let pod = Identity { namespace: "ns".into(), name: "demo-a".into(), uid: "p".into(), ..pod };
    stores
        .pods
        .learn(PodView { identity: pod, owner: Some("m".into()), ..PodView::default() });
    assert!(server.client.set(client.clone()).is_ok());
    let writer = ApiWriter::new(client, stores);
    let members_due = mpsc::unbounded_channel().0;
    let shared = Shared::new(writer, "quorate".into(), "cluster.local".into(), &[], members_due, None);
    (server, shared)
}

fn cluster() -> Value {
    let plain = json!({ "mode": "Disabled" });
    json!({
        "metadata": { "name": "demo", "namespace": "ns", "uid": "c", "resourceVersion": "1" },
        "spec": {
            "size": 3, "tls": { "peer": plain, "client": plain },
            "podTemplate": { "metadata": { "labels": { "team": "a" } } },
        },
    })
}

fn member(version: u64, discarded: bool) -> Value {
    let labels = json!({ "quorate.dev/cluster": "demo" });
    json!({
        "metadata": {
            "name": "demo-a", "namespace": "ns", "uid": "m", "resourceVersion": version.to_string(), "labels": labels,
        },
        "spec": {
            "cluster": "demo", "clusterUid": "c", "serial": 1, "version": "3.6.16", "image": "etcd", "discarded": discarded,
        },
    })
}

/// Returns a Pod that another operator replica created.
fn recreated() -> PodView {
    let identity =
        Identity { namespace: "ns".into(), name: "demo-a".into(), uid: "new".into(), ..Identity::default() };
    PodView { identity, ..PodView::default() }
}

fn controller(shared: Shared) -> MemberController {
    MemberController::new(Arc::new(shared))
}

fn key(name: &str) -> Key {
    Key::new("ns", name)
}

#[tokio::test]
async fn a_failing_pod_webhook_is_reported_and_does_not_stop_the_pass() {
    let pod = Identity { cluster: Some("demo".into()), ..Identity::default() };
    let (_server, shared) = operator(BTreeMap::new(), pod).await;
    let platform = KubernetesPlatform::new(Arc::new(shared), &key("demo"), "c".into(), Arc::default());
    assert_eq!(platform.ensure_objects().await.unwrap(), []);
    let member = platform.observe_cluster().await.unwrap().members.remove(0);
    assert!(member.in_place.due.is_some());
    quorate_reconciler::Platform::update_in_place(&platform, &member.name)
        .await
        .unwrap_err();
    // Other steps get their turn before the next attempt.
    let observed = platform.observe_cluster().await.unwrap();
    assert_eq!(observed.members[0].in_place.due, None);
    assert!(
        observed
            .desired
            .not_applied()
            .any(|cause| cause.contains("failed calling webhook"))
    );
}

#[tokio::test(start_paused = true)]
async fn a_pass_that_times_out_is_counted_and_reported_as_failed() {
    use crate::controllers::cluster::{self, ClusterController};

    // This API server responds only to status updates.
    let (published, mut statuses) = mpsc::unbounded_channel();
    let server = tower::service_fn(move |request: axum::http::Request<kube::client::Body>| {
        let published = published.clone();
        async move {
            if !request.uri().path().ends_with("/status") {
                std::future::pending::<()>().await;
            }
            let patch = request.into_body().collect_bytes().await?;
            published.send(serde_json::from_slice::<Value>(&patch).unwrap()).unwrap();
            Ok::<_, kube::Error>(axum::http::Response::new(kube::client::Body::empty()))
        }
    });
    let (_server, mut shared) = operator(BTreeMap::new(), Identity::default()).await;
    let client = Client::new(server, "ns");
    shared.writer = ApiWriter::new(client.clone(), Arc::clone(&shared.writer.stores));
    let metrics = Arc::new(quorate_telemetry::metrics::Metrics::for_operator());
    let (due, clusters) = mpsc::unbounded_channel();
    due.send(key("demo")).unwrap();
    let controller = ClusterController {
        queue: Arc::new(WorkQueue::new(due, shared.members_due.clone())),
        shared: Arc::new(shared),
        events: crate::events::channel(client, "test", Arc::clone(&metrics)).0,
        metrics: Arc::clone(&metrics),
        health: Arc::default(),
    };
    let patch = tokio::select! {
        () = cluster::run(controller, clusters, 1) => panic!("the controller stopped"),
        () = tokio::time::sleep(std::time::Duration::from_secs(600)) => panic!("no status was published"),
        patch = statuses.recv() => patch.unwrap(),
    };
    let ready = &patch["status"]["conditions"][0];
    assert_eq!((&ready["type"], &ready["reason"]), (&json!("Ready"), &json!("NotObserved")), "{patch}");
    assert!(ready["message"].as_str().unwrap().contains("timed out after 120 s"), "{patch}");
    let text = metrics.render().unwrap();
    assert!(text.contains(r#"controller="clusters",result="failed"} 1"#), "{text}");
    assert!(!text.contains(r#"controller="clusters",result="done"} 1"#), "{text}");
}

#[tokio::test]
async fn no_pvc_is_created_for_a_member_that_was_discarded_meanwhile() {
    // A Pod without its label makes the controller read the member's objects from the API server.
    let objects = [("/etcdclusters/demo", cluster()), ("/etcdmembers/demo-a", member(2, true))];
    let (server, shared) = operator(objects.into(), Identity::default()).await;
    controller(shared).reconcile(&key("demo-a")).await.unwrap();
    assert_eq!(*server.writes.lock(), [""; 0]);
}

#[tokio::test]
async fn a_pvc_created_for_a_member_that_was_discarded_meanwhile_is_deleted() {
    let pod = Identity { cluster: Some("demo".into()), ..Identity::default() };
    let (server, shared) = operator(BTreeMap::new(), pod).await;
    assert!(server.discarding.set(Arc::clone(&shared.writer.stores)).is_ok());
    controller(shared).reconcile(&key("demo-a")).await.unwrap();
    let pvcs = "/api/v1/namespaces/ns/persistentvolumeclaims";
    assert_eq!(*server.writes.lock(), [format!("POST {pvcs}"), format!("DELETE {pvcs}/demo-a")]);
}

#[tokio::test]
async fn a_missing_ca_is_no_failure_in_a_terminating_namespace() {
    let pod = Identity { cluster: Some("demo".into()), ..Identity::default() };
    let (server, shared) = operator(BTreeMap::new(), pod).await;

    let mut with_tls = member(2, false);
    with_tls["spec"]["transport"] =
        json!({ "peer": { "listen": "tls", "trust": ["afd5e541b5d8"] }, "client": {} });
    let entry = MemberEntry::new(Ok(serde_json::from_value(with_tls).unwrap()));
    shared.writer.stores.members.learn(entry);
    let controller = controller(shared);

    let error = controller.reconcile(&key("demo-a")).await.unwrap_err();
    assert!(error.to_string().contains("peer CA afd5e541b5d8 is missing"), "{error}");
    assert!(!error.is_caused_by_deletion(), "{error}");

    server.terminating.set(()).unwrap();
    let error = controller.reconcile(&key("demo-a")).await.unwrap_err();
    assert!(error.is_caused_by_deletion(), "{error}");
}

#[tokio::test]
async fn a_pod_created_during_a_read_stays_in_the_cache() {
    let (server, shared) = operator(BTreeMap::new(), Identity::default()).await;
    let stores = Arc::clone(&shared.writer.stores);
    assert!(server.recreating.set(Arc::clone(&stores)).is_ok());
    assert!(!shared.writer.refresh("ns", "demo", "demo-a").await.unwrap());
    assert_eq!(stores.pods.get("ns", "demo-a"), Some(recreated().into()));
}

#[tokio::test]
async fn listed_backups_and_users_get_a_status_even_if_one_backup_cannot_be_parsed() {
    let object = |name: &str, spec: Value| json!({ "metadata": { "name": name, "namespace": "ns", "uid": name }, "spec": spec });
    let list = |items: &[Value]| json!({ "metadata": { "resourceVersion": "1" }, "items": items });
    let backups = [
        object("broken", json!({ "cluster": 7 })),
        object("now", json!({ "cluster": "demo", "store": { "claimName": "backups" } })),
    ];
    let users = [object("app", json!({ "cluster": "missing", "access": [] }))];
    let objects = [
        ("/etcdbackups", list(&backups)),
        ("/etcdusers", list(&users)),
        ("/etcdusers/app/status", users[0].clone()),
        ("/pods", list(&[])),
    ];
    let (server, shared) = operator(objects.into(), Identity::default()).await;
    let queue = Arc::new(WorkQueue::new(mpsc::unbounded_channel().0, shared.members_due.clone()));
    let (shared, client) = (Arc::new(shared), server.client.get().unwrap());
    tokio::spawn(backup::run::run(
        Arc::clone(&shared),
        Arc::clone(&queue),
        None,
        client.clone(),
        vec!["ns".into()],
        8,
    ));
    let metrics = Arc::new(quorate_telemetry::metrics::Metrics::for_operator());
    let (events, sender) = crate::events::channel(client.clone(), "test", metrics);
    tokio::spawn(sender.run());
    tokio::spawn(user::run::run(Arc::clone(&shared), queue, client.clone(), events));
    let patched = |path: &str| server.writes.lock().iter().any(|write| write.ends_with(path));
    let done = async {
        while !(patched("/etcdbackups/now/status")
            && patched("/etcdusers/app/status")
            && patched("/events")
            && shared.backups.lock().contains_key(&key("demo")))
        {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    };
    assert!(tokio::time::timeout(Duration::from_secs(60), done).await.is_ok(), "{:?}", server.writes.lock());
}

#[tokio::test]
async fn a_restored_cluster_adopts_only_its_own_volumes_and_never_starts_empty() {
    use crate::{
        api_server::cluster::ClusterObjects, cache::cached::PvcView, platform::parsed::ParsedCluster,
    };

    let from = json!({ "from": { "store": { "claimName": "backups" } } });
    for (case, origin, pvcs, bootstrap, expected) in [
        ("its volumes", "ns", &["old", "old"][..], None, Ok(true)),
        ("a volume of another cluster", "ns", &["old", "other"], None, Ok(false)),
        ("no volumes", "ns", &[], None, Err("to restore a backup, set spec.bootstrap.from")),
        ("no volumes, but a backup", "ns", &[], Some(&from), Ok(true)),
        ("another namespace", "prod", &["old"], Some(&from), Err("from namespace prod")),
    ] {
        let (_server, shared) = operator(BTreeMap::new(), Identity::default()).await;
        let mut restored = cluster();
        restored["spec"]["bootstrap"] = json!(bootstrap);
        restored["metadata"] = json!({
            "name": "demo", "namespace": "ns", "uid": "new", "resourceVersion": "2",
            "labels": { "velero.io/backup-name": "nightly", "velero.io/restore-name": "first" },
            "annotations": { "quorate.dev/formed": "old/1a", "quorate.dev/origin": origin },
        });
        let stores = Arc::new(Stores::default());
        stores
            .clusters
            .learn(ClusterView::new(Ok(serde_json::from_value(restored).unwrap())));
        for (serial, uid) in pvcs.iter().enumerate() {
            let (name, cluster) = (format!("demo-{serial}"), Some("demo".into()));
            let identity =
                Identity { namespace: "ns".into(), uid: name.clone(), name, cluster, ..Identity::default() };
            stores
                .claims
                .learn(PvcView { identity, cluster_uid: Some((*uid).into()), ..PvcView::default() });
        }
        let mut writer = shared.writer.clone();
        writer.stores = stores;
        let objects = ClusterObjects::new(writer.clone(), &key("demo"), "new".into());
        let shared = Arc::new(Shared { writer, ..shared });
        let ensured = KubernetesPlatform::new(shared, &key("demo"), "new".into(), Arc::default())
            .ensure_objects()
            .await;
        match expected {
            Ok(adopts) => {
                assert!(ensured.is_ok(), "{case}: {ensured:?}");
                assert_eq!(ParsedCluster::from_cache(&objects).unwrap().desired.adopt, adopts, "{case}");
            }
            Err(words) => assert!(ensured.unwrap_err().to_string().contains(words), "{case}"),
        }
    }
}
