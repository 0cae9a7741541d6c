//! The operator's chart on a real Kubernetes cluster, while an etcd cluster keeps serving. Each test removes the operator
//! of `deploy/quorate.yaml` for its duration, so each test runs alone.

pub mod cluster_snapshot;
pub mod release;

use quorate_test::kubectl::{Namespace, TIMEOUT_FLAG};

pub const USER_CRD: &str = "crd/etcdusers.quorate.dev";
pub const BACKUP_CRD: &str = "crd/etcdbackups.quorate.dev";

/// Returns the name and UID of each Pod of the cluster `demo`, sorted by name.
pub fn pods(namespace: &Namespace) -> Vec<String> {
    let path = "jsonpath={range .items[*]}{.metadata.name} {.metadata.uid}{\"\\n\"}{end}";
    let list =
        ["get", "pods", "--selector=quorate.dev/cluster=demo", "--sort-by=.metadata.name", "--output", path];
    namespace.must(&list, "").lines().map(str::to_owned).collect()
}

/// Returns the name in a line from `pods`.
pub fn name(pod: &str) -> &str {
    pod.split(' ').next().unwrap()
}

/// Runs etcdctl in a member's Pod, retrying in case a leader election is in progress.
pub fn etcdctl(namespace: &Namespace, pod: &str, arguments: &[&str]) -> String {
    let exec = ["exec", name(pod), "--container=etcd", "--", "/usr/local/bin/etcdctl"];
    namespace.eventually(&[&exec[..], arguments].concat())
}

/// Waits until the first Pod is recreated and the cluster is ready, and asserts that the other Pods are
/// unchanged.
pub fn wait_recreated(clusters: &Namespace, before: &[String]) -> Vec<String> {
    clusters.eventually(&["get", "pod", name(&before[0])]);
    // The cluster's status may be stale, so wait for the Pod first.
    clusters.must(&["wait", "pod", name(&before[0]), "--for=condition=Ready", TIMEOUT_FLAG], "");
    clusters.must(&["wait", "etcd/demo", "--for=condition=Ready", TIMEOUT_FLAG], "");
    let after = pods(clusters);
    assert_eq!(after[1..], before[1..], "the healthy members must not be restarted");
    assert!(after[0] != before[0] && name(&after[0]) == name(&before[0]), "{after:?}");
    after
}
