//! What a reconcile pass makes of failed requests, and of an edit that arrives in the middle of it.

use axum::http::{Request, Response};
use kube::client::Body;
use quorate_plan::{Policy, ProblemKind, status::ClusterStatus};
use quorate_reconciler::{Platform, Reconciler};

use super::*;
use crate::{cache::cached::PvcView, labels};

/// The status code of a request that gets no response.
const NO_RESPONSE: u16 = 0;

/// An API server with a formed cluster, whose member has a local volume.
#[derive(Default)]
struct Api {
    stores: Arc<Stores>,
    /// The method, the path and the body of each request.
    requests: Mutex<Vec<(Method, String, Value)>>,
    /// The index of the request that fails, and its status code.
    failure: Option<(usize, u16)>,
    /// The index of the request during which the spec gets an invalid client Service.
    edit_at: Option<usize>,
}

fn formed_cluster(generation: i64, service_type: &str) -> ClusterView {
    let mut cluster = cluster();
    cluster["metadata"]["annotations"] = json!({ labels::FORMED: "c/1a" });
    cluster["metadata"]["generation"] = json!(generation);
    cluster["metadata"]["resourceVersion"] = json!(generation.to_string());
    cluster["spec"]["podTemplate"] = Value::Null;
    cluster["spec"]["drainPolicy"] = json!("Replace");
    cluster["spec"]["services"] = json!({ "client": { "spec": { "type": service_type } } });
    ClusterView::new(Ok(serde_json::from_value(cluster).unwrap()))
}

impl Api {
    async fn start(mut self) -> (Arc<Self>, KubernetesPlatform) {
        let (_server, shared) = operator(BTreeMap::new(), Identity::default()).await;
        self.stores = Arc::default();
        self.stores.clusters.learn(formed_cluster(1, "ClusterIP"));
        self.stores
            .members
            .learn(MemberEntry::new(Ok(serde_json::from_value(member(1, false)).unwrap())));

        let identity = Identity { cluster: Some("demo".into()), ..recreated().identity };
        self.stores.pods.learn(PodView {
            identity: identity.clone(),
            owner: Some("m".into()),
            node: Some("node1".into()),
            ..PodView::default()
        });
        self.stores.claims.learn(PvcView {
            identity,
            cluster_uid: Some("c".into()),
            volume: Some("disk".into()),
            ..PvcView::default()
        });

        let api = Arc::new(self);
        let server = Arc::clone(&api);
        let client = Client::new(tower::service_fn(move |request| Arc::clone(&server).serve(request)), "ns");
        let shared = Shared { writer: ApiWriter::new(client, Arc::clone(&api.stores)), ..shared };
        (api, KubernetesPlatform::new(Arc::new(shared), &key("demo"), "c".into(), Arc::default()))
    }

    async fn serve(self: Arc<Self>, request: Request<Body>) -> Result<Response<Body>, tower::BoxError> {
        let (head, body) = request.into_parts();
        let body: Value = serde_json::from_slice(&body.collect_bytes().await?).unwrap_or_default();
        let path = head.uri.path();

        let index = self.requests.lock().len();
        self.requests.lock().push((head.method.clone(), path.to_owned(), body.clone()));
        if self.edit_at == Some(index) {
            self.stores.clusters.learn(formed_cluster(2, "Loadbalancer"));
        }

        let (code, response) = match self.failure {
            Some((at, NO_RESPONSE)) if at == index => return Err("the connection was reset".into()),
            Some((at, code)) if at == index => failure(code, "Injected", &json!({})),
            _ => respond(&head.method, path, body),
        };
        Ok(Response::builder()
            .status(code)
            .body(response.to_string().into_bytes().into())?)
    }

    /// Returns the path and the body of each write, apart from those of the status.
    fn writes(&self) -> Vec<(String, Value)> {
        let requests = self.requests.lock().clone().into_iter();
        requests
            .filter(|(method, path, _)| method != Method::GET && !path.ends_with("/status"))
            .map(|(_, path, body)| (path, body))
            .collect()
    }
}

fn respond(method: &Method, path: &str, body: Value) -> (u16, Value) {
    if path.ends_with("/nodes") {
        (200, json!({ "metadata": {}, "items": [{ "metadata": { "name": "node1" } }] }))
    } else if method == Method::GET {
        failure(404, "NotFound", &json!({}))
    } else if body["spec"]["type"] == "Loadbalancer" {
        failure(422, "Invalid", &json!({ "causes": [{ "field": "spec.type" }] }))
    } else if path.contains("/etcdclusters/") {
        (200, cluster())
    } else if path.contains("/etcdmembers/") {
        (200, member(1, false))
    } else {
        (200, body)
    }
}

fn failure(code: u16, reason: &str, details: &Value) -> (u16, Value) {
    (code, json!({ "status": "Failure", "reason": reason, "code": code, "details": details }))
}

/// Runs the stages that talk to the API server, and returns the kinds of the problems that they report.
async fn problems(platform: &KubernetesPlatform) -> Vec<ProblemKind> {
    let stages = async {
        let mut problems = platform.ensure().await?;
        problems.extend(platform.observe().await?.desired.problems);
        Ok(problems)
    };

    let mut kinds = match stages.await {
        Ok(problems) => problems.iter().map(|problem| problem.kind).collect(),
        Err(error) => vec![KubernetesPlatform::classify(&error)],
    };
    kinds.retain(|kind| *kind != ProblemKind::Warning);
    kinds
}

#[tokio::test]
async fn a_failed_request_changes_nothing_and_only_a_refusal_outlasts_its_pass() {
    let (healthy, platform) = Api::default().start().await;
    assert_eq!(problems(&platform).await, []);
    let requests = healthy.requests.lock().clone();
    assert!(requests.iter().any(|(_, path, _)| path.ends_with("/nodes")), "{requests:?}");

    for (index, (method, path, _)) in requests.iter().enumerate() {
        for code in [NO_RESPONSE, 400, 401, 403, 409, 422, 429, 500, 503, 504] {
            let case = format!("{code} for {method} {path}");
            let (api, platform) = Api { failure: Some((index, code)), ..Api::default() }.start().await;

            let is_refusal = [400, 403, 422].contains(&code);
            for kind in problems(&platform).await {
                let is_allowed =
                    kind == ProblemKind::NotApplied || (kind == ProblemKind::Denied && is_refusal);
                assert!(is_allowed, "{case}: {kind:?}");
            }

            // A missing permission is a fact, with which the operator works for a while.
            if code == 403 && path.ends_with("/nodes") {
                continue;
            }
            assert_eq!(problems(&platform).await, [], "{case}");
            for write in api.writes() {
                assert!(healthy.writes().contains(&write), "{case}: {write:?}");
            }
        }
    }
}

#[tokio::test]
async fn a_pass_reports_only_on_the_generation_that_it_has_applied() {
    let run = async |edit_at| -> (usize, ClusterStatus) {
        let (api, platform) = Api { edit_at, ..Api::default() }.start().await;
        let mut reconciler = Reconciler::new(platform, Policy::kubernetes(), Arc::default(), None);
        let status = reconciler.pass().await.unwrap().status;
        (api.requests.lock().len(), status)
    };
    let (requests, _) = run(None).await;

    let mut reported = 0;
    for index in 0..requests {
        let (_, status) = run(Some(index)).await;
        if status.observed_generation == Some(2) {
            reported += 1;
            let applied = status.condition("SpecApplied").unwrap();
            assert!(applied.message.contains("the client Service"), "request {index}: {applied:?}");
        }
    }
    assert!(reported > 0);
}
