//! Further cases of [`crate::join`].

use std::process::Command;

use quorate_test::{
    hosts::succeeded,
    kubectl,
    kubernetes::namespace::{TestNamespace, rate_or, secret},
    load::Load,
    old::{at, certificates},
    tag,
    users::user,
};
use serde_json::json;

use crate::{
    join::{APPLY, LIMIT, etcdctl, finish, start_old},
    tls::eventually,
};

/// etcd-io/etcd-operator also creates clusters like this one.
#[tag(gate)]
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
    let moved = Load::at(new, rate_or(10));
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
#[tag(gate)]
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
