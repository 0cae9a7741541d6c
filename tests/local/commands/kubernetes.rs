//! Commands against a fake API server, for states that the end-to-end tests cannot cause in a shared cluster.

use std::{fs, process::Output, sync::Arc};

use axum::{
    Router,
    http::{Method, Uri},
};
use parking_lot::Mutex;
use quorate_kubernetes::labels;
use quorate_test::{
    in_process::runtime,
    output::{assert_contains_all, assert_exit_code},
    up::command,
};
use serde_json::{Value, json};
use tempfile::TempDir;

/// An API server with one EtcdCluster, whose operator never acts.
struct ApiServer {
    dir: TempDir,
    /// The method and the path of each write.
    writes: Arc<Mutex<Vec<String>>>,
}

impl ApiServer {
    /// `deployments` is the list of the operator's Deployments.
    fn start(cluster: Value, deployments: Value) -> Self {
        let writes = Arc::<Mutex<Vec<String>>>::default();
        let log = Arc::clone(&writes);
        let cluster = Arc::new(Mutex::new(cluster));
        let respond = move |method: Method, uri: Uri, request: String| {
            let mut cluster = cluster.lock();
            let request: Value = serde_json::from_str(&request).unwrap_or_default();
            if let Some(size) = request.pointer("/spec/size") {
                cluster["spec"]["size"] = size.clone();
            }

            let list = |items: &Value| json!({"metadata": {}, "items": items});
            if method != Method::GET {
                log.lock().push(format!("{method} {}", uri.path()));
            }
            let body = match uri.path().rsplit('/').next().unwrap() {
                "deployments" => list(&deployments),
                "etcdclusters" => list(&json!([*cluster])),
                "demo" => cluster.clone(),
                _ if uri.path().contains("/etcdbackups") => {
                    json!({"metadata": {}, "spec": {"cluster": "demo", "store": {"url": "s3://a"}}})
                }
                _ => list(&json!([])),
            };
            async move { body.to_string() }
        };
        let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let config = json!({
            "current-context": "a",
            "contexts": [{"name": "a", "context": {"cluster": "a", "user": "a", "namespace": "prod"}}],
            "clusters": [{"name": "a", "cluster": {"server": format!("http://{}", listener.local_addr().unwrap())}}],
            "users": [{"name": "a", "user": {}}],
        });
        listener.set_nonblocking(true).unwrap();
        std::thread::spawn(|| {
            let app = Router::new().fallback(respond);
            runtime().block_on(async {
                axum::serve(tokio::net::TcpListener::from_std(listener).unwrap(), app).await
            })
        });
        let dir = tempfile::tempdir().unwrap();
        fs::write(dir.path().join("kubeconfig"), config.to_string()).unwrap();
        Self { dir, writes }
    }

    fn run(&self, line: &str) -> Output {
        let kubeconfig = self.dir.path().join("kubeconfig");
        command(&Vec::from_iter(line.split(' ').chain(["--kubeconfig", kubeconfig.to_str().unwrap()])), None)
    }
}

fn operator(replicas: u32, ready: u32) -> Value {
    json!([{"metadata": {"namespace": "system"}, "spec": {"replicas": replicas}, "status": {"readyReplicas": ready}}])
}

/// Returns a cluster that has lost the data of two members, and whose backup is ahead of the third.
fn cluster_without_quorum() -> Value {
    let losses = json!({"survivors": [{"name": "demo-a", "revision": 40}], "lost": ["demo-b (no data)", "demo-c (no data)"]});
    let condition = |kind: &str, status: &str, reason: &str| json!({"type": kind, "status": status, "reason": reason, "message": "", "lastTransitionTime": ""});
    json!({
        "metadata": {
            "name": "demo", "namespace": "prod", "generation": 1,
            "annotations": {labels::REPLACE_DATA: "{}"},
        },
        "spec": {"size": 3},
        "status": {
            "observedGeneration": 1,
            "decision": {"rule": "wait-for-quorum"},
            "losses": losses,
            "backup": {"place": "s3://a/b", "revision": 50, "bytes": 1, "time": "2026-01-01T00:00:00Z"},
            "conditions": [condition("QuorumLost", "True", "MajorityDataLost")],
        },
    })
}

#[test]
fn a_missing_operator_is_reported() {
    let server = ApiServer::start(cluster_without_quorum(), operator(0, 0));
    for line in ["scale 5 --wait", "backup --store s3://a", "restore --store s3://a --yes", "recover --yes"] {
        assert_contains_all(
            &assert_exit_code(&server.run(line), 4),
            &["no operator is running", "scaled to 0", "nothing was changed"],
        );
    }
    assert_eq!(*server.writes.lock(), [""; 0]);
    assert_contains_all(&assert_exit_code(&server.run("explain"), 0), &["no operator is running"]);
    assert_contains_all(
        &assert_exit_code(&server.run("scale 5"), 0),
        &["no operator is running", "takes effect when an operator starts"],
    );
    assert_eq!(server.writes.lock().len(), 1);

    // These operators may yet start, or may run outside Kubernetes.
    for (deployments, expected) in
        [(operator(2, 0), "kubectl get pods -n system"), (json!([]), "no operator seems")]
    {
        let server = ApiServer::start(cluster_without_quorum(), deployments);
        assert_contains_all(&assert_exit_code(&server.run("scale 5 --wait --timeout 0s"), 5), &[expected]);
    }
}

#[test]
fn a_timeout_leaves_the_request_to_the_operator() {
    let server = ApiServer::start(cluster_without_quorum(), operator(2, 1));
    let error = assert_exit_code(&server.run("backup --store s3://a --timeout 1s"), 5);
    assert_contains_all(&error, &["timed out after 1 s, but the operation continues"]);
    let error = assert_exit_code(&server.run("restore --store s3://a --yes --timeout 1s"), 5);
    assert_contains_all(
        &error,
        &["the operation continues", "`kubectl annotate -n prod etcdcluster demo quorate.dev/replace-data-`"],
    );
    assert_eq!(server.writes.lock().len(), 2);
}

#[test]
fn explain_and_recover_show_the_decision_of_the_operator() {
    let server = ApiServer::start(cluster_without_quorum(), operator(2, 1));
    let explained: Value = serde_json::from_slice(&server.run("explain -o json").stdout).unwrap();
    assert_eq!(explained["rule"]["name"], "wait-for-quorum");
    let prompt = assert_exit_code(&server.run("recover"), 3);
    assert_contains_all(
        &prompt,
        &[
            "demo-a (revision 40)",
            "demo-b (no data)",
            "backup store: UNKNOWN",
            "this is 10 revisions AHEAD of the member",
        ],
    );
}

#[test]
fn the_pod_of_a_dry_run_refuses_what_the_guard_refuses() {
    let dir = tempfile::tempdir().unwrap();
    for name in ["data/member/wal", "data/member/snap", "empty"] {
        fs::create_dir_all(dir.path().join(name)).unwrap();
    }
    fs::write(dir.path().join("data/member/snap/db"), "damaged").unwrap();
    for (source, expected) in [
        ("data/member/snap/db", "not a complete snapshot"),
        ("data", "a single point in time"),
        ("empty", "empty"),
    ] {
        let source = json!({"store": {"url": dir.path().join(source)}, "at": "7"});
        let query = json!({"source": source, "own": "prod/demo", "current": [null, null]}).to_string();
        assert_contains_all(
            &assert_exit_code(&command(&["backup", "preview", &query], None), 3),
            &[expected],
        );
    }
}
