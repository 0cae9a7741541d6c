//! Migration from StatefulSets. Each source cluster uses the URLs and flags of a known chart or operator.

use std::time::Duration;

use quorate_test::{
    kubectl::TIMEOUT_FLAG,
    kubernetes::namespace::TestNamespace,
    old::{at, certificates, tls_flags},
};
use serde_json::json;

pub const APPLY: [&str; 3] = ["apply", "--filename", "-"];
pub const LIMIT: Duration = Duration::from_secs(360);

/// Starts a source cluster of three members with the Secret `old` mounted at `/old`. `NAME` in `url` is
/// replaced by the Pod name.
pub fn start_old(namespace: &TestNamespace, url: &str, more: &[String]) {
    let (own, scheme) = (url.replace("NAME", "$(NAME)"), url.split(':').next().unwrap());
    let all = ["old-0", "old-1", "old-2"]
        .map(|name| format!("{name}={}:2380", url.replace("NAME", name)))
        .join(",");
    let flags = format!(
        "etcd --name=$(NAME) --data-dir=/data/etcd --initial-cluster={all} --initial-advertise-peer-urls={own}:2380 \
         --advertise-client-urls={own}:2379 --listen-peer-urls={scheme}://0.0.0.0:2380 --listen-client-urls={scheme}://0.0.0.0:2379 \
         --listen-metrics-urls=http://0.0.0.0:2381 {}",
        more.join(" ")
    );
    let pod = json!({
        "securityContext": {"runAsNonRoot": true, "runAsUser": 1001, "seccompProfile": {"type": "RuntimeDefault"}},
        "volumes": [{"name": "data", "emptyDir": {}}, {"name": "old", "secret": {"secretName": "old", "optional": true}}],
        "containers": [{
            "name": "etcd",
            "image": "quay.io/coreos/etcd:v3.5.37",
            "command": Vec::from_iter(flags.split_whitespace()),
            "env": [{"name": "NAME", "valueFrom": {"fieldRef": {"fieldPath": "metadata.name"}}}, {"name": "GOMAXPROCS", "value": "1"}],
            "resources": {"requests": {"cpu": "10m"}},
            "readinessProbe": {"httpGet": {"path": "/readyz", "port": 2381}, "periodSeconds": 2, "timeoutSeconds": 3},
            "securityContext": {"allowPrivilegeEscalation": false, "capabilities": {"drop": ["ALL"]}},
            "volumeMounts": [{"name": "data", "mountPath": "/data"}, {"name": "old", "mountPath": "/old"}],
        }],
    });
    let objects = format!(
        "apiVersion: v1
kind: Service
metadata: {{name: old}}
spec: {{clusterIP: None, publishNotReadyAddresses: true, selector: {{app: old}}, ports: [{{port: 2379}}]}}
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {{name: old}}
spec:
  serviceName: old
  replicas: 3
  podManagementPolicy: Parallel
  selector: {{matchLabels: {{app: old}}}}
  template: {{metadata: {{labels: {{app: old}}}}, spec: {pod}}}"
    );
    namespace.kubectl.must(&APPLY, &objects);
    namespace
        .kubectl
        .must(&["rollout", "status", "statefulset/old", TIMEOUT_FLAG], "");
}

pub fn etcdctl(namespace: &TestNamespace, pod: &str, expected: &str) -> String {
    let exec =
        format!("exec {pod} --container=etcd -- etcdctl --command-timeout=30s --dial-timeout=30s {expected}");
    namespace.kubectl.must(&Vec::from_iter(exec.split(' ')), "").trim().to_owned()
}

pub fn finish(namespace: &TestNamespace) {
    namespace.wait_up_to("demo", "BothServe", LIMIT, at("BothServe"));
    namespace.quorate(&["join", "finish", "--wait"]);
    namespace.kubectl.must(&["delete", "statefulset", "old"], "");
}

/// Mirrors cozystack's operator, whose DNS names lack the cluster domain, with TLS enabled.
#[test]
fn a_tls_cluster_is_migrated_with_its_ca() {
    let namespace = TestNamespace::new("quorate-join-tls");
    let service = format!("old.{}.svc", namespace.kubectl.name());
    let keys = certificates(&format!("DNS:*.{service},DNS:*.{service}.cluster.local"));
    namespace
        .kubectl
        .must(&["create", "secret", "generic", "old", "--from-file", keys.path().to_str().unwrap()], "");
    start_old(&namespace, &format!("https://NAME.{service}"), &tls_flags("/old".as_ref(), "/old".as_ref()));
    let files = "--cacert=/old/ca.crt --cert=/old/tls.crt --key=/old/tls.key";
    namespace.apply("demo", &format!("size: 3\nbootstrap: {{join: {{endpoints: ['https://old-0.{service}:2379'], tls: {{secretName: old}}}}}}"));
    namespace.wait_up_to("demo", "BothServe", LIMIT, at("BothServe"));
    etcdctl(&namespace, "old-0", &format!("{files} --endpoints=https://demo:2379 put old client"));
    finish(&namespace);
    let rotates = |status: &quorate_plan::status::ClusterStatus| {
        status
            .condition("CertificatesReady")
            .is_some_and(|condition| condition.reason == "Rotating")
    };
    namespace.wait_up_to("demo", "the rotation to a separate peer CA starts", LIMIT, rotates);
}
