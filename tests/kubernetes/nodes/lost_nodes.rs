//! The change log and `quorate recover` when nodes die.

use quorate_test::{
    kubernetes::{
        PVC,
        machines::{LOCAL, ON_ADDED_NODES, cluster, member_on, nodes, prepare},
        namespace::TestNamespace,
    },
    tag,
};

use super::{follow, reported};
use crate::{
    backups::restores::wait_for_prompt,
    migration::adoption::{etcdctl, until},
};

const POLICY: &str = "store: {claimName: backups}, schedule: 0 0 29 2 *";

#[tag(soak, nodes)]
#[test]
fn another_recorder_starts_when_its_node_dies() {
    let namespace = TestNamespace::new("quorate-recorder");
    let kubectl = &namespace.kubectl;
    prepare(&namespace, &["node2", "node3", "node4"]);
    kubectl.must(&["apply", "--filename", "-"], PVC);
    // Kubernetes never evicts this Pod.
    let template = ON_ADDED_NODES.replace(']', ", {effect: NoExecute, operator: Exists}]");
    namespace.apply(
        "demo",
        &format!("size: 3\nbackup: {{{POLICY}, continuous: true, podTemplate: {{spec: {{{template}}}}}}}"),
    );
    reported(&namespace, "Recording", "True Recorded", "");
    let placed =
        ["get", "pods", "--selector=quorate.dev/records", "--output=jsonpath={.items[*].spec.nodeName}"];
    let node = kubectl.must(&placed, "");

    nodes(&["off", &node]);
    etcdctl(&namespace, &["put", "key", "after"]);
    let unnoticed = namespace.wait("demo", "the loss is noticed", |status| !status.is("Recording"));
    let replaced = namespace.wait("demo", "another recorder works", |status| status.is("Recording"));
    println!("noticed after {unnoticed:.1?}, and recording again after {:.1?}", unnoticed + replaced);
    assert!(kubectl.must(&placed, "").split(' ').any(|other| other != node));
    nodes(&["on", &node]);
    until("one recorder is left", || kubectl.must(&placed, ""), |nodes| !nodes.contains(' '));
    let listed = namespace.quorate(&["backup", "list"]);
    assert!(listed.contains("restorable  1-2"), "{listed}");
}

#[tag(soak, nodes)]
#[test]
fn a_wiped_node_that_returns_under_its_name_does_not_prevent_a_recovery() {
    let namespace = cluster("quorate-wiped", 3, LOCAL);
    let kubectl = &namespace.kubectl;
    let [survivor, wiped] = ["node2", "node3"].map(|node| member_on(&namespace, node));
    let put = |member: &str, value| {
        kubectl.eventually(&["exec", member, "--container=etcd", "--", "etcdctl", "put", "key", value])
    };
    put(&survivor, "kept");
    // The survivor misses a write that a backup has.
    kubectl.must(&["apply", "--filename", "-"], PVC);
    kubectl.must(&["cordon", "node2"], "");
    kubectl.must(&["delete", "pod", &survivor], "");
    put(&wiped, "missed");
    namespace.quorate(&["backup", "--claim=backups"]);

    nodes(&["wipe", "node3", "node4"]);
    kubectl.must(&["delete", "node", "node3", "node4"], "");
    kubectl.must(&["uncordon", "node2", "node5"], "");
    reported(&namespace, "QuorumLost", "True MajorityDataLost", "2 of 3");
    nodes(&["on", "node3"]);
    let volume = kubectl.must(&["get", "pvc", &wiped, "--output=jsonpath={.spec.volumeName}"], "");
    let refusal = wait_for_prompt(&namespace, &[&format!("its volume {volume} can be mounted")]);
    follow(&namespace, refusal.split_once(" if there is no quorum").unwrap().0);

    wait_for_prompt(
        &namespace,
        &[&format!("from the data of member {survivor}"), "revisions AHEAD of the member"],
    );
    namespace.quorate(&["recover", "--yes", "--member", &survivor]);
    assert_eq!(etcdctl(&namespace, &["get", "key", "--print-value-only"]), "kept");
}
