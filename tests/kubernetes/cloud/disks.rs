//! What the status says about disks that wait, fail or fill up.

use std::process::Command;

use quorate_test::{
    SECONDS,
    kubernetes::{
        machines::{LOCAL, NODES, ON_ADDED_NODES, disks, member_on},
        namespace::TestNamespace,
        pressure::write_values,
    },
    slow::Fault,
    tag, tree,
};
use serde_json::Value;

use super::site;
use crate::nodes::reported;

/// Waits for a message about a member whose data is intact, and returns it.
fn progress(namespace: &TestNamespace, expected: &str) -> String {
    let message = || namespace.status("demo").condition("Progressing").unwrap().message.clone();
    namespace.wait("demo", expected, |status| {
        let all = format!("{:?}", status.conditions);
        assert!(!all.contains("delete pvc") && !all.contains("revert"), "{all}");
        status
            .condition("Progressing")
            .is_some_and(|condition| condition.message.contains(expected))
    });
    println!("{}", message());
    message()
}

#[tag(gate, nodes)]
#[test]
fn a_disk_that_is_intact_is_never_given_up() {
    let site = site("quorate-disks", &NODES[..3]);
    site.apply(&[]);
    let (namespace, kubectl) = (&site.namespace, &site.namespace.kubectl);
    let (names, member) = (namespace.names(), member_on(namespace, "node3"));

    // node3 and node6 are the nodes of zone b.
    for node in ["node3", "node6"] {
        kubectl
            .must(&["taint", "node", node, "node.kubernetes.io/out-of-service=nodeshutdown:NoExecute"], "");
    }
    assert!(!progress(namespace, "its disk is in zone b, which has no node in service").contains("replace"));

    disks(&["fail", "attach"]);
    kubectl.must(&["taint", "node", "node6", "node.kubernetes.io/out-of-service-"], "");
    kubectl.must(&["uncordon", "node6"], "");
    let message = progress(namespace, "FailedAttachVolume");
    assert!(message.contains("waiting is usually enough") && !message.contains("replace"), "{message}");
    disks(&["reset"]);
    namespace.wait_ready("demo", 3);

    disks(&["break", &kubectl.must(&["get", "pvc", &member, "--output=jsonpath={.spec.volumeName}"], "")]);
    write_values(namespace, 1, 1);
    let message = progress(namespace, "kubectl delete pod");
    let command = Vec::from_iter(message.split('`').nth(1).unwrap().split(' ').skip(1));
    kubectl.must(&command, "");
    namespace.wait_ready("demo", 3);
    assert_eq!(namespace.names(), names);
}

#[tag(soak, nodes)]
#[test]
fn a_hung_disk_is_named_and_its_member_is_kept() {
    let site = site("quorate-hung-disk", &NODES[..3]);
    site.apply(&[]);
    let (namespace, names) = (&site.namespace, site.namespace.names());
    let volume = namespace
        .kubectl
        .must(&["get", "pvc", &namespace.follower(), "--output=jsonpath={.spec.volumeName}"], "");
    let script = tree::path("tests/cluster/disks");
    let control = |verb| format!("'{}' {verb} {volume} >&2", script.display());
    let frozen = Fault::between(Command::new("sh"), &control("freeze"), &control("thaw"));
    write_values(namespace, 1, 1);
    reported(namespace, "Degraded", "True MembersUnhealthy", "is waiting for its disk");

    drop(frozen);
    namespace.wait_ready("demo", 3);
    assert_eq!(namespace.names(), names);
}

#[tag(soak, nodes)]
#[test]
fn small_volumes_are_reported_before_and_after_they_are_full() {
    let site = site("quorate-small", &NODES[..3]);
    let namespace = &site.namespace;
    let apply = |size: &str| {
        let claim = format!("{{storageClassName: disk, resources: {{requests: {{storage: {size}}}}}}}");
        let storage = format!("storage: {{volumeClaimTemplate: {{spec: {claim}}}}}");
        namespace.apply("demo", &format!("size: 3\n{storage}\npodTemplate: {{spec: {{{ON_ADDED_NODES}}}}}"));
    };
    apply("700Mi");
    namespace.wait_ready("demo", 3);
    reported(namespace, "SpecApplied", "True Applied", "the volumes of 700Mi are too small");
    assert_eq!(namespace.status("demo").condition("AtRisk"), None);

    let state = format!(
        "/api/v1/namespaces/{}/pods/{}:2382/proxy/state",
        namespace.kubectl.name(),
        namespace.leader()
    );
    let has_room = || {
        let state: Value =
            serde_json::from_str(&namespace.kubectl.must(&["get", "--raw", &state], "")).unwrap();
        state["space"]["available"].as_u64().unwrap() > state["space"]["total"].as_u64().unwrap() / 5
    };
    while has_room() {
        assert_eq!(write_values(namespace, 10, 1_000_000), 10);
    }
    reported(namespace, "AtRisk", "True FillingUp", "expand the volumes");
    assert!(namespace.status("demo").is("Ready"));

    // A write can fail while a quorum still has room.
    namespace.wait_up_to("demo", "the volumes are full", SECONDS(480), |status| {
        write_values(namespace, 100, 1_000_000) == 0 && status.is("QuorumLost")
    });
    assert!(!reported(namespace, "QuorumLost", "True MajorityDown", "expand the volumes").contains("revert"));
    let names = namespace.names();
    apply("3Gi");
    namespace.wait_up_to("demo", "the volumes have grown", SECONDS(360), |status| {
        status.is("Ready") && status.condition("AtRisk").is_none()
    });
    assert_eq!(namespace.names(), names);
}

#[tag(soak, nodes)]
#[test]
fn a_new_cluster_that_waits_for_its_disks_is_not_degraded() {
    let site = site("quorate-attach", &NODES[..3]);
    let namespace = &site.namespace;
    disks(&["delay", "15"]);
    let storage = LOCAL.replace("local", "disk");
    namespace.apply("demo", &format!("size: 3\n{storage}\npodTemplate: {{spec: {{{ON_ADDED_NODES}}}}}"));

    // The start of the containers is left out, because it can take any time on a busy machine.
    let attached = ["get", "events", "--field-selector=reason=SuccessfulAttachVolume", "--output=name"];
    let elapsed = namespace.wait("demo", "a disk is attached", |status| {
        assert!(!status.is("Degraded"), "{:?}", status.conditions);
        !namespace.kubectl.must(&attached, "").is_empty()
    });

    assert!(elapsed >= SECONDS(15), "the delay must be in effect");
    disks(&["reset"]);
    namespace.wait_ready("demo", 3);
}
