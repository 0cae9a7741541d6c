//! Commands of a user without access to the operator's Deployment, against a fake API server.

use std::{fs, process::Output};

use axum::{
    Router,
    http::{StatusCode, Uri},
};
use quorate_test::{
    in_process::runtime,
    output::{assert_contains_all, assert_exit_code},
    up::command,
};
use serde_json::json;

/// Runs a command for a cluster that was last seen healthy. `renewed` is the time in the Lease, if the user may read it.
fn run(line: &str, renewed: Option<&'static str>) -> Output {
    let respond = move |uri: Uri| async move {
        let ready = json!({"type": "Ready", "status": "True", "reason": "AsExpected", "message": "", "lastTransitionTime": ""});
        let cluster = json!({
            "metadata": {"name": "demo", "namespace": "prod", "generation": 1},
            "spec": {"size": 3, "backup": {"schedule": "@daily", "store": {"url": "s3://a", "secretName": "away"}}},
            "status": {"observedGeneration": 1, "operatorLease": "system/leader", "conditions": [ready]},
        });
        let failure = |code: StatusCode, reason: &str| {
            (
                code,
                json!({"kind": "Status", "status": "Failure", "code": code.as_u16(), "reason": reason, "message": reason}),
            )
        };
        let (code, body) = match uri.path().split_once("/namespaces/").map_or("", |(_, rest)| rest) {
            "prod/etcdclusters" => (StatusCode::OK, json!({"metadata": {}, "items": [cluster]})),
            "prod/etcdclusters/demo" => (StatusCode::OK, cluster),
            "prod/secrets/away" => failure(StatusCode::NOT_FOUND, "NotFound"),
            "system/leases/leader" if renewed.is_some() => {
                (StatusCode::OK, json!({"metadata": {"managedFields": [{"time": renewed}]}}))
            }
            _ => failure(StatusCode::FORBIDDEN, "Forbidden"),
        };
        (code, [("date", "Thu, 01 Jan 2026 12:00:00 GMT")], body.to_string())
    };
    let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let config = json!({
        "current-context": "a",
        "contexts": [{"name": "a", "context": {"cluster": "a", "user": "a", "namespace": "prod"}}],
        "clusters": [{"name": "a", "cluster": {"server": format!("http://{}", listener.local_addr().unwrap())}}],
        "users": [{"name": "a", "user": {}}],
    });
    listener.set_nonblocking(true).unwrap();
    std::thread::spawn(move || {
        let app = Router::new().fallback(respond);
        runtime()
            .block_on(async { axum::serve(tokio::net::TcpListener::from_std(listener).unwrap(), app).await })
    });
    let file = tempfile::NamedTempFile::new().unwrap();
    fs::write(file.path(), config.to_string()).unwrap();
    command(&Vec::from_iter(line.split(' ').chain(["--kubeconfig", file.path().to_str().unwrap()])), None)
}

#[test]
fn the_lease_shows_whether_the_status_is_current() {
    for (renewed, expected) in [
        (Some("2026-01-01T11:59:59Z"), [false, false]),
        (Some("2026-01-01T11:00:00Z"), [true, false]),
        (None, [false, true]),
    ] {
        let output = run("status -o json", renewed);
        let text = format!("{}{}", assert_exit_code(&output, 0), String::from_utf8_lossy(&output.stdout));
        assert_eq!(
            ["NotObserved", "the age of the status is unknown"].map(|words| text.contains(words)),
            expected,
            "{text}"
        );
    }
}

#[test]
fn a_missing_secret_of_the_store_is_named_before_any_request() {
    for line in ["backup", "backup list", "backup verify", "restore --yes", "restore --dry-run"] {
        assert_contains_all(
            &assert_exit_code(&run(line, None), 3),
            &["Secret away of the backup store not found"],
        );
    }
}
