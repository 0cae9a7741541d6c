//! Edits of an EtcdCluster between the stages of a reconcile pass, and what a pass writes to the EtcdCluster.

use axum::http::{Request, Response};
use kube::client::Body;
use quorate_plan::{Blocker, ClusterId, MemberName, Policy, restore::Withdrawal};
use quorate_reconciler::{Platform, Reconciler};

use super::*;
use crate::{cache::cached::PvcView, labels};

/// A request whose member is refused, because `at` is not a point in time.
const REQUEST: &str = r#"{"asked":"first","from":{"store":{"url":"s3://a"},"at":"never"}}"#;
const NEXT_REQUEST: &str = r#"{"asked":"second","from":{"store":{"url":"s3://b"}}}"#;

/// An API server that stores one formed EtcdCluster, and accepts any write to another object.
struct Api {
    cluster: Mutex<Value>,
    /// The method and the path, from the resource on, of each write.
    writes: Mutex<Vec<String>>,
    /// The fields of the status that the CRD lacks.
    pruned: &'static [&'static str],
    stores: Arc<Stores>,
}

fn merge(object: &mut Value, patch: &Value) {
    let Some(fields) = patch.as_object() else {
        return object.clone_from(patch);
    };
    for (name, value) in fields {
        merge(&mut object[name], value);
        object.as_object_mut().unwrap().retain(|_, value| !value.is_null());
    }
}

impl Api {
    async fn start(request: Option<&str>, pruned: &'static [&str]) -> (Arc<Self>, KubernetesPlatform) {
        let (_server, shared) = operator(BTreeMap::new(), Identity::default()).await;
        let message = "no Pod can be rendered".to_owned();
        let error = crate::platform::cluster::CreationError {
            generation: None,
            kind: quorate_plan::ProblemKind::NotApplied,
            message,
        };
        shared.creation_errors.lock().insert(key("demo-b"), error);
        let stores = Arc::clone(&shared.writer.stores);
        let api = Arc::new(Self { cluster: cluster().into(), writes: Mutex::default(), pruned, stores });
        api.edit(&json!({ "metadata": { "annotations": { labels::FORMED: "c/1a", labels::REPLACE_DATA: request } } }));
        api.deliver();
        let server = Arc::clone(&api);
        let client = Client::new(tower::service_fn(move |request| Arc::clone(&server).serve(request)), "ns");
        let shared = Shared { writer: ApiWriter::new(client, Arc::clone(&api.stores)), ..shared };
        (api, KubernetesPlatform::new(Arc::new(shared), &key("demo"), "c".into(), Arc::default()))
    }

    async fn serve(self: Arc<Self>, request: Request<Body>) -> Result<Response<Body>, kube::Error> {
        let (head, body) = request.into_parts();
        let body: Value = serde_json::from_slice(&body.collect_bytes().await?).unwrap_or_default();
        let path = head.uri.path().rsplit("/ns/").next().unwrap();
        if head.method != Method::GET {
            self.writes.lock().push(format!("{} {path}", head.method));
        }
        let version = &body["metadata"]["resourceVersion"];
        let is_stale = !version.is_null() && *version != self.cluster.lock()["metadata"]["resourceVersion"];
        let failure =
            |code: u16, reason| (code, json!({ "status": "Failure", "reason": reason, "code": code }));
        let (code, response) = match (head.method, path.split('/').next().unwrap()) {
            (Method::GET | Method::DELETE, _) => failure(404, "NotFound"),
            (_, "etcdclusters") if is_stale => failure(409, "Conflict"),
            (_, "etcdclusters") => (200, self.edit(&body)),
            (Method::PATCH, "etcdmembers") => (200, member(1, false)),
            (Method::PATCH, "persistentvolumeclaims") => (200, json!({ "metadata": {} })),
            _ => (200, body),
        };
        Ok(Response::builder()
            .status(code)
            .body(response.to_string().into_bytes().into())
            .unwrap())
    }

    fn edit(&self, patch: &Value) -> Value {
        let mut cluster = self.cluster.lock();
        let version: u64 = cluster["metadata"]["resourceVersion"].as_str().unwrap().parse().unwrap();
        merge(&mut cluster, patch);
        cluster["metadata"]["resourceVersion"] = (version + 1).to_string().into();
        if let Some(Value::Object(status)) = cluster.get_mut("status") {
            status.retain(|name, _| !self.pruned.contains(&name.as_str()));
        }
        cluster.clone()
    }

    fn request(&self, request: Option<&str>) {
        self.edit(&json!({ "metadata": { "annotations": { labels::REPLACE_DATA: request } } }));
    }

    /// Sends the EtcdCluster to the cache, as the watch does.
    fn deliver(&self) {
        let cluster = serde_json::from_value(self.cluster.lock().clone()).unwrap();
        self.stores.clusters.learn(ClusterView::new(Ok(cluster)));
    }

    fn annotation(&self, name: &str) -> Value {
        self.cluster.lock()["metadata"]["annotations"][name].clone()
    }

    /// Returns the writes to a resource since the last call.
    fn take_writes(&self, resource: &str) -> Vec<String> {
        self.writes.lock().drain(..).filter(|write| write.contains(resource)).collect()
    }
}

#[tokio::test]
async fn a_step_does_not_remove_a_request_that_was_made_after_the_observation() {
    for is_cached in [true, false] {
        let (api, platform) = Api::start(Some(REQUEST), &[]).await;
        platform.observe().await.unwrap();
        api.request(Some(NEXT_REQUEST));
        if is_cached {
            api.deliver();
        }
        let withdrawn = platform.withdraw_restore(&Withdrawal::Source("no backup".into())).await;
        let formed = platform.record_formed(ClusterId(0x2b)).await;
        assert_eq!((withdrawn.is_ok(), formed.is_ok()), (is_cached, is_cached));
        assert_eq!(api.annotation(labels::REPLACE_DATA), NEXT_REQUEST);
        assert_eq!(api.annotation(labels::REPLACE_DATA_REFUSED), Value::Null);
    }
}

#[tokio::test]
async fn the_previous_data_is_kept_if_a_restore_is_canceled_during_the_switch() {
    // A member that is only reserved has no data to keep.
    for (started, method) in [(true, "PATCH"), (false, "DELETE")] {
        let (api, platform) = Api::start(Some(REQUEST), &[]).await;
        let mut previous = member(2, false);
        merge(&mut previous, &json!({ "status": { "started": started } }));
        api.stores
            .members
            .learn(MemberEntry::new(Ok(serde_json::from_value(previous).unwrap())));
        let identity = Identity { cluster: Some("demo".into()), ..recreated().identity };
        api.stores
            .claims
            .learn(PvcView { identity, cluster_uid: Some("c".into()), ..PvcView::default() });
        platform.observe().await.unwrap();
        api.request(None);
        api.deliver();
        platform.discard(&MemberName("demo-a".into())).await.unwrap();
        assert_eq!(
            api.take_writes("persistentvolumeclaims"),
            [format!("{method} persistentvolumeclaims/demo-a")]
        );
    }
}

#[tokio::test]
async fn a_decision_is_written_once() {
    let (api, platform) = Api::start(Some(REQUEST), &[]).await;
    api.edit(&json!({ "spec": { "paused": true } }));
    api.deliver();
    let mut reconciler = Reconciler::new(platform, Policy::kubernetes(), Arc::default(), None);
    for _ in 0..3 {
        reconciler.pass().await.unwrap();
    }

    assert_eq!(api.take_writes(""), ["PATCH etcdclusters/demo/status"]);
    let status = api.cluster.lock()["status"].clone();
    assert_eq!(status["decision"]["rule"], "paused");
    assert_eq!(status["restore"]["asked"], "first");
}

#[tokio::test]
async fn the_status_reports_how_a_request_ended() {
    for (annotations, phase) in [
        (json!({}), "Canceled"),
        (json!({ labels::REPLACE_DATA_REFUSED: "no backup" }), "Withdrawn"),
        (json!({ labels::FORMED: "c/2b" }), "Completed"),
    ] {
        let (api, platform) = Api::start(Some(REQUEST), &[]).await;
        api.edit(&json!({ "spec": { "paused": true } }));
        let mut reconciler = Reconciler::new(platform, Policy::default(), Arc::default(), None);
        for expected in ["InProgress", phase, phase] {
            api.deliver();
            reconciler.pass().await.unwrap();
            assert_eq!(api.cluster.lock()["status"]["restore"]["phase"], expected);
            api.request(None);
            api.edit(&json!({ "metadata": { "annotations": annotations } }));
        }
    }
}

#[tokio::test]
async fn a_pod_that_was_created_after_the_observation_does_not_enter_service() {
    let (api, platform) = Api::start(None, &[]).await;
    platform.observe().await.unwrap();
    api.stores.pods.learn(recreated());
    platform.serve(&[MemberName("demo-a".into())], &[]).await.unwrap();
    assert_eq!(api.take_writes("pods"), [""; 0]);
}

#[tokio::test]
async fn the_time_without_a_pod_counts_from_the_last_change_of_the_member() {
    let (api, platform) = Api::start(None, &[]).await;
    let observe = async |version: u64, image: &str| {
        let long_ago = "2026-01-01T00:00:00Z";
        let mut without_pod = member(version, false);
        merge(&mut without_pod, &json!({ "metadata": { "name": "demo-c", "creationTimestamp": long_ago } }));
        merge(&mut without_pod, &json!({ "spec": { "image": image, "draining": long_ago } }));
        api.stores
            .members
            .learn(MemberEntry::new(Ok(serde_json::from_value(without_pod).unwrap())));

        let members = platform.observe().await.unwrap().members;
        members.into_iter().find(|member| member.name.0 == "demo-c").unwrap()
    };

    let edited = observe(2, "wrong").await;
    assert_eq!(edited.blocker, Some(Blocker::Starting), "a missing Pod is no failure of the edit");
    assert_eq!(observe(3, "wrong").await.process, edited.process);

    let returned = observe(4, "etcd").await;
    assert_ne!(returned.process, edited.process, "the known-good configuration gets its own time");
}

#[tokio::test]
async fn a_damaged_record_does_not_count_as_no_record() {
    let (api, platform) = Api::start(None, &[]).await;
    api.edit(&json!({ "metadata": { "annotations": { labels::CONFIGURATIONS: "c/{\"knownGood\":" } } }));
    api.deliver();

    let error = platform.ensure_objects().await.unwrap_err().to_string();
    assert!(error.contains(labels::CONFIGURATIONS) && error.contains("damaged"), "{error}");
}
