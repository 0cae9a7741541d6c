//! Reports through a fake API server, which shows failures that the end-to-end tests cannot cause in a shared cluster.

use std::fs;

use axum::{
    Router,
    http::{StatusCode, Uri},
};
use quorate_test::{
    hosts::assert_refused,
    in_process::runtime,
    report::{MARK, Report, Secrets},
    up::command,
};
use serde_json::{Value, json};

use super::{END_OF_LONG_LOG, long_log};

const MEMBER: &str = "demo-bcdfg";

/// Answers for a cluster whose operator is scaled to zero, and for a user who may not list PVCs.
async fn handle(uri: Uri) -> (StatusCode, String) {
    let list = |items: Value| json!({"metadata": {}, "items": items}).to_string();
    let failure = |code: StatusCode, reason: &str| {
        (
            code,
            json!({"status": "Failure", "code": code.as_u16(), "reason": reason, "message": reason})
                .to_string(),
        )
    };
    let event = |name: &str, time: &str, message: &str| json!({"metadata": {}, "involvedObject": {"kind": "Pod", "name": name}, "eventTime": time, "message": message});
    let cluster = json!({
        "metadata": {"name": "demo", "namespace": "prod", "annotations": {"a": MARK}},
        "spec": {"size": 3},
        "status": {"observedGeneration": 1, "conditions": [
            {"type": "Available", "status": "True", "reason": "QuorumServes", "message": "", "lastTransitionTime": ""},
        ]},
    });
    let body = match uri.path().split_once("/namespaces/prod/").map_or(uri.path(), |(_, rest)| rest) {
        "etcdclusters/demo" => cluster.to_string(),
        "etcdclusters" => list(json!([cluster])),
        "etcdclusters/other" => return failure(StatusCode::NOT_FOUND, "NotFound"),
        "etcdclusters/hidden" | "persistentvolumeclaims" => {
            return failure(StatusCode::FORBIDDEN, "Forbidden");
        }
        "/apis/apps/v1/deployments" => list(json!([{"metadata": {"namespace": "system"}, "spec": {}}])),
        "events" => list(json!([
            event(MEMBER, "2026-01-02T00:00:00.000000Z", &format!("Readiness probe failed: {MARK}")),
            event("demo", "2026-01-01T00:00:00.000000Z", "older"),
            event("demo-2", "2026-01-01T00:00:00.000000Z", MARK),
        ])),
        "pods" => list(json!([{
            "metadata": {"name": MEMBER, "namespace": "prod"},
            "status": {"containerStatuses": [{"name": "etcd", "lastState": {"terminated": {"message": MARK}}}]},
        }])),
        "pods/demo-bcdfg/log" if uri.query().unwrap().contains("previous=true") => "panic: before\n".into(),
        "pods/demo-bcdfg/log" => long_log(),
        "pods/demo-bcdfg:2381/proxy/metrics" => "etcd_server_has_leader 0\n".into(),
        _ => list(json!([])),
    };
    (StatusCode::OK, body)
}

#[test]
fn a_stopped_operator_and_missing_permissions_are_listed() {
    let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let server = format!("http://{}", listener.local_addr().unwrap());
    listener.set_nonblocking(true).unwrap();
    std::thread::spawn(|| {
        let app = Router::new().fallback(handle);
        runtime()
            .block_on(async { axum::serve(tokio::net::TcpListener::from_std(listener).unwrap(), app).await })
    });
    let dir = tempfile::tempdir().unwrap();
    let kubeconfig = dir.path().join("kubeconfig");
    let config = json!({
        "current-context": "a",
        "contexts": [{"name": "a", "context": {"cluster": "a", "user": "a", "namespace": "prod"}}],
        "clusters": [{"name": "a", "cluster": {"server": server}}],
        "users": [{"name": "a", "user": {"token": MARK}}],
    });
    fs::write(&kubeconfig, config.to_string()).unwrap();
    let run = |arguments: &[&str], name: &[&str]| {
        command(&[arguments, name, &["--kubeconfig", kubeconfig.to_str().unwrap()]].concat(), None)
    };

    let report = Report::take(&Secrets::new(), |arguments| run(arguments, &[]));
    report.assert_has("spec.yaml", "size: 3");
    report.assert_has("status.yaml", "no operator is running");
    report.assert_has("explain.txt", "cluster demo");
    report.assert_lacks("operator", "no operator is running");
    report.assert_lacks("pvcs.yaml", "ask an administrator");
    let events = &report.files["events.yaml"];
    assert!(events.find("older").unwrap() < events.find("probe failed").unwrap(), "{events}");
    report.assert_has(&format!("members/{MEMBER}/etcd.previous.log"), "panic: before");
    report.assert_has(&format!("members/{MEMBER}/metrics.txt"), "etcd_server_has_leader 0");
    assert_eq!(report.files[&format!("members/{MEMBER}/etcd.log")], END_OF_LONG_LOG);

    let report = Report::take(&Secrets::new(), |arguments| run(arguments, &["hidden"]));
    report.assert_lacks("spec.yaml", "ask an administrator");
    report.assert_has("pods.yaml", MEMBER);
    let to = dir.path().join("report.tar.gz");
    assert_refused(&run(&["report", "--to", to.to_str().unwrap()], &["other"]), 4, "not found");
    assert!(!to.exists());
}
