//! Migration from StatefulSets. Each source cluster uses the URLs and flags of a known chart or operator.

use std::{process::Command, time::Duration};

use quorate_test::{
    hosts::succeeded,
    kubectl::{self, TIMEOUT_FLAG},
    kubernetes::namespace::{TestNamespace, secret},
    load::Load,
    old::{at, certificates, tls_flags},
    tag,
    users::user,
};
use serde_json::json;

use crate::tls::eventually;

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
#[tag(slow)]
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

/// etcd-io/etcd-operator also creates clusters like this one.
#[tag(soak, write_load)]
#[test]
fn a_plaintext_cluster_is_migrated_and_exported() {
    let namespace = TestNamespace::new("quorate-join");
    let url = format!("http://NAME.old.{}.svc.cluster.local", namespace.kubectl.name());
    start_old(&namespace, &url, &[]);
    let spec = |port| {
        format!("size: 3\nbootstrap: {{join: {{endpoints: ['{}:{port}']}}}}", url.replace("NAME", "old-0"))
    };
    let refused = |name, words| {
        namespace.wait_up_to(name, words, LIMIT, |status| {
            status
                .condition("SpecApplied")
                .is_some_and(|condition| condition.message.contains(words))
        })
    };
    namespace.apply("demo", &spec(1));
    refused("demo", "cannot reach etcd at");
    assert!(namespace.members().is_empty());

    let load = namespace.load_at(namespace.endpoints("old"), Default::default(), 10);
    let listed = || etcdctl(&namespace, "old-0", "member list");
    let old = listed();
    namespace.apply("tried", &spec(2379));
    namespace.wait_up_to("tried", "a new member is ready", LIMIT, |status| {
        status
            .members
            .iter()
            .any(|member| member.ready && member.name.starts_with("tried"))
    });
    namespace.quorate(&["join", "abandon", "tried", "--wait"]);
    namespace.kubectl.must(&["delete", "etcd", "tried"], "");
    assert_eq!((listed(), &*etcdctl(&namespace, "old-0", "get --prefix /quorate")), (old, ""));

    namespace.apply("demo", &spec(2379));
    namespace.wait_up_to("demo", "BothServe", LIMIT, at("BothServe"));
    // `kubectl replace` also drops this annotation.
    namespace.kubectl.must(&["annotate", "etcd", "demo", "quorate.dev/join-"], "");
    namespace.apply("second", &spec(2379));
    refused("second", "is migrating these members");
    let uid = namespace
        .kubectl
        .must(&["get", "etcd", "second", "--output=jsonpath={.metadata.uid}"], "");
    let join = namespace.status("demo").join.unwrap();
    let [formed, record] = [
        format!("quorate.dev/formed={uid}/{}", join.cluster_id),
        format!("quorate.dev/join={uid}/{}", json!(join)),
    ];
    namespace.kubectl.must(&["annotate", "etcd", "second", &formed, &record], "");
    namespace.wait_up_to("second", "a manually copied migration record is also rejected", LIMIT, |status| {
        status.conditions.iter().any(|condition| {
            condition.status == "Unknown" && condition.message.contains("is migrating these members")
        })
    });
    assert_eq!(namespace.members().len(), 2);
    namespace.kubectl.must(&["delete", "etcd", "second"], "");
    let new = namespace.endpoints("demo");
    eventually("the Service has the new members", || new().len() == 2);
    let moved = Load::at(new, 10);
    let before = load.finish();
    finish(&namespace);
    namespace.wait_ready("demo", 3);

    let dir = tempfile::tempdir().unwrap();
    let out = dir.path().join("out");
    namespace.quorate(&["export", "--to", out.to_str().unwrap()]);
    let path =
        format!("{}:{}", std::env::var("PATH").unwrap(), kubectl::kubectl_path().parent().unwrap().display());
    succeeded(
        Command::new("timeout")
            .current_dir(&out)
            .env("PATH", path)
            .args(["300", "sh", "-e", "steps.sh"])
            .output()
            .unwrap(),
    );
    for outcome in [before, moved.finish()] {
        println!("{outcome}");
        outcome.assert_most_acknowledged("migration");
        assert_eq!(outcome.lost, 0);
    }
    assert_eq!((namespace.members().len(), namespace.pods().len()), (0, 3));
}

/// Mirrors Bitnami's chart: a root password, JWT tokens, and the Service among each member's client URLs.
#[tag(soak)]
#[test]
fn a_password_protected_cluster_is_migrated_upgraded_and_backed_up() {
    let (namespace, keys) = (TestNamespace::new("quorate-join-login"), certificates("DNS:none"));
    let key = format!("--from-file=jwt-token.pem={}", keys.path().join("ca.key").display());
    namespace
        .kubectl
        .must(&["create", "secret", "generic", "old", "--from-literal=etcd-root-password=sesame", &key], "");
    let (service, token) = (
        format!("old.{}.svc.cluster.local", namespace.kubectl.name()),
        "jwt,priv-key=/old/jwt-token.pem,sign-method=RS256,ttl=10m",
    );
    let flags = [
        format!("--auth-token={token}"),
        format!("--advertise-client-urls=http://$(NAME).{service}:2379,http://{service}:2379"),
    ];
    start_old(&namespace, &format!("http://NAME.{service}"), &flags);
    for expected in ["put /billing/a kept", "user add root:sesame", "auth enable"] {
        etcdctl(&namespace, "old-0", expected);
    }
    let spec = format!(
        "size: 3
bootstrap: {{join: {{endpoints: ['http://{service}:2379'], login: {{secretName: old}}}}}}
etcd: {{extraArgs: {{auth-token: '{token}'}}}}
podTemplate:
  spec:
    volumes: [{{name: old, secret: {{secretName: old}}}}]
    containers: [{{name: etcd, volumeMounts: [{{name: old, mountPath: /old}}]}}]"
    );
    namespace.apply("demo", &spec);
    namespace
        .kubectl
        .must(&APPLY, &user("billing", "{prefix: /billing/, may: Read}"));
    finish(&namespace);
    namespace.apply("demo", &format!("{spec}\nversion: 3.6.18"));
    namespace.wait_up_to("demo", "upgraded", LIMIT, |status| {
        status.is("Ready") && status.version.as_deref() == Some("3.6.18")
    });
    eventually("the user's Secret exists", || secret(&namespace, "billing-etcd").is_some());
    let data = secret(&namespace, "billing-etcd").unwrap();
    let get = format!(
        "--endpoints={} --user=billing:{} get /billing/a --print-value-only",
        data["endpoints"], data["password"]
    );
    assert_eq!(etcdctl(&namespace, &namespace.leader(), &get), "kept");
    let backup = "apiVersion: quorate.dev/v1alpha1\nkind: EtcdBackup\nmetadata: {name: now}\nspec: {cluster: demo, store: {claimName: backups}}";
    namespace
        .kubectl
        .must(&APPLY, &format!("{}---\n{backup}", quorate_test::kubernetes::PVC));
    namespace.wait_up_to("demo", "a verified backup", LIMIT, |status| status.backup.is_some());
}
