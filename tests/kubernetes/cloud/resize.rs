//! More memory than a member's node has left.

use quorate_plan::status::{ConditionType, Reason};
use quorate_test::{
    kubernetes::{
        machines::{LOCAL, ON_ADDED_NODES, disks, placement, prepare},
        namespace::TestNamespace,
    },
    tag,
};

use crate::resources::wait_for_reason;

fn request_memory(namespace: &TestNamespace, storage: &str, kibibytes: u64) {
    let etcd = format!("{{name: etcd, resources: {{requests: {{memory: {kibibytes}Ki}}}}}}");
    namespace.apply(
        "demo",
        &format!("size: 3\n{storage}\npodTemplate: {{spec: {{{ON_ADDED_NODES}, containers: [{etcd}]}}}}"),
    );
}

/// Starts three members on one node, opens a spare node in that zone, and requests `percent` of a node's memory for each.
/// Returns the previous UIDs of the Pods.
fn outgrow_node(namespace: &TestNamespace, storage: &str, percent: u64) -> Vec<Option<String>> {
    prepare(namespace, &["node2"]);
    request_memory(namespace, storage, 200_000);
    namespace.wait_applied();
    let pods = namespace.pod_uids();
    namespace.kubectl.must(&["uncordon", "node5"], "");
    let memory = namespace
        .kubectl
        .must(&["get", "node", "node2", "--output=jsonpath={.status.allocatable.memory}"], "");
    request_memory(namespace, storage, memory.trim_end_matches("Ki").parse::<u64>().unwrap() * percent / 100);
    pods
}

#[tag(soak, nodes)]
#[test]
fn a_member_whose_resize_does_not_fit_gets_a_pod_on_another_node() {
    let namespace = TestNamespace::new("quorate-outgrown");
    disks(&["reset"]);
    let pods = outgrow_node(&namespace, &LOCAL.replace("local", "disk"), 40);
    namespace.wait_applied();
    namespace.wait("demo", "a member has moved", |status| placement(status).contains(&"node5".to_owned()));
    assert_eq!(namespace.pod_uids().iter().filter(|uid| pods.contains(uid)).count(), 2);
}

#[tag(soak, nodes)]
#[test]
fn a_member_on_a_local_volume_keeps_serving_until_it_is_replaced() {
    let namespace = TestNamespace::new("quorate-pinned");
    let pods = outgrow_node(&namespace, LOCAL, 40);
    wait_for_reason(&namespace, ConditionType::SpecApplied, Reason::RolloutStopped, "a node without room");
    assert_eq!(namespace.pod_uids(), pods);
    let status = namespace.status("demo");
    let advice = status
        .get(ConditionType::SpecApplied)
        .unwrap()
        .message
        .split('`')
        .nth(1)
        .unwrap();
    namespace.quorate(&Vec::from_iter(advice.split(' ').skip(1)));
    namespace.wait_applied();
}

#[tag(soak, nodes)]
#[test]
fn a_request_larger_than_the_node_stops_no_member_on_a_local_volume() {
    let namespace = TestNamespace::new("quorate-oversized");
    let pods = outgrow_node(&namespace, LOCAL, 200);
    wait_for_reason(&namespace, ConditionType::SpecApplied, Reason::RolloutStopped, "a node without room");

    request_memory(&namespace, LOCAL, 200_000);
    namespace.wait_applied();
    assert_eq!(namespace.pod_uids(), pods);
}
