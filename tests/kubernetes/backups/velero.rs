//! A namespace that is restored in the way that Velero does it.

use quorate_test::{
    SECONDS,
    kubectl::TIMEOUT_FLAG,
    kubernetes::namespace::{TestNamespace, secret},
    tag,
    users::user,
};
use serde_json::{Value, json};

use crate::migration::adoption::{etcdctl, until};

/// The kinds after the PVCs, in Velero's order: its list of priorities, then the alphabet.
const KINDS: [&str; 7] =
    ["secrets", "pods", "services", "etcdclusters", "etcdmembers", "etcdusers", "poddisruptionbudgets"];

/// Returns the objects without the fields that Velero drops.
fn back_up(namespace: &TestNamespace) -> Vec<Value> {
    let list = namespace.kubectl.must(&["get", &KINDS.join(","), "--output=json"], "");
    let mut list: Value = serde_json::from_str(&list).unwrap();
    let mut objects = std::mem::take(list["items"].as_array_mut().unwrap());
    for object in &mut objects {
        let retained = ["name", "namespace", "labels", "annotations"];
        object["metadata"]
            .as_object_mut()
            .unwrap()
            .retain(|name, _| retained.contains(&name.as_str()));
        object.as_object_mut().unwrap().remove("status");
        let dropped: &[&str] = match object["kind"].as_str().unwrap() {
            "Pod" => &["nodeName", "priority"],
            "Service" if object["spec"]["clusterIP"] != "None" => &["clusterIP", "clusterIPs"],
            _ => continue,
        };
        object["spec"]
            .as_object_mut()
            .unwrap()
            .retain(|name, _| !dropped.contains(&name.as_str()));
    }
    objects
}

/// Deletes everything but the PVCs, which stand for the restored volumes.
fn lose(namespace: &TestNamespace) {
    namespace.kubectl.must(&["delete", "etcdclusters,etcdusers", "--all"], "");
    namespace
        .kubectl
        .must(&["delete", "secrets", "--selector=quorate.dev/cluster=demo", "--ignore-not-found"], "");
    let left = || namespace.kubectl.must(&["get", &KINDS.join(","), "--output=name"], "");
    until("the objects were deleted", left, |left| left.lines().all(|name| name == "secret/demo-login"));
}

fn restore(namespace: &TestNamespace, objects: &[Value]) {
    for mut object in objects.iter().cloned() {
        object["metadata"]["labels"]["velero.io/backup-name"] = json!("nightly");
        object["metadata"]["labels"]["velero.io/restore-name"] = json!("nightly-1");
        // Velero skips an object that exists, such as an EtcdMember that the operator has just created.
        let output = namespace.kubectl.run(&["create", "--filename", "-"], &object.to_string());
        assert!(output.ok || output.err.contains("AlreadyExists"), "{}", output.err);
    }
}

#[tag(soak)]
#[test]
fn a_restored_namespace_returns_without_manual_steps() {
    let namespace = TestNamespace::new("quorate-velero");
    namespace.apply("demo", "size: 3\ntls: {}\nauth: {mode: Disabled}");
    namespace
        .kubectl
        .must(&["apply", "--filename", "-"], &user("app", "{prefix: /app/, may: Read}"));
    let user_is_ready = ["wait", "etcduser/app", "--for=condition=Ready", TIMEOUT_FLAG];
    namespace.wait_ready("demo", 3);
    namespace.kubectl.must(&user_is_ready, "");
    assert_eq!(etcdctl(&namespace, &["put", "before", "kept"]), "OK");
    let identity = || {
        let mut names = namespace.names();
        names.sort();
        let secrets = ["demo-peer-ca", "demo-client-ca", "app-etcd"].map(|name| secret(&namespace, name));
        (namespace.status("demo").cluster_id, names, secrets)
    };
    let (before, backup) = (identity(), back_up(&namespace));

    lose(&namespace);
    restore(&namespace, &backup);
    namespace.wait_up_to("demo", "the cluster is back", SECONDS(480), |status| {
        status.is("Ready") && status.ready_members == 3
    });
    namespace.kubectl.must(&user_is_ready, "");
    // Not `assert_eq`, which would print the private keys.
    assert!(identity() == before, "the cluster ID, the members and the Secrets must be the same");
    assert_eq!(etcdctl(&namespace, &["get", "before", "--print-value-only"]), "kept");

    // An exported manifest has Velero's labels too, but it is not a restore.
    let mut exported = back_up(&namespace);
    exported.retain(|object| object["kind"] == "EtcdCluster");
    lose(&namespace);
    namespace.kubectl.must(&["create", "--filename", "-"], &exported[0].to_string());
    namespace.wait("demo", "VolumesLeft", |status| {
        status
            .condition("SpecApplied")
            .is_some_and(|condition| condition.reason == "VolumesLeft")
    });
}

#[tag(soak)]
#[test]
fn a_cluster_that_is_restored_without_its_data_does_not_start_empty() {
    let namespace = TestNamespace::with_cluster("quorate-velero-empty", 3);
    let backup = back_up(&namespace);
    lose(&namespace);
    namespace.kubectl.must(&["delete", "pvc", "--all"], "");
    restore(&namespace, &backup);
    namespace.wait("demo", "the status names the way", |status| {
        status
            .condition("Ready")
            .is_some_and(|condition| condition.message.contains("set spec.bootstrap.from"))
    });
    assert!(namespace.pvcs().is_empty(), "no member may be created");
}
