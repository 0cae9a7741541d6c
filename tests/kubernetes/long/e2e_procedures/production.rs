//! Runs `examples/kubernetes/production.yaml`, and checks it against the production checklist.

use std::fs;

use quorate_test::{
    SECONDS,
    kubernetes::namespace::{TestNamespace, secret},
    load::connect_with,
    terminal::Terminal,
    tree,
};
use serde_json::json;

use crate::{adoption::until, backup::s3};

const APPLY: [&str; 3] = ["apply", "--filename", "-"];

/// Deletes the example's PriorityClass, which is not part of the namespace.
struct PriorityClass<'a>(&'a TestNamespace);

impl Drop for PriorityClass<'_> {
    fn drop(&mut self) {
        self.0.kubectl.run(&["delete", "priorityclass", "demo-etcd"], "");
    }
}

#[test]
fn the_production_example_authenticates_and_has_verified_encrypted_backups() {
    let home = TestNamespace::new("quorate-production");
    let terminal = Terminal::open(&[("age-keygen", &tree::tool("age").with_file_name("age-keygen"))]);
    let recipient = terminal.sh("age-keygen -o key.txt 2>/dev/null; age-keygen -y key.txt");
    let mut manifest = tree::read("examples/kubernetes/production.yaml");
    home.kubectl.must(&[&APPLY[..], &["--dry-run=server"]].concat(), &manifest);
    for (original, here) in [
        // What every reader replaces.
        ("production", "demo"),
        ("my-bucket", "backups"),
        ("age1ql3z7hjy54pw3hyww5ayyfg7zqgvc7w3j2elw8zmrj2kg5sfn9aqmcac8p", recipient.trim()),
        ("storageClassName: fast", ""),
        // The test has one small node with hostPath volumes.
        ("ReadWriteOncePod", "ReadWriteOnce"),
        ("kubernetes.io/hostname", "example.com/absent"),
        (r#"cpu: "2", memory: 8Gi"#, "cpu: 50m, memory: 128Mi"),
    ] {
        assert!(manifest.contains(original), "{original}");
        manifest = manifest.replace(original, here);
    }
    let _class = PriorityClass(&home);
    home.kubectl.must(&APPLY, &manifest);
    home.wait_ready("demo", 5);
    let (_cloud, store_secret) = s3(&home, &terminal.path("buckets"));
    home.kubectl.must(&APPLY, &store_secret.replace("name: s3", "name: backup-keys"));
    home.quorate(&["backup", "demo"]);
    home.wait_up_to("demo", "the cluster is healthy", SECONDS(720), |status| {
        ["Ready", "SpecApplied", "AuthReady", "BackedUp", "Recording"].iter().all(|kind| status.is(kind))
    });

    let admitted = "--selector=app.kubernetes.io/name=etcd-backup,app.kubernetes.io/instance=demo";
    let priorities =
        home.kubectl.must(&["get", "pods", admitted, "--output=jsonpath={.items[*].spec.priority}"], "");
    assert!(!priorities.is_empty(), "the NetworkPolicy must select the backup Pods");
    assert!(
        priorities.split_whitespace().all(|priority| priority == "0"),
        "backup Pods must not preempt: {priorities}"
    );

    let reason = ["get", "etcduser/app", "--output=jsonpath={.status.conditions[*].reason}"];
    until("the user is granted access", || home.kubectl.must(&reason, ""), |reason| reason == "Granted");
    for (name, text) in secret(&home, "app-etcd").unwrap() {
        fs::write(terminal.path(&name.replace("tls.", "client.")), text).unwrap();
    }
    fs::write(terminal.path("name"), format!("demo.{}.svc", home.kubectl.name())).unwrap();
    let url = format!("https://{}:2384", home.address(&home.leader()));
    let mut client = home.wait_for(connect_with(&url, &terminal.path(""))).unwrap();
    home.wait_for(client.put("/app/key", "value", None)).unwrap();
    let refused = home.wait_for(client.put("/other", "value", None)).unwrap_err();
    assert!(refused.to_string().contains("permission denied"), "{refused}");

    // This fails unless the backup is encrypted.
    let key = format!("--from-file={}", terminal.path("key.txt").display());
    home.kubectl.must(&["create", "secret", "generic", "backup-identity", &key], "");
    home.quorate(&["backup", "verify", "demo", "--latest", "--identity-secret=backup-identity"]);

    // The usual labels of a chart must not replace those that the NetworkPolicy admits.
    let labels =
        json!({"app.kubernetes.io/name": "shop", "app.kubernetes.io/instance": "shop", "team": "shop"});
    let patch = json!({"spec": {"backup": {"podTemplate": {"metadata": {"labels": labels}}}}});
    home.kubectl.must(&["patch", "etcdcluster/demo", "--type=merge", &format!("--patch={patch}")], "");
    let labeled =
        || home.kubectl.must(&["get", "pods", &format!("{admitted},team=shop"), "--output=name"], "");
    until("the NetworkPolicy selects the new recorder", labeled, |pods| pods.contains("demo-recorder-"));
    home.quorate(&["backup", "demo"]);
}
