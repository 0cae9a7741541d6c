//! The state that an operator upgrade must not change: the clusters' objects, members and keys.

use std::{
    thread,
    time::{Duration, Instant},
};

use quorate_test::kubectl::Namespace;
use serde_json::Value;

/// How long an idle operator is watched. This is longer than the interval between two reconcile passes.
const SETTLED: Duration = Duration::from_secs(30);
/// The kinds that make up a cluster. A Pod's spec is immutable, so the same UID implies the same spec.
const KINDS: &str =
    "etcdclusters,etcdmembers,pods,persistentvolumeclaims,secrets,services,configmaps,poddisruptionbudgets";

/// A cluster that sets the fields that `examples/demo.yaml` omits.
pub const TUNED: &str = r#"
apiVersion: quorate.dev/v1alpha1
kind: EtcdCluster
metadata: {name: tuned}
spec:
  size: 3
  version: 3.6.18
  deletionPolicy: Delete
  storage:
    volumeClaimTemplate: {spec: {resources: {requests: {storage: 1Gi}}}}
  etcd:
    autoCompactionMode: periodic
    autoCompactionRetention: 100h
    electionTimeout: 2000
    extraArgs: {max-txn-ops: "256"}
    extraEnv: {GOGC: "80"}
    heartbeatInterval: 200
    quotaBackendBytes: 1073741824
    snapshotCount: 5000
  tls:
    peer: {mode: Managed}
    client: {mode: Managed, plaintext: true}
  podTemplate:
    metadata: {annotations: {team: a}}
    spec:
      priorityClassName: system-cluster-critical
      containers:
      - name: etcd
        resources: {requests: {cpu: 20m, memory: 64Mi}, limits: {memory: 512Mi}}
  services:
    client: {metadata: {labels: {team: a}}, spec: {sessionAffinity: ClientIP}}
"#;

/// A snapshot of the clusters in a namespace.
#[derive(Debug, PartialEq)]
pub struct ClusterSnapshot {
    /// The kind, name and UID of each object, and the container restart counts of each Pod.
    objects: Vec<String>,
    /// Name and ID of each member.
    members: Vec<String>,
    /// Keys with values, revisions and leases.
    keys: Vec<Value>,
}

impl ClusterSnapshot {
    /// Takes a snapshot. `pods` names one Pod of each cluster, through which the keys are read.
    pub fn take(namespace: &Namespace, pods: &[&str]) -> Self {
        let found = objects(namespace);
        let objects = found.iter().map(|item| {
            let restarts = item["status"]["containerStatuses"].as_array().into_iter().flatten();
            let restarts: Vec<_> = restarts.map(|restart| restart["restartCount"].to_string()).collect();
            format!("{} {} {}", named(item), text(&item["metadata"]["uid"]), restarts.join(" "))
        });

        let clusters = found.iter().filter(|object| object["kind"] == "EtcdCluster");
        let members =
            clusters.flat_map(|cluster| cluster["status"]["members"].as_array().cloned().unwrap_or_default());

        Self {
            objects: objects.collect(),
            members: members
                .map(|member| format!("{} {}", text(&member["name"]), text(&member["id"])))
                .collect(),
            keys: pods.iter().map(|pod| keys(namespace, pod)).collect(),
        }
    }

    /// Asserts that nothing has changed.
    pub fn assert_same(&self, after: &Self, description: &str) {
        assert_eq!(after.objects, self.objects, "{description}: objects");
        assert_eq!(after.members, self.members, "{description}: members");
        assert!(after.keys == self.keys, "{description}: keys differ");
    }
}

/// Writes 300 keys to the cluster that `pod` belongs to.
pub fn fill(namespace: &Namespace, pod: &str) {
    for hundred in 0..3 {
        let puts = (0..100).map(|number| format!("put keys/{hundred}{number:02} \"value {number}\"\n"));
        // `etcdctl txn` reads the comparisons, success requests and failure requests, each ended by an empty
        // line.
        let transaction = format!("\n{}\n\n", puts.collect::<String>());
        etcdctl(namespace, pod, &["txn"], &transaction);
    }
}

/// Asserts that an idle operator modifies no object other than EtcdClusters, whose status it may update.
pub fn assert_settled(namespace: &Namespace) {
    let versions = || {
        let all = objects(namespace).into_iter().filter(|object| object["kind"] != "EtcdCluster");
        all.map(|item| format!("{} {}", named(&item), text(&item["metadata"]["resourceVersion"])))
            .collect::<Vec<_>>()
    };

    let start = Instant::now();
    let before = versions();
    while start.elapsed() < SETTLED {
        thread::sleep(Duration::from_secs(5));
        assert_eq!(versions(), before, "the idle operator modified an object");
    }
}

fn objects(namespace: &Namespace) -> Vec<Value> {
    let list = namespace.must(&["get", KINDS, "--output=json"], "");
    let list: Value = serde_json::from_str(&list).unwrap();
    list["items"].as_array().unwrap().clone()
}

fn named(object: &Value) -> String {
    format!("{}/{}", text(&object["kind"]), text(&object["metadata"]["name"]))
}

fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

fn keys(namespace: &Namespace, pod: &str) -> Value {
    let response = etcdctl(namespace, pod, &["get", "", "--prefix", "--write-out=json"], "");
    let mut response: Value = serde_json::from_str(&response).unwrap();
    assert!(response["count"].as_i64() >= Some(300), "{} keys in {pod}", response["count"]);
    response["kvs"].take()
}

fn etcdctl(namespace: &Namespace, pod: &str, arguments: &[&str], input: &str) -> String {
    let exec = ["exec", "--stdin", pod, "--container=etcd", "--", "/usr/local/bin/etcdctl"];
    namespace.must(&[&exec[..], arguments].concat(), input)
}
