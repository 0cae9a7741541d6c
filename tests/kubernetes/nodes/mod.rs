//! The loss of nodes and zones. Each test ends a wait only with the command that the status names.

mod lost_nodes;

use std::time::Duration;

use k8s_openapi::api::core::v1::Pod;
use quorate_plan::status::ClusterStatus;
use quorate_test::{
    SECONDS,
    etcd::wait_until,
    kubectl::TIMEOUT_FLAG,
    kubernetes::{
        machines::{LOCAL, NODES, cluster, leading_node, member_on, nodes, placement},
        namespace::TestNamespace,
    },
    load::RATE,
    tag,
};

use crate::{consistency::assert_one_state, load_report::interrupted, migration::adoption::until};

/// Waits until a condition has this status and reason, as in `True MajorityDown`, and its message contains `expected`.
/// Returns the message.
pub fn reported(namespace: &TestNamespace, kind: &str, verdict: &str, expected: &str) -> String {
    let message = std::cell::RefCell::default();
    let elapsed = namespace.wait("demo", &format!("{kind} is {verdict}: {expected}"), |status| {
        let found = status
            .condition(kind)
            .filter(|condition| format!("{} {}", condition.status, condition.reason) == verdict);
        found
            .filter(|condition| condition.message.contains(expected))
            .map(|condition| message.replace(condition.message.clone()))
            .is_some()
    });
    println!("{kind} is {verdict} after {:.1} s: {}", elapsed.as_secs_f64(), message.borrow());
    message.into_inner()
}

/// Runs the last command in a message.
pub fn follow(namespace: &TestNamespace, message: &str) {
    let command: Vec<_> = message
        .rsplit('`')
        .nth(1)
        .expect("the message names a command")
        .split(' ')
        .collect();
    match command.split_first() {
        Some((&"kubectl", args)) => namespace.kubectl.must(args, ""),
        Some((&"quorate", args)) => namespace.quorate(args),
        _ => panic!("{message}"),
    };
}

fn wait_until_replaced(namespace: &TestNamespace, member: &str) -> Duration {
    namespace.wait_up_to("demo", "the member is replaced", SECONDS(480), |status| {
        status.is("Ready") && status.members.iter().all(|item| item.name != member)
    })
}

fn wait_until_not_ready(namespace: &TestNamespace, node: &str) {
    namespace
        .kubectl
        .must(&["wait", "node", node, "--for=condition=Ready=Unknown", TIMEOUT_FLAG], "");
}

#[tag(soak, nodes)]
#[test]
fn a_dead_node_is_named_and_its_member_is_replaced_once_the_node_is_out_of_service() {
    let namespace = cluster("quorate-dead", 3, LOCAL);
    let node = leading_node(&namespace);
    let (lost, before) = (member_on(&namespace, &node), namespace.pod_uids());
    let pod = namespace.wait_for(namespace.api::<Pod>().get(&lost)).unwrap();
    assert_eq!(pod.metadata.annotations.unwrap()["karpenter.sh/do-not-disrupt"], "true");
    let load = namespace.load(RATE);
    nodes(&["off", &node]);
    wait_until_not_ready(&namespace, &node);
    let message = reported(
        &namespace,
        "Degraded",
        "True HostsUnhealthy",
        &format!("node {node} has been unreachable since"),
    );
    assert!(message.contains(&lost) && namespace.status("demo").is("Available"), "{message}");
    follow(&namespace, &message);
    let elapsed = wait_until_replaced(&namespace, &lost);
    interrupted("the leader's node is lost", elapsed, load);
    assert_eq!(
        namespace.pod_uids().iter().filter(|uid| before.contains(uid)).count(),
        2,
        "no other member restarts"
    );
    assert!(
        namespace
            .events()
            .iter()
            .any(|event| event.contains(&format!("is on node {node}"))),
        "the cause is given"
    );

    // With the other nodes cordoned, the new member has to share a node.
    let message = reported(&namespace, "AtRisk", "True MembersShareNode", "has 2 of 3 voters");
    namespace.kubectl.must(&["uncordon", "node5", "node6"], "");
    follow(&namespace, &message);
    namespace.wait("demo", "each member has its own node", |status| {
        status.is("Ready") && status.condition("AtRisk").is_none_or(|risk| risk.reason != "MembersShareNode")
    });
    assert_one_state(&namespace, "a node is lost");
}

#[tag(soak, nodes)]
#[test]
fn a_member_leaves_the_service_if_its_node_shuts_down_without_reporting_its_pods() {
    let namespace = cluster("quorate-shutdown", 3, LOCAL);
    let member = member_on(&namespace, "node2");
    let endpoints = namespace.endpoints("demo");
    nodes(&["off", "node2"]);
    wait_until_not_ready(&namespace, "node2");
    until("the Pod is not ready", || namespace.pod_ready(&member), |is_ready| !is_ready);

    // After a graceful shutdown, Kubernetes leaves the Pod as the kubelet last reported it.
    let ready = r#"--patch={"status": {"conditions": [{"type": "Ready", "status": "True"}]}}"#;
    namespace
        .kubectl
        .must(&["patch", "pod", &member, "--subresource=status", ready], "");
    until("the operator has marked the Pod", || namespace.pod_ready(&member), |is_ready| !is_ready);
    until("the member has left the Service", || endpoints().len(), |count| *count == 2);

    nodes(&["on", "node2"]);
    until("the member is back in the Service", || endpoints().len(), |count| *count == 3);
}

#[tag(soak, nodes)]
#[test]
fn a_member_whose_node_is_lost_before_its_first_start_is_discarded() {
    let namespace = cluster("quorate-unborn", 3, LOCAL);
    let (old, names) = (member_on(&namespace, "node2"), namespace.names());
    // The scheduler still considers the node ready for some time, and has no other choice.
    namespace.kubectl.must(&["cordon", "node2", "node3", "node4"], "");
    namespace.quorate(&["replace", &old]);
    let is_new = |name: &String| !names.contains(name);
    wait_until("the new member has a Pod", || namespace.pods().iter().any(is_new));
    let unstarted = namespace.pods().into_iter().find(is_new).unwrap();
    nodes(&["off", "node5"]);
    namespace.kubectl.must(&["uncordon", "node5"], "");
    namespace
        .kubectl
        .must(&["wait", "pod", &unstarted, "--for=jsonpath={.spec.nodeName}=node5", TIMEOUT_FLAG], "");
    namespace.kubectl.must(&["uncordon", "node2"], "");
    wait_until_replaced(&namespace, &old);
    assert!(!namespace.names().contains(&unstarted));
    assert_one_state(&namespace, "a new member's node is lost");
}

#[tag(soak, nodes)]
#[test]
fn members_that_cannot_move_outlast_the_loss_of_the_api_server() {
    let namespace = cluster("quorate-api", 3, "storage: {emptyDir: {}}");
    let before = namespace.pod_uids();
    // Give the running Pods a time limit, as earlier releases did. The next operator must remove it in place.
    for name in namespace.names() {
        let pod = || namespace.wait_for(namespace.api::<Pod>().get(&name)).unwrap();
        let mut tolerations = pod().spec.unwrap().tolerations.unwrap();
        assert!(
            tolerations.iter().all(|toleration| toleration.toleration_seconds.is_none()),
            "{tolerations:?}"
        );
        tolerations
            .iter_mut()
            .filter(|toleration| toleration.effect.is_some())
            .for_each(|toleration| toleration.toleration_seconds = Some(1));
        let patch = serde_json::json!({ "spec": { "tolerations": tolerations } }).to_string();
        namespace
            .kubectl
            .must(&["patch", "pod", &name, "--type=merge", "--patch", &patch], "");
    }
    let operator =
        |args: &[&str]| namespace.kubectl.must(&[args, &["--namespace=quorate-system"]].concat(), "");
    operator(&["scale", "deployment/quorate", "--replicas=0"]);
    operator(&["wait", "--for=delete", "pods", "--all", TIMEOUT_FLAG]);
    let unmanaged = namespace.quorate(&["status"]);
    operator(&["scale", "deployment/quorate", "--replicas=2"]);
    assert!(unmanaged.contains("ready ?/3") && unmanaged.contains("no operator is running"), "{unmanaged}");
    let limits = ["get", "pods", "--output=jsonpath={.items[*].spec.tolerations[*].tolerationSeconds}"];
    wait_until("the limits are removed", || namespace.kubectl.must(&limits, "").is_empty());

    let urls: Vec<_> = namespace
        .names()
        .iter()
        .map(|name| format!("http://{}:2379", namespace.address(name)))
        .collect();
    let load = namespace.load_at(std::sync::Arc::new(move || urls.clone()), Default::default(), RATE);
    for node in &NODES[..2] {
        nodes(&["disconnect", node, "api"]);
    }
    for node in &NODES[..2] {
        reported(&namespace, "Degraded", "True HostsUnhealthy", &format!("node {node} has been unreachable"));
        let taint =
            "--for=jsonpath={.spec.taints[?(@.effect==\"NoExecute\")].key}=node.kubernetes.io/unreachable";
        namespace.kubectl.must(&["wait", "node", node, taint, TIMEOUT_FLAG], "");
    }
    std::thread::sleep(SECONDS(5));
    assert!(namespace.status("demo").is("Available"));
    nodes(&["reconnect", NODES[0], NODES[1]]);
    let elapsed = namespace.wait_ready("demo", 3);
    interrupted("two nodes lose the API server", elapsed, load);
    assert_eq!(namespace.pod_uids(), before, "no member is evicted");
}

#[tag(gate, nodes)]
#[test]
fn a_lost_majority_is_distinguished_from_a_partitioned_operator() {
    let namespace = cluster("quorate-majority", 3, LOCAL);
    let names = namespace.names();
    for node in &NODES[..3] {
        nodes(&["disconnect", node, "node1"]);
    }
    reported(&namespace, "Available", "Unknown Unreachable", "cannot tell whether the cluster is serving");
    let status = namespace.status("demo");
    assert!(
        !status.is("QuorumLost") && status.members.iter().all(|member| member.role == "voter"),
        "{status:?}"
    );
    nodes(&["reconnect", NODES[0], NODES[1], NODES[2]]);
    namespace.wait_ready("demo", 3);

    let load = namespace.load(RATE);
    load.wait_for_write();
    nodes(&["off", "node2", "node3"]);
    let message = reported(&namespace, "QuorumLost", "True MajorityDown", "unreachable nodes: node2, node3");
    assert!(message.contains("1 of 3 voters are known to be running"), "{message}");
    // One node returns with its disk, and the other without.
    let wiped = member_on(&namespace, "node3");
    nodes(&["wipe", "node3"]);
    nodes(&["on", "node2", "node3"]);
    reported(&namespace, "Available", "True QuorumServes", "2 of 3");
    assert_eq!(namespace.names(), names, "no member is replaced without evidence");
    let message =
        reported(&namespace, "Degraded", "True MembersUnhealthy", &format!("`quorate replace {wiped}`"));
    follow(&namespace, &message);
    let elapsed = wait_until_replaced(&namespace, &wiped);
    interrupted("two nodes lose power", elapsed, load);
    assert_one_state(&namespace, "two nodes lose power");
}

#[tag(soak, nodes)]
#[test]
fn a_zone_can_be_lost_and_scaling_in_keeps_the_spread() {
    let namespace = cluster("quorate-zones", 5, LOCAL);
    // node4 is alone in zone c. Its new member is the youngest, which is otherwise removed first.
    let old = member_on(&namespace, "node4");
    namespace.quorate(&["replace", &old]);
    wait_until_replaced(&namespace, &old);
    assert!(placement(&namespace.status("demo")).contains(&"node4".to_owned()));
    let load = namespace.load(RATE);
    nodes(&["off", "node2", "node5"]);
    for node in ["node2", "node5"] {
        reported(&namespace, "Degraded", "True HostsUnhealthy", &format!("node {node} has been unreachable"));
    }
    load.wait_for_write();
    nodes(&["on", "node2", "node5"]);
    let elapsed = namespace.wait_ready("demo", 5);
    namespace.scale(3);
    namespace.wait_ready("demo", 3);
    interrupted("zone a loses power", elapsed, load);
    let zones = |status: &ClusterStatus| {
        let mut zones: Vec<_> = placement(status)
            .iter()
            .map(|node| NODES.iter().position(|item| item == node).unwrap() % 3)
            .collect();
        zones.sort_unstable();
        zones
    };
    let status = namespace.status("demo");
    assert_eq!((zones(&status), status.condition("AtRisk")), (vec![0, 1, 2], None));

    // Without zone c, one of the other zones holds the quorum.
    let old = member_on(&namespace, "node4");
    namespace.kubectl.must(&["cordon", "node4"], "");
    namespace.quorate(&["replace", &old]);
    reported(&namespace, "AtRisk", "True MembersShareZone", "has 2 of 3 voters");
}
