//! Members that share a node, as they may after drains, move to a free node when they are replaced. The free
//! node has no kubelet, but looks healthy to the scheduler.

use std::process::Command;

use quorate_test::{kubernetes::namespace::TestNamespace, tag};

use crate::migration::adoption::until;

/// A fake Node, named after the namespace, that accepts only Pods that tolerate its taint.
struct FreeNode<'a>(&'a TestNamespace);

impl<'a> FreeNode<'a> {
    fn add(namespace: &'a TestNamespace) -> Self {
        let name = namespace.kubectl.name();
        let node = format!(
            "apiVersion: v1\nkind: Node\nmetadata: {{name: {name}, labels: {{kubernetes.io/hostname: {name}, kubernetes.io/os: linux}}}}\n\
             spec: {{taints: [{{key: {name}, effect: NoSchedule}}]}}\n"
        );
        namespace.kubectl.must(&["apply", "--filename", "-"], &node);
        let free = Self(namespace);
        free.renew();
        let room = r#"{"cpu":"8","memory":"16Gi","pods":"9","ephemeral-storage":"99Gi"}"#;
        let now = jiff::Timestamp::now();
        let ready = format!(
            r#"{{"type":"Ready","status":"True","lastHeartbeatTime":"{now:.0}","lastTransitionTime":"{now:.0}"}}"#
        );
        let status =
            format!(r#"{{"status":{{"capacity":{room},"allocatable":{room},"conditions":[{ready}]}}}}"#);
        namespace
            .kubectl
            .must(&["patch", "node", name, "--subresource=status", "--patch", &status], "");
        free
    }

    /// Renews the node's Lease, as a kubelet does every ten seconds.
    fn renew(&self) {
        let (name, now) = (self.0.kubectl.name(), jiff::Timestamp::now());
        let lease = format!(
            "apiVersion: coordination.k8s.io/v1\nkind: Lease\nmetadata: {{name: {name}}}\n\
             spec: {{holderIdentity: {name}, leaseDurationSeconds: 40, renewTime: \"{now:.6}\"}}\n"
        );
        self.0
            .kubectl
            .must(&["apply", "--namespace=kube-node-lease", "--filename", "-"], &lease);
    }
}

impl Drop for FreeNode<'_> {
    fn drop(&mut self) {
        let (kubectl, name) = (&self.0.kubectl, self.0.kubectl.name());
        kubectl.run(&["delete", "node", name], "");
        kubectl.run(&["delete", "lease", name, "--namespace=kube-node-lease", "--ignore-not-found"], "");
        // Force the deletion, because there is no kubelet to confirm it.
        kubectl.run(
            &["delete", "pods", "--all", "--field-selector", &format!("spec.nodeName={name}"), "--force"],
            "",
        );
    }
}

#[tag(soak)]
#[test]
fn a_member_that_is_replaced_goes_to_a_free_node() {
    let namespace = TestNamespace::new("quorate-free");
    let node = namespace.kubectl.name();
    let tolerant = format!("podTemplate: {{spec: {{tolerations: [{{key: {node}, operator: Exists}}]}}}}");
    namespace.apply("demo", &format!("size: 3\n{tolerant}"));
    namespace.wait_ready("demo", 3);
    let free = FreeNode::add(&namespace);
    let taints = || {
        free.renew();
        namespace
            .kubectl
            .must(&["get", "node", node, "--output=jsonpath={.spec.taints[*].key}"], "")
    };
    until("the free node became schedulable", taints, |keys| keys == node);
    let (crowded, names) = (namespace.follower(), namespace.names());
    let replace = ["replace", &crowded, "--namespace", node];
    let replaced = Command::new(env!("CARGO_BIN_EXE_quorate")).args(replace).output().unwrap();
    assert!(replaced.status.success(), "{}", String::from_utf8_lossy(&replaced.stderr));
    let placed = || {
        free.renew();
        let nodes = "--output=jsonpath={range .items[*]}{.metadata.name} {.spec.nodeName}{\"\\n\"}{end}";
        let all = namespace.kubectl.must(&["get", "pods", nodes], "");
        let new = all.lines().filter_map(|line| line.split_once(' '));
        new.filter(|(name, _)| !names.iter().any(|old| old == name))
            .map(|(_, node)| node.to_owned())
            .collect()
    };
    let scheduled = |nodes: &Vec<String>| nodes.iter().any(|node| !node.is_empty());
    assert_eq!(until("the new Pod was scheduled", placed, scheduled), [node]);
    assert!(namespace.status("demo").is("Available"), "the other members must keep serving");
}
