//! Runs `examples/kubernetes/production.yaml` as it is printed, and the guides that need its NetworkPolicy or its nodes.

use std::fs;

use quorate_test::{
    SECONDS,
    age::Key,
    kubernetes::{
        machines::{NODES, disks, nodes, placement, prepare},
        namespace::{TestNamespace, until_all_gone},
        reader::Reader,
    },
    tag, tree,
};
use serde_json::json;

use crate::migration::adoption::until;

const APPLY: [&str; 3] = ["apply", "--filename", "-"];

/// Undoes the changes outside the namespace.
struct Cleanup<'a>(&'a TestNamespace);

impl Drop for Cleanup<'_> {
    fn drop(&mut self) {
        let kubectl = &self.0.kubectl;
        kubectl.unprotect_clusters();
        kubectl.run(&["label", "priorityclass", "production-etcd", "quorate.dev/protected-"], "");
        // The members must not preempt the operator once the added nodes are closed to them.
        kubectl.run(&["delete", "etcdcluster", "production"], "");
        kubectl.run(&["delete", "priorityclass", "production-etcd"], "");
        kubectl.run(&["taint", "nodes", "--selector=pool=added", "added=yes:NoSchedule", "--overwrite"], "");
        kubectl.run(&["uncordon", "node1"], "");
    }
}

#[tag(soak, nodes, object_store)]
#[test]
fn the_production_example_serves_its_application_and_has_encrypted_backups() {
    let reader = Reader::new("quorate-production");
    let Reader { home, terminal, .. } = &reader;
    disks(&["reset"]);
    prepare(home, &NODES);
    until_all_gone();
    let _cleanup = Cleanup(home);
    home.kubectl.must(&["taint", "nodes", "--selector=pool=added", "added-"], "");
    home.kubectl.must(&["cordon", "node1"], "");

    let example = tree::read("examples/kubernetes/production.yaml");
    let refused = home.kubectl.run(&[&APPLY[..], &["--dry-run=server"]].concat(), &example);
    assert!(!refused.ok && refused.err.contains("age-keygen -o"), "{}", refused.err);
    // These are the values that the example tells its reader to set.
    let key = Key::generate(&terminal.path("key.txt"), &[]);
    let manifest = example
        .replace("PUBLIC_KEY", &key.recipient)
        .replace("ClassName: fast", "ClassName: disk");
    // Only the PriorityClass needs a cluster administrator.
    let (class, namespaced) = manifest.split_once("---\n").unwrap();
    home.kubectl.must(&APPLY, class);
    fs::write(terminal.path("production.yaml"), namespaced).unwrap();
    terminal.sh("kubectl create secret generic backup-keys -n etcd-demo --from-env-file=s3.env");
    terminal.sh("kubectl apply -n etcd-demo -f production.yaml");
    home.wait_up_to("production", "the cluster is ready", SECONDS(480), |status| {
        status.is("Ready") && status.is("AuthReady")
    });
    home.kubectl.must(&["uncordon", "node1"], "");

    reader.page("connect", connect);
    reader.page("backups", back_up);
    reader.page("nodes", drain_and_lose_a_node);
}

fn connect(reader: &Reader) {
    let kubectl = &reader.home.kubectl;
    reader.sees("guides/connect#from-inside-kubernetes", "OK");
    for (name, from, to, error) in [
        ("unlabeled", "etcd-client:", "other:", "deadline exceeded"),
        (
            "other-prefix",
            "/app/greeting",
            "/other, --dial-timeout=60s, --command-timeout=60s",
            "permission denied",
        ),
    ] {
        let pod = tree::read("examples/kubernetes/client.yaml")
            .replace("name: app\n", &format!("name: {name}\n"))
            .replace("restartPolicy: OnFailure", "restartPolicy: Never\n  nodeName: node1");
        kubectl.must(&APPLY, &pod.replace(from, to));
        until(name, || kubectl.run(&["logs", name], "").out, |log| log.contains(error));
    }
}

fn back_up(Reader { home, terminal, .. }: &Reader) {
    home.quorate(&["backup", "production"]);
    home.wait_up_to("production", "the cluster is healthy", SECONDS(360), |status| {
        ["Ready", "SpecApplied", "AuthReady", "BackedUp", "Recording"]
            .iter()
            .all(|kind| status.is(kind))
    });

    let admitted = "--selector=app.kubernetes.io/name=etcd-backup,app.kubernetes.io/instance=production";
    let priorities = home
        .kubectl
        .must(&["get", "pods", admitted, "--output=jsonpath={.items[*].spec.priority}"], "");
    assert!(!priorities.is_empty(), "the NetworkPolicy must select the backup Pods");
    assert!(
        priorities.split_whitespace().all(|priority| priority == "0"),
        "backup Pods must not preempt: {priorities}"
    );

    // This fails unless the backup is encrypted.
    let key = format!("--from-file={}", terminal.path("key.txt").display());
    home.kubectl.must(&["create", "secret", "generic", "backup-identity", &key], "");
    home.quorate(&["backup", "verify", "production", "--latest", "--identity-secret=backup-identity"]);

    // The usual labels of a chart must not replace those that the NetworkPolicy admits.
    let labels =
        json!({"app.kubernetes.io/name": "shop", "app.kubernetes.io/instance": "shop", "team": "shop"});
    let patch = json!({"spec": {"backup": {"podTemplate": {"metadata": {"labels": labels}}}}});
    home.kubectl
        .must(&["patch", "etcdcluster/production", "--type=merge", &format!("--patch={patch}")], "");
    let labeled = || {
        home.kubectl
            .must(&["get", "pods", &format!("{admitted},team=shop"), "--output=name"], "")
    };
    until("the NetworkPolicy selects the new recorder", labeled, |pods| {
        pods.contains("production-recorder-")
    });
    home.quorate(&["backup", "production"]);
    // The cluster is not ready while its spec has reserved labels.
    let revert = r#"--patch=[{"op": "remove", "path": "/spec/backup/podTemplate/metadata"}]"#;
    home.kubectl
        .must(&["patch", "etcdcluster/production", "--type=json", revert], "");
}

fn drain_and_lose_a_node(Reader { home, terminal, .. }: &Reader) {
    const DRAIN: &str = "guides/nodes#drain-a-node-for-maintenance";
    // This page needs a cluster administrator.
    terminal.new_shell();
    let used = placement(&home.status("production"));
    let free = NODES.iter().position(|node| used.iter().all(|other| other != node)).unwrap();
    // A disk can move between the two nodes of a zone.
    let (spare, neighbor) = (NODES[free], NODES[(free + 3) % NODES.len()]);
    let wait_for_member_on = |node: &str| {
        home.wait("production", "the member has moved", |status| {
            status.is("Ready") && placement(status).iter().any(|other| other == node)
        })
    };
    terminal.set("NODE", neighbor).run(DRAIN);
    wait_for_member_on(spare);
    terminal.step(DRAIN, "kubectl uncordon");
    nodes(&["off", spare]);
    terminal
        .set("NODE", spare)
        .run("guides/nodes#remove-a-node-that-is-permanently-lost");
    wait_for_member_on(neighbor);
}
