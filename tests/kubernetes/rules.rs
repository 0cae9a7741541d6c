//! The CRDs and their validation rules on a real API server.

use std::time::Instant;

use futures::{StreamExt, stream};
use hyper::{Request, header::CONTENT_TYPE};
use kube::Client;
use quorate_test::{
    cases::{self, Case, ValidationResult},
    kubectl::{Namespace, TIMEOUT_FLAG, WAIT_TIMEOUT},
    kubernetes::namespace::runtime,
    tag,
};
use quorate_util::yaml;
use serde_json::Value;

const CRD: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/crds/quorate.dev_etcdclusters.yaml");
/// A paused cluster, for which the operator creates no members.
const PAUSED: &str = "apiVersion: quorate.dev/v1alpha1\nkind: EtcdCluster\nmetadata: {name: demo}\n\
    spec: {size: 3, paused: true, tls: {peer: {mode: Disabled}, client: {mode: Disabled}}}\n";
const DEMO: &str = include_str!("../../examples/demo.yaml");

#[tag(oldest)]
#[test]
fn the_api_server_agrees_with_every_validation_case() {
    let namespace = Namespace::create("quorate-e2e-rules");
    let wrong: Vec<_> = runtime().block_on(async {
        let client = Client::try_default().await.expect("KUBECONFIG selects a cluster");
        let judged = cases::all()
            .into_iter()
            .enumerate()
            .map(|(number, case)| check_case(&client, &namespace, number, case));
        stream::iter(judged)
            .buffer_unordered(4)
            .filter_map(async |verdict| verdict.err())
            .collect()
            .await
    });
    assert!(wrong.is_empty(), "{} wrong verdicts:\n{}", wrong.len(), wrong.join("\n"));
}

async fn check_case(
    client: &Client,
    namespace: &Namespace,
    number: usize,
    mut case: Case,
) -> Result<(), String> {
    if let Some(before) = &case.before {
        // The cases run concurrently, so each needs its own object.
        case.name = format!("change-{number}");
        // Only the spec matters. Pausing avoids running dozens of clusters on one node.
        let (before, after) = (paused(before), paused(&case.after));
        (case.before, case.after) = (Some(before.clone()), after);
        apply(client, namespace, &case, &before, "").await?;
    }
    let response = match case.verdict {
        // kubectl drops these fields before the server sees them, so the case must go through kubectl.
        ValidationResult::Dropped(_) => {
            let output =
                namespace.run(&["apply", "--dry-run=server", "--filename", "-"], &case.manifest(&case.after));
            if output.ok { Ok(()) } else { Err(output.err) }
        }
        _ => apply(client, namespace, &case, &case.after, "&dryRun=All").await,
    };
    let right = match (&response, case.verdict) {
        (Ok(()), ValidationResult::Accepted | ValidationResult::Dropped(_)) => true,
        (Err(error), ValidationResult::Refused(words)) => error.contains(words),
        (Err(error), ValidationResult::Malformed(_)) => {
            let messages =
                ["is invalid", "unknown field", "failed to create typed patch object", "BadRequest"];
            messages.iter().any(|message| error.contains(message))
        }
        _ => false,
    };
    let Case { before, after, verdict, .. } = case;
    right
        .then_some(())
        .ok_or_else(|| format!("{before:?} -> {after}\n  {verdict:?}\n  {response:?}"))
}

/// Applies a spec like `kubectl apply --server-side`, without starting a process for each of hundreds of
/// cases.
async fn apply(
    client: &Client,
    namespace: &Namespace,
    case: &Case,
    spec: &str,
    how: &str,
) -> Result<(), String> {
    let (space, name) = (namespace.name(), &case.name);
    let request = Request::patch(format!(
        "/apis/quorate.dev/v1alpha1/namespaces/{space}/etcdclusters/{name}?fieldManager=people&fieldValidation=Strict{how}"
    ))
    .header(CONTENT_TYPE, "application/apply-patch+yaml")
    .body(case.manifest(spec).into_bytes())
    .map_err(|error| error.to_string())?;
    client.request_text(request).await.map(drop).map_err(|error| error.to_string())
}

fn paused(spec: &str) -> String {
    let spec = spec.trim();
    match spec.strip_prefix('{') {
        Some(rest) if !spec.contains("paused") => format!("{{paused: true, {rest}"),
        _ => spec.to_owned(),
    }
}

#[tag(oldest)]
#[test]
fn an_existing_cluster_may_keep_a_version_that_is_rejected_for_new_clusters() {
    let namespace = Namespace::create("quorate-e2e-kept");
    // Use a renamed copy of the CRD, because it lacks a rule at first and other tests use the real one.
    let text = std::fs::read_to_string(CRD).unwrap();
    let text = text.replace("etcdcluster", "oldcluster").replace("EtcdCluster", "OldCluster");
    let mut crd: Value = yaml::from_str(&text).unwrap();
    for field in ["shortNames", "categories"] {
        crd["spec"]["names"].as_object_mut().unwrap().remove(field);
    }
    let now = crd.to_string();
    let rules =
        "/spec/versions/0/schema/openAPIV3Schema/properties/spec/properties/version/x-kubernetes-validations";
    let rules = crd.pointer_mut(rules).and_then(Value::as_array_mut).unwrap();
    rules.retain(|rule| !rule["message"].as_str().unwrap().contains("/readyz"));
    let apply = |text: &str| namespace.run(&["apply", "--server-side", "--filename=-"], text);
    assert!(apply(&crd.to_string()).ok);
    let kind = "oldclusters.quorate.dev";
    namespace.must(&["wait", "--for=condition=Established", TIMEOUT_FLAG, &format!("crd/{kind}")], "");
    namespace.eventually(&["get", kind]);
    let old = |name: &str| {
        PAUSED
            .replace("EtcdCluster", "OldCluster")
            .replace("demo", name)
            .replace("size: 3", "size: 3, version: 3.5.9")
    };
    let created = apply(&old("demo"));
    assert!(created.ok, "{}", created.err);

    assert!(apply(&now).ok);
    let started = Instant::now();
    while apply(&old("other")).ok {
        assert!(started.elapsed() < WAIT_TIMEOUT, "a new object with the old version is still accepted");
        namespace.must(&["delete", kind, "other"], "");
    }
    let refused = apply(&old("other")).err;
    assert!(refused.contains("use 3.5.11 or a later version"), "{refused}");
    let patch = |patch: &str, more: &[&str]| {
        let patch = format!("--patch={patch}");
        namespace.run(&[&["patch", kind, "demo", "--type=merge", &patch], more].concat(), "")
    };
    for (change, more) in [
        (r#"{"spec": {"size": 5}}"#, &[][..]),
        (r#"{"metadata": {"labels": {"a": "b"}}}"#, &[]),
        (r#"{"status": {"size": 3}}"#, &["--subresource=status"]),
    ] {
        let output = patch(change, more);
        assert!(output.ok, "{change}: {}", output.err);
    }
    let output = patch(r#"{"spec": {"version": "3.5.10"}}"#, &[]);
    assert!(!output.ok && output.err.contains("use 3.5.11 or a later version"), "{}", output.err);
    assert!(patch(r#"{"spec": {"version": "3.5.37"}}"#, &[]).ok);
    namespace.must(&["delete", "crd", kind], "");
}

#[tag(oldest)]
#[test]
fn scaling_follows_the_rules() {
    let namespace = Namespace::create("quorate-e2e-scale");
    namespace.must(&["apply", "--filename", "-"], DEMO);
    namespace.must(&["scale", "etcd", "demo", "--replicas=5"], "");
    let size = ["get", "etcd", "demo", "--output", "jsonpath={.spec.size}"];
    assert_eq!(namespace.must(&size, ""), "5");
    let refused = namespace.run(&["scale", "etcd", "demo", "--replicas=4"], "");
    assert!(!refused.ok && refused.err.contains("use 3, 5, 7 or 9"), "{}", refused.err);
    assert_eq!(namespace.must(&size, ""), "5");
}

#[tag(oldest)]
#[test]
fn kubectl_shows_the_status_columns_and_explains_the_fields() {
    let namespace = Namespace::create("quorate-e2e-columns");
    namespace.must(&["apply", "--filename", "-"], PAUSED);
    // The operator writes the status of a paused cluster only once.
    namespace.must(&["wait", "--for=condition=Paused", "etcd/demo", TIMEOUT_FLAG], "");
    let status = serde_json::json!({ "status": {
        "size": 3, "readyMembers": 2, "ready": "2/3", "db": "20Ki", "version": "3.6.18", "leader": "demo-x4k2p",
        "selector": "quorate.dev/cluster=demo",
        "conditions": [{
            "type": "Ready", "status": "False", "reason": "MemberDown", "message": "one is down",
            "lastTransitionTime": "2026-11-22T15:00:00Z",
        }],
    }});
    let status = status.to_string();
    namespace
        .must(&["patch", "etcd", "demo", "--subresource=status", "--type=merge", "--patch", &status], "");
    for name in ["etcd", "etcdclusters"] {
        let table = namespace.must(&["get", name], "");
        let rows: Vec<Vec<_>> = table.lines().map(|line| line.split_whitespace().collect()).collect();
        assert_eq!(
            rows[0],
            ["NAME", "READY", "VERSION", "LEADER", "STATUS", "DB", "BACKUP", "AGE"],
            "{table}"
        );
        assert_eq!(rows[1][..6], ["demo", "2/3", "3.6.18", "demo-x4k2p", "MemberDown", "20Ki"], "{table}");
    }
    let wide = namespace.must(&["get", "etcd", "--output=wide"], "");
    assert!(wide.lines().next().unwrap().contains("SIZE"), "{wide}");
    let scale = namespace.must(&["get", "etcd", "demo", "--subresource=scale", "--output=json"], "");
    let scale: serde_json::Value = serde_json::from_str(&scale).unwrap();
    assert_eq!(scale["spec"]["replicas"], 3);
    assert_eq!(scale["status"]["replicas"], 3);
    assert_eq!(scale["status"]["selector"], "quorate.dev/cluster=demo");
    let explained = namespace.must(&["explain", "etcd.spec"], "");
    for field in [
        "size",
        "version",
        "storage",
        "image",
        "imagePullPolicy",
        "podTemplate",
        "services",
        "deletionPolicy",
        "etcd",
        "bootstrap",
        "paused",
    ] {
        assert!(explained.contains(&format!("\n  {field}\t")), "{field}: {explained}");
    }
}

#[tag(oldest)]
#[test]
fn the_api_server_stores_a_status_unchanged() {
    let namespace = Namespace::create("quorate-e2e-status");
    namespace.must(&["apply", "--filename", "-"], PAUSED);
    let status = quorate_plan::status::ClusterStatus {
        observed_generation: Some(1),
        cluster_id: Some("9a2f1c07d3b4e655".into()),
        members: vec![quorate_plan::status::MemberStatus { name: "demo-x4k2p".into(), ..Default::default() }],
        operation: Some(Default::default()),
        ..Default::default()
    };
    let patch = serde_json::json!([{ "op": "add", "path": "/status", "value": status }]).to_string();
    // Use a dry run, because the operator is about to write its own status.
    let patch = ["patch", "etcd", "demo", "--subresource=status", "--type=json", "--patch", &patch];
    let retained = namespace.must(&[&patch[..], &["--dry-run=server", "--output=json"]].concat(), "");
    let retained: quorate_api::EtcdCluster = serde_json::from_str(&retained).unwrap();
    assert_eq!(retained.status, Some(status));
    assert_eq!(retained.spec.size, 3);
}
