//! Controls the nodes, disks and network of the test cluster. See `docs/development/test-cluster.md`.

use std::process::Output;

use quorate_plan::status::ClusterStatus;

use super::namespace::TestNamespace;
use crate::{kubectl::TIMEOUT_FLAG, tree};

/// The added nodes. Their zones are a, b, c, a, b and c.
pub const NODES: [&str; 6] = ["node2", "node3", "node4", "node5", "node6", "node7"];
/// The part of a Pod spec that confines the Pod to the added nodes.
pub const ON_ADDED_NODES: &str = "nodeSelector: {pool: added}, tolerations: [{key: added, operator: Exists}]";
/// The `spec.storage` for volumes on the disk of a node.
pub const LOCAL: &str = "storage: {volumeClaimTemplate: {spec: {storageClassName: local, resources: {requests: {storage: 1Gi}}}}}";

/// Runs the command that controls the nodes.
pub fn nodes(args: &[&str]) {
    control("nodes", args);
}

/// Runs the command that controls the attachable disks.
pub fn disks(args: &[&str]) {
    control("disks", args);
}

/// Runs a shell script as root on the emulated node, and returns its output.
pub fn on_vm(script: &str) -> String {
    let output = run("vm", &["exec", "sh", "-ec", script]);
    assert!(output.status.success(), "{script}: {}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8_lossy(&output.stdout).trim().to_owned()
}

/// Runs the command that controls the DNS cache and the enforcement of NetworkPolicies.
pub fn network(args: &[&str]) {
    assert!(is_active("cluster"), "KUBECONFIG must name the test cluster");
    control("cluster", args);
}

/// Returns whether `KUBECONFIG` names the test cluster, and nodes have been added to it.
pub fn has_added_nodes() -> bool {
    is_active("cluster") && is_active("nodes")
}

fn is_active(command: &str) -> bool {
    run(command, &["active"]).status.success()
}

fn run(command: &str, args: &[&str]) -> Output {
    tree::run(&tree::path("tests/cluster").join(command), args)
}

fn control(command: &str, args: &[&str]) {
    let output = run(command, args);
    assert!(output.status.success(), "{args:?}: {}", String::from_utf8_lossy(&output.stderr));
}

/// Brings all added nodes back, whatever an earlier test did to them, and lets only `open` take new Pods.
pub fn prepare(namespace: &TestNamespace, open: &[&str]) {
    let kubectl = &namespace.kubectl;

    for node in NODES {
        nodes(&["reconnect", node]);
        // A kubelet registers its Node only when it starts.
        if !kubectl.run(&["get", "node", node], "").ok {
            nodes(&["off", node]);
        }
        nodes(&["on", node]);
    }

    for node in NODES {
        kubectl.must(&["wait", "node", node, "--for=create", "--for=condition=Ready", TIMEOUT_FLAG], "");
        // This fails if the node has no such taint.
        kubectl.run(&["taint", "node", node, "node.kubernetes.io/out-of-service-"], "");

        let verb = if open.contains(&node) { "uncordon" } else { "cordon" };
        kubectl.must(&[verb, node], "");
    }

    // The taints of a failed node are removed a moment after it is ready.
    let get_taints = ["get", "nodes", "--output=jsonpath={.items[*].spec.taints[*].key}"];
    crate::etcd::wait_until("no node has the taint of a failure", || {
        let taints = kubectl.must(&get_taints, "");
        !taints.contains("unreachable") && !taints.contains("not-ready")
    });
}

/// Creates the cluster `demo` with `size` members on the first `size` added nodes. `more` is added to its spec.
pub fn cluster(prefix: &str, size: usize, more: &str) -> TestNamespace {
    let namespace = TestNamespace::new(prefix);
    prepare(&namespace, &NODES[..size]);

    namespace.apply("demo", &format!("size: {size}\npodTemplate: {{spec: {{{ON_ADDED_NODES}}}}}\n{more}"));
    namespace.wait_ready("demo", size.try_into().unwrap());

    let mut used = placement(&namespace.status("demo"));
    used.sort();
    assert_eq!(used, NODES[..size], "each member has its own node");

    namespace
}

/// Returns the node of each member.
pub fn placement(status: &ClusterStatus) -> Vec<String> {
    status.members.iter().map(|member| member.node.clone()).collect()
}

/// Returns the name of a member on `node`.
pub fn member_on(namespace: &TestNamespace, node: &str) -> String {
    namespace
        .status("demo")
        .members
        .into_iter()
        .find(|member| member.node == node)
        .expect("a member")
        .name
}

/// Returns the node of the leader.
pub fn leading_node(namespace: &TestNamespace) -> String {
    let status = namespace.status("demo");
    status
        .members
        .iter()
        .find(|member| Some(&member.name) == status.leader.as_ref())
        .expect("a leader")
        .node
        .clone()
}
