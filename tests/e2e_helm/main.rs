//! The operator's chart on a real Kubernetes cluster, while an etcd cluster keeps serving. Each test removes the operator
//! of `deploy/quorate.yaml` for its duration, so the tests belong to different suites.

#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    clippy::indexing_slicing,
    reason = "tests report failures by panicking"
)]

mod cluster_snapshot;
#[path = "../common/keys.rs"]
mod keys;
#[path = "../common/kubectl.rs"]
mod kubectl;
mod release;
#[path = "../common/volumes.rs"]
mod volumes;

use std::time::{Duration, Instant};

use cluster_snapshot::ClusterSnapshot;
use kubectl::Namespace;
use release::{OlderChart, Release, RemovedOperator};

/// Generous, so that a slow machine does not fail the test.
const EVENTUALLY_TIMEOUT: Duration = Duration::from_secs(120);
const CRD: &str = "crd/etcdclusters.quorate.dev";
const USER_CRD: &str = "crd/etcdusers.quorate.dev";
const BACKUP_CRD: &str = "crd/etcdbackups.quorate.dev";

/// Returns the name and UID of each Pod of the cluster `demo`, sorted by name.
fn pods(namespace: &Namespace) -> Vec<String> {
    let path = "jsonpath={range .items[*]}{.metadata.name} {.metadata.uid}{\"\\n\"}{end}";
    let list =
        ["get", "pods", "--selector=quorate.dev/cluster=demo", "--sort-by=.metadata.name", "--output", path];
    namespace.must(&list, "").lines().map(str::to_owned).collect()
}

/// Returns the name in a line from `pods`.
fn name(pod: &str) -> &str {
    pod.split(' ').next().unwrap()
}

/// Runs etcdctl in a member's Pod, retrying in case a leader election is in progress.
fn etcdctl(namespace: &Namespace, pod: &str, arguments: &[&str]) -> String {
    let exec = ["exec", name(pod), "--container=etcd", "--", "/usr/local/bin/etcdctl"];
    namespace.eventually(&[&exec[..], arguments].concat(), EVENTUALLY_TIMEOUT)
}

fn is_outdated(namespace: &Namespace) -> bool {
    let path = ["get", CRD, "--output=jsonpath={.spec.names.categories}"];
    namespace.must(&path, "").contains("outdated")
}

#[test]
fn the_cluster_survives_a_chart_upgrade_uninstall_and_reinstall() {
    let helm = release::helm();
    volumes::keep_open();
    let start = Instant::now();
    let done = |description: &str| println!("{:5.1} s  {description}", start.elapsed().as_secs_f64());
    let clusters = Namespace::create("quorate-helm-clusters");
    done(&format!("started; the cluster's namespace is {}", clusters.name()));
    let _other = RemovedOperator::remove();
    clusters.must(&["get", CRD], "");
    let release = Release::new(helm);

    let older = OlderChart::find();
    // The older build lacks these CRDs, so the upgrade must install them.
    clusters.must(&["delete", BACKUP_CRD, USER_CRD], "");
    // The other CRDs already exist and are owned by the manifest.
    let first = ["--take-ownership", "--force-conflicts", "--set=replicas=1,log.level=trace"];
    release.run(
        &[&["install", "quorate", older.chart(), &older.values, "--create-namespace"], &first[..]].concat(),
    );
    done("installed");
    assert!(is_outdated(&clusters), "the older CRD must be installed");
    let roles = || {
        let label = "--selector=app.kubernetes.io/name=quorate";
        clusters.must(&["get", "clusterroles,clusterrolebindings", label, "--output=name"], "")
    };
    let named = roles();
    clusters.must(&["apply", "--filename", "-"], include_str!("../../examples/demo.yaml"));
    clusters.must(&["wait", "etcd/demo", "--for=condition=Ready", "--timeout=120s"], "");
    let before = pods(&clusters);
    assert_eq!(before.len(), 3, "{before:?}");
    etcdctl(&clusters, &before[0], &["put", "kept", "through it all"]);
    keys::assert_no_key_is_exposed(&clusters, release.namespace());
    clusters.must(&["apply", "--filename", "-"], cluster_snapshot::TUNED);
    clusters.must(&["wait", "etcd/tuned", "--for=condition=Ready", "--timeout=120s"], "");
    let tuned = clusters.must(&["get", "etcd/tuned", "--output=jsonpath={.status.members[0].name}"], "");
    let readable = [name(&before[0]), &tuned];
    readable.iter().for_each(|pod| cluster_snapshot::fill(&clusters, pod));
    let stored = ClusterSnapshot::take(&clusters, &readable);
    done("both clusters are serving, and the trace log contains no private key");

    release.run(&["upgrade", "quorate", "charts/quorate", "--set=replicas=2,log.format=json"]);
    assert!(!is_outdated(&clusters), "the upgrade must update the CRDs");
    clusters.must(&["get", BACKUP_CRD, USER_CRD], "");
    let path = "jsonpath={.status.readyReplicas} {.spec.template.spec.containers[0].args}";
    let deployment = ["get", "deployment/quorate", "--namespace", release.namespace(), "--output", path];
    assert_eq!(clusters.must(&deployment, ""), r#"2 ["operator","--log-format=json"]"#);
    assert_eq!(roles(), named, "the upgrade must keep the names of the RBAC objects");
    done("upgraded, with two replicas and the newer CRD");
    release.run(&["test", "quorate"]);
    done("helm test");
    stored.assert_same(&ClusterSnapshot::take(&clusters, &readable), "the upgrade");
    let operator = ["deployment/quorate", "--namespace", release.namespace()];
    clusters.must(&[&["rollout", "restart"], &operator[..]].concat(), "");
    clusters.must(&[&["rollout", "status", "--timeout=120s"], &operator[..]].concat(), "");
    clusters.must(&["wait", "etcd", "--all", "--for=condition=Ready", "--timeout=60s"], "");
    cluster_snapshot::assert_settled(&clusters);
    stored.assert_same(&ClusterSnapshot::take(&clusters, &readable), "the operator restart");
    clusters.must(&["delete", "etcd/tuned", "--wait=false"], "");
    done("objects, members and keys are unchanged after the upgrade and an operator restart");

    let auth = r#"{.status.conditions[?(@.type=="AuthReady")].reason}"#;
    for (spec, path, value) in [
        (r#"{"auth": {"mode": "Enabled"}}"#, auth, "Enabled"),
        (r#"{"version": "3.7.3"}"#, "{.status.version}", "3.7.3"),
        (r#"{"auth": {"mode": "Disabled"}}"#, auth, "Disabled"),
    ] {
        clusters
            .must(&["patch", "etcd/demo", "--type=merge", "--patch", &format!(r#"{{"spec": {spec}}}"#)], "");
        clusters
            .must(&["wait", "etcd/demo", &format!("--for=jsonpath={path}={value}"), "--timeout=280s"], "");
    }
    clusters.must(&["wait", "etcd/demo", "--for=condition=Ready", "--timeout=120s"], "");
    let before = pods(&clusters);
    done("Pods with the older guard changed their minor version while authentication was enabled");

    release.run(&["uninstall", "quorate"]);
    let gone = clusters.run(&deployment, "");
    assert!(!gone.ok && gone.err.contains("NotFound"), "{}{}", gone.out, gone.err);
    assert_eq!(pods(&clusters), before, "the Pods must be unchanged");
    clusters.must(&["get", CRD, "etcd/demo"], "");
    assert!(etcdctl(&clusters, &before[1], &["get", "kept"]).contains("through it all"));
    done("uninstalled: the cluster is still serving");

    // Without an operator, the Pod is not recreated.
    clusters.must(&["delete", "pod", name(&before[0]), "--timeout=60s"], "");
    assert_eq!(pods(&clusters), before[1..]);
    release.run(&["install", "quorate", "charts/quorate"]);
    assert!(roles().contains(&format!("{}:quorate", release.namespace())), "{}", roles());
    let after = wait_recreated(&clusters, &before);
    assert!(etcdctl(&clusters, &after[0], &["get", "kept"]).contains("through it all"));
    done("reinstalled: the operator recreated the missing Pod");

    let alone = format!("--set=watchNamespaces={{{}}},rbac.clusterReads=false", clusters.name());
    release.run(&["upgrade", "quorate", "charts/quorate", &alone]);
    assert_eq!(roles(), "", "no cluster-wide permissions may remain");
    clusters.must(&["delete", "pod", name(&after[0]), "--timeout=60s"], "");
    wait_recreated(&clusters, &after);
    done("restricted to one namespace: the namespaced permissions are sufficient");
}

#[test]
fn a_chart_from_git_is_installed_upgraded_rolled_back_and_reinstalled() {
    volumes::keep_open();
    let (clusters, _other) = (Namespace::create("quorate-helm-git"), RemovedOperator::remove());
    let (release, copy) = (Release::new(release::helm()), release::chart_without_links());
    let chart = copy.path().to_str().unwrap();
    clusters.must(&["delete", BACKUP_CRD, USER_CRD], "");
    release.run(&[
        "install",
        "quorate",
        chart,
        "--create-namespace",
        "--take-ownership",
        "--force-conflicts",
        "--set=replicas=1",
    ]);
    clusters.must(&["get", BACKUP_CRD, USER_CRD], "");
    clusters.must(&["apply", "--filename", "-"], include_str!("../../examples/demo.yaml"));
    clusters.must(&["wait", "etcd/demo", "--for=condition=Ready", "--timeout=120s"], "");
    let before = pods(&clusters);
    etcdctl(&clusters, &before[0], &["put", "kept", "through it all"]);

    let spec = || {
        clusters.must(
            &["get", "deployment/quorate", "--namespace", release.namespace(), "--output=jsonpath={.spec}"],
            "",
        )
    };
    let installed = spec();
    let alone = format!("--set=replicas=2,log.format=json,watchNamespaces={{{}}}", clusters.name());
    release.run(&["upgrade", "quorate", chart, &alone]);
    assert_ne!(spec(), installed);
    release.run(&["rollback", "quorate"]);
    assert_eq!((spec(), pods(&clusters)), (installed, before.clone()));
    clusters.must(&["delete", "pod", name(&before[0]), "--timeout=60s"], "");
    let before = wait_recreated(&clusters, &before);

    release.run(&["uninstall", "quorate"]);
    clusters.must(&["delete", "pod", name(&before[0]), "--timeout=60s"], "");
    release.run(&["install", "quorate", chart]);
    let after = wait_recreated(&clusters, &before);
    assert!(etcdctl(&clusters, &after[0], &["get", "kept"]).contains("through it all"));
}

/// Waits until the first Pod is recreated and the cluster is ready, and asserts that the other Pods are
/// unchanged.
fn wait_recreated(clusters: &Namespace, before: &[String]) -> Vec<String> {
    clusters.eventually(&["get", "pod", name(&before[0])], EVENTUALLY_TIMEOUT);
    // The cluster's status may be stale, so wait for the Pod first.
    clusters.must(&["wait", "pod", name(&before[0]), "--for=condition=Ready", "--timeout=120s"], "");
    clusters.must(&["wait", "etcd/demo", "--for=condition=Ready", "--timeout=120s"], "");
    let after = pods(clusters);
    assert_eq!(after[1..], before[1..], "the healthy members must not be restarted");
    assert!(after[0] != before[0] && name(&after[0]) == name(&before[0]), "{after:?}");
    after
}
