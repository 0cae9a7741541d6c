//! Tests PVC expansion and the deletion policy against a mock API server that also acts as the storage
//! driver.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use axum::{
    Router,
    extract::{Path, State},
    http::StatusCode,
    routing::{get, patch},
};
use kube::{Client, Config};
use quorate_api::{EtcdCluster, EtcdMember};
use serde_json::Value;

use super::*;
use crate::cache::{partial_types::PersistentVolumeClaim, watch::Stores};

/// The mock API server's objects, and the requests that it received.
#[derive(Default)]
struct ServerState {
    pvcs: BTreeMap<String, Value>,
    /// The annotations of each EtcdMember.
    annotations: BTreeMap<String, Value>,
    classes_read: usize,
    changes: usize,
    /// The PVCs whose owner reference was added (`true`) or removed (`false`).
    owner_changes: Vec<(String, bool)>,
    /// Whether reading a StorageClass is forbidden.
    forbids_classes: bool,
}

type Server = Arc<Mutex<ServerState>>;

async fn class(State(server): State<Server>, Path(name): Path<String>) -> (StatusCode, String) {
    let mut state = server.lock();
    state.classes_read += 1;
    let refused = |code: StatusCode, reason: &str| {
        let status = json!({ "kind": "Status", "apiVersion": "v1", "metadata": {}, "status": "Failure",
            "code": code.as_u16(), "reason": reason, "message": format!("storageclasses {name:?}: {reason}") });
        (code, status.to_string())
    };
    match name.as_str() {
        _ if state.forbids_classes => refused(StatusCode::FORBIDDEN, "Forbidden"),
        "elastic" | "fixed" => {
            let class = json!({ "metadata": { "name": name }, "allowVolumeExpansion": name == "elastic" });
            (StatusCode::OK, class.to_string())
        }
        _ => refused(StatusCode::NOT_FOUND, "NotFound"),
    }
}

/// Applies a patch to a PVC. Its capacity stays the same until [`expand`] is called.
async fn change(State(server): State<Server>, Path(name): Path<String>, change: String) -> String {
    let change: Value = serde_json::from_str(&change).unwrap();
    let mut state = server.lock();
    if let Some(owner) = change["metadata"]["ownerReferences"].get(0) {
        assert_eq!(owner["uid"], "uid-of-demo");
        state.owner_changes.push((name.clone(), owner["$patch"] != "delete"));
        let pvc = state.pvcs.get_mut(&name).unwrap();
        pvc["metadata"]["ownerReferences"] = if owner["$patch"] == "delete" {
            json!([])
        } else {
            json!([owner])
        };
        return pvc.to_string();
    }
    state.changes += 1;
    let pvc = state.pvcs.get_mut(&name).unwrap();
    assert_eq!(
        change["metadata"]["uid"], pvc["metadata"]["uid"],
        "the patch must not apply to another PVC with the same name"
    );
    pvc["spec"]["resources"]["requests"] = change["spec"]["resources"]["requests"].clone();
    let fields = json!({ "f:spec": { "f:resources": { "f:requests": { "f:storage": {} } } } });
    pvc["metadata"]["managedFields"] = json!([{ "manager": "quorate", "fieldsV1": fields }]);
    pvc.to_string()
}

fn member(server: &Server, name: &str) -> Value {
    json!({
        "metadata": { "name": name, "namespace": "a", "annotations": server.lock().annotations.get(name) },
        "spec": { "cluster": "demo", "clusterUid": "c", "serial": 1, "version": "3.6.16", "image": "etcd" },
    })
}

async fn annotate(State(server): State<Server>, Path(name): Path<String>, change: String) -> String {
    let change: Value = serde_json::from_str(&change).unwrap();
    server
        .lock()
        .annotations
        .insert(name.clone(), change["metadata"]["annotations"].clone());
    member(&server, &name).to_string()
}

/// Grows each volume to its requested size, as the storage driver eventually would.
fn expand(server: &Server) {
    for pvc in server.lock().pvcs.values_mut() {
        pvc["status"]["capacity"] = pvc["spec"]["resources"]["requests"].clone();
    }
}

/// Starts a server with three 1 GiB PVCs of this StorageClass, and returns it with a client.
async fn server(class_name: &str) -> (Server, ApiWriter) {
    let pvc = |name: &str| {
        let pvc = json!({
            "metadata": { "name": name, "namespace": "a", "uid": format!("uid-of-{name}") },
            "spec": { "storageClassName": class_name, "accessModes": ["ReadWriteOnce"],
                "resources": { "requests": { "storage": "1Gi" } } },
            "status": { "phase": "Bound", "capacity": { "storage": "1Gi" } },
        });
        (name.to_owned(), pvc)
    };
    let state = ServerState { pvcs: NAMES.map(pvc).into(), ..ServerState::default() };
    let server = Arc::new(Mutex::new(state));
    let routes = Router::new()
        .route("/apis/storage.k8s.io/v1/storageclasses/{name}", get(class))
        .route("/api/v1/namespaces/a/persistentvolumeclaims/{name}", patch(change))
        .route("/apis/quorate.dev/v1alpha1/namespaces/a/etcdmembers/{name}", patch(annotate))
        .with_state(Arc::clone(&server));
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = format!("http://{}", listener.local_addr().unwrap());
    tokio::spawn(async move { axum::serve(listener, routes).await });
    let client = Client::try_from(Config::new(address.parse().unwrap())).unwrap();
    (server, ApiWriter::new(client, Arc::new(Stores::default())))
}

const NAMES: [&str; 3] = ["demo-a", "demo-b", "demo-c"];

fn cluster(size: &str, paused: bool) -> EtcdCluster {
    serde_json::from_value(
        json!({ "metadata": { "name": "demo" }, "spec": { "size": 3, "paused": paused, "storage": {
        "volumeClaimTemplate": { "spec": { "resources": { "requests": { "storage": size } } } } } } }),
    )
    .unwrap()
}

async fn settle(volumes: &Volumes, server: &Server, writer: &ApiWriter, size: &str) -> Storage {
    settle_as(volumes, server, writer, &cluster(size, false)).await
}

async fn settle_as(volumes: &Volumes, server: &Server, writer: &ApiWriter, desired: &EtcdCluster) -> Storage {
    let view =
        |name| MemberView::new(serde_json::from_value::<EtcdMember>(member(server, name)).unwrap()).into();
    let members = NAMES.map(view);
    // Like a reconcile pass, skip `ensure` while the cluster is paused.
    let refused = if desired.spec.paused {
        BTreeSet::new()
    } else {
        volumes.ensure(writer, desired, &members, &pvcs(server)).await
    };
    let mut storage = volumes.observe(writer, desired, &members, &pvcs(server)).await;
    storage.refused.extend(refused);
    storage
}

fn pvcs(server: &Server) -> Vec<Arc<PvcView>> {
    let view = |pvc: &Value| {
        PvcView::from_pvc(serde_json::from_value::<PersistentVolumeClaim>(pvc.clone()).unwrap()).into()
    };
    server.lock().pvcs.values().map(view).collect()
}

#[tokio::test]
async fn pvcs_are_expanded_if_their_class_allows_it_and_watched_until_done() {
    let (server, writer) = server("elastic").await;
    let volumes = Volumes::default();
    assert_eq!(settle(&volumes, &server, &writer, "1Gi").await, Storage::default());
    assert_eq!(server.lock().classes_read, 0, "no lookup is needed while the size matches");
    let growing = settle(&volumes, &server, &writer, "2Gi").await;
    assert_eq!(server.lock().changes, 3);
    assert!(growing.misplaced.is_empty(), "{growing:?}");
    assert!(
        growing
            .refused
            .iter()
            .any(|message| message.contains("PVC demo-b requests 2Gi, but its capacity is still 1Gi"))
    );
    expand(&server);
    assert_eq!(settle(&volumes, &server, &writer, "2Gi").await, Storage::default());
    let state = server.lock();
    assert_eq!(state.annotations["demo-a"][labels::VOLUME_SIZE], "2Gi", "a smaller size now means shrinking");
    assert_eq!((state.changes, state.classes_read), (3, 1), "each was changed once, and the class read once");
}

#[tokio::test]
async fn an_unfinished_expansion_is_reverted_with_the_spec() {
    let (server, writer) = server("elastic").await;
    let volumes = Volumes::default();
    settle(&volumes, &server, &writer, "100Gi").await;
    for _ in 0..2 {
        assert_eq!(settle(&volumes, &server, &writer, "1Gi").await, Storage::default());
    }
    assert!(pvcs(&server).iter().all(|pvc| pvc.requested.as_deref() == Some("1073741825")));
    assert_eq!(server.lock().changes, 6, "up and down once each");
}

#[tokio::test]
async fn pvcs_that_cannot_expand_are_reported_with_class_and_sizes() {
    for (class, expected) in [
        (
            "fixed",
            "its volume has 1Gi, but the spec requests 2Gi and StorageClass \"fixed\" does not allow volume \
             expansion",
        ),
        ("gone", "StorageClass \"gone\" does not exist, so the volume cannot be expanded"),
    ] {
        let (server, writer) = server(class).await;
        let settled = settle(&Volumes::default(), &server, &writer, "2Gi").await;
        assert_eq!(settled.misplaced.keys().collect::<Vec<_>>(), NAMES);
        assert!(settled.misplaced.values().all(|reason| reason.contains(expected)), "{settled:?}");
        assert!(settled.refused.is_empty() && server.lock().changes == 0);
    }
}

#[tokio::test]
async fn owner_references_follow_the_deletion_policy() {
    let (server, writer) = server("elastic").await;
    let desired = |policy: &str, paused| {
        let mut desired = cluster("1Gi", paused);
        desired.metadata.uid = Some("uid-of-demo".into());
        desired.metadata.annotations = Some([(crate::labels::FORMED.into(), "uid-of-demo/1a".into())].into());
        desired.spec.deletion_policy = Some(policy.into());
        desired
    };
    let volumes = Volumes::default();
    for (policy, paused, owned) in [
        ("Retain", false, None),
        ("Delete", true, None),
        ("Delete", false, Some(true)),
        ("Delete", false, None),
        ("Retain", false, Some(false)),
    ] {
        assert_eq!(settle_as(&volumes, &server, &writer, &desired(policy, paused)).await, Storage::default());
        let done = std::mem::take(&mut server.lock().owner_changes);
        let expected: Vec<_> = owned
            .iter()
            .flat_map(|owned| NAMES.map(|name| (name.to_owned(), *owned)))
            .collect();
        assert_eq!(done, expected, "{policy}");
    }
}

#[tokio::test]
async fn a_paused_cluster_is_reported_and_not_changed() {
    let (server, writer) = server("elastic").await;
    let settled = settle_as(&Volumes::default(), &server, &writer, &cluster("2Gi", true)).await;
    let message = "the volume of demo-a stays at 1Gi: the cluster is paused";
    assert!(settled.refused.contains(message), "{settled:?}");
    let state = server.lock();
    assert_eq!((state.changes, state.classes_read), (0, 0));
}

#[tokio::test]
async fn an_unreadable_storage_class_causes_no_replacement() {
    let (server, writer) = server("elastic").await;
    server.lock().forbids_classes = true;
    let volumes = Volumes::default();
    let settled = settle(&volumes, &server, &writer, "2Gi").await;
    assert!(settled.misplaced.is_empty(), "{settled:?}");
    assert!(
        settled
            .refused
            .iter()
            .any(|message| message.contains("the volume of demo-c stays at 1Gi")),
        "{settled:?}"
    );
    server.lock().forbids_classes = false;
    settle(&volumes, &server, &writer, "2Gi").await;
    assert_eq!(server.lock().changes, 3, "a failed lookup is not cached");
}
