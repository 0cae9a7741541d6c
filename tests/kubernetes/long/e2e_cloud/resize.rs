//! More memory than a member's node has left.

use quorate_plan::status::{ConditionType, Reason};
use quorate_test::kubernetes::{
    machines::{LOCAL, ON_ADDED_NODES, disks, placement, prepare},
    namespace::TestNamespace,
};

use crate::long::e2e_resources::wait_for_reason;

/// Starts three members on one node, opens a spare node in that zone, and asks for so much memory that only two members fit.
/// Returns the previous UIDs of the Pods.
fn outgrow_node(namespace: &TestNamespace, storage: &str) -> Vec<Option<String>> {
    let apply = |kibibytes: u64| {
        let etcd = format!("{{name: etcd, resources: {{requests: {{memory: {kibibytes}Ki}}}}}}");
        namespace.apply(
            "demo",
            &format!("size: 3\n{storage}\npodTemplate: {{spec: {{{ON_ADDED_NODES}, containers: [{etcd}]}}}}"),
        );
    };
    prepare(namespace, &["node2"]);
    apply(200_000);
    namespace.wait_applied();
    let pods = namespace.pod_uids();
    namespace.kubectl.must(&["uncordon", "node5"], "");
    let memory = namespace
        .kubectl
        .must(&["get", "node", "node2", "--output=jsonpath={.status.allocatable.memory}"], "");
    apply(memory.trim_end_matches("Ki").parse::<u64>().unwrap() * 2 / 5);
    pods
}

#[test]
fn a_member_whose_resize_does_not_fit_gets_a_pod_on_another_node() {
    let namespace = TestNamespace::new("quorate-outgrown");
    disks(&["reset"]);
    let pods = outgrow_node(&namespace, &LOCAL.replace("local", "disk"));
    namespace.wait_applied();
    namespace.wait("demo", "a member has moved", |status| placement(status).contains(&"node5".to_owned()));
    assert_eq!(namespace.pod_uids().iter().filter(|uid| pods.contains(uid)).count(), 2);
}

#[test]
fn a_member_on_a_local_volume_keeps_serving_until_it_is_replaced() {
    let namespace = TestNamespace::new("quorate-pinned");
    let pods = outgrow_node(&namespace, LOCAL);
    wait_for_reason(&namespace, ConditionType::SpecApplied, Reason::RolloutStopped, "a node without room");
    assert_eq!(namespace.pod_uids(), pods);
    let status = namespace.status("demo");
    let advice = status.get(ConditionType::SpecApplied).unwrap().message.split('`').nth(1).unwrap();
    namespace.quorate(&Vec::from_iter(advice.split(' ').skip(1)));
    namespace.wait_applied();
}
