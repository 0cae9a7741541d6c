//! Moves between nodes with local volumes: drains, zones and required anti-affinity.

use etcd_client::GetOptions;
use quorate_plan::status::ClusterStatus;
use quorate_test::{
    kubernetes::{
        PVC,
        clients::{self, Direction},
        machines::{LOCAL, NODES, ON_ADDED_NODES, member_on, placement, prepare},
        namespace::TestNamespace,
        pressure::leader_client,
    },
    load::RATE,
    tag,
    voters::VoterWatch,
};

use crate::{
    backups::timelines::{RARELY, wait_restorable, wait_restorable_until},
    load_report::planned,
    members::moves::{wait_for_progress, wait_until_replaced},
};

fn drain(namespace: &TestNamespace, node: &str) {
    let args = ["drain", node, "--ignore-daemonsets", "--delete-emptydir-data", "--timeout=10m"];
    namespace.kubectl.must(&args, "");
}

fn sorted_nodes(status: &ClusterStatus) -> Vec<String> {
    let mut nodes = placement(status);
    nodes.sort();
    nodes
}

#[tag(gate, nodes)]
#[test]
fn a_pool_in_three_zones_is_replaced_by_draining_its_nodes() {
    let namespace = TestNamespace::new("quorate-pool");
    let (old_pool, new_pool) = NODES.split_at(3);
    prepare(&namespace, old_pool);
    namespace.kubectl.must(&["apply", "--filename", "-"], PVC);
    let template = format!("podTemplate: {{spec: {{{ON_ADDED_NODES}}}}}");
    let backup = format!("backup: {{store: {{claimName: backups}}, {RARELY}, continuous: true, {template}}}");
    let security = "tls: {}\nauth: {mode: Enabled}";
    namespace
        .apply("demo", &format!("size: 3\ndrainPolicy: Replace\n{LOCAL}\n{template}\n{security}\n{backup}"));
    namespace.wait_ready("demo", 3);
    assert_eq!(sorted_nodes(&namespace.status("demo")), old_pool);
    wait_restorable(&namespace);
    let refusal = namespace.evict(&namespace.follower());
    assert!(refusal.err.contains("disruption budget"), "the budget holds before any cordon: {}", refusal.err);

    let files = tempfile::tempdir().unwrap();
    clients::fetch(&namespace, files.path());
    let load = clients::load(&namespace, RATE, Direction::Tls, &files);
    let voters = VoterWatch::begin(&load);
    namespace.kubectl.must(&[&["uncordon"], new_pool].concat(), "");
    for (index, node) in old_pool.iter().enumerate() {
        drain(&namespace, node);
        namespace.wait("demo", "the member has moved within its zone", |status| {
            status.is("Ready") && sorted_nodes(status) == NODES[index + 1..index + 4]
        });
    }
    planned("three drains", &load.finish());
    let voters = voters.finish();
    println!("{voters}");
    assert_eq!(voters.fewest, 3);

    // The change log has no gap, although every member and the recorder have moved.
    let keys = || {
        let mut client = leader_client(&namespace).unwrap();
        let all = GetOptions::new().with_all_keys().with_keys_only();
        let response = namespace.wait_for(client.get("", Some(all))).unwrap();
        response.kvs().iter().map(|pair| pair.key().to_vec()).collect::<Vec<_>>()
    };
    let last = namespace
        .wait_for(leader_client(&namespace).unwrap().put("last", "kept", None))
        .unwrap();
    let before = keys();
    wait_restorable_until(&namespace, last.header().unwrap().revision());
    namespace.quorate(&["restore", "demo", "--yes"]);
    namespace.wait_ready("demo", 3);
    assert!(keys() == before, "the restore lacks keys");
}

#[tag(soak, nodes)]
#[test]
fn required_anti_affinity_makes_a_member_leave_first_only_if_its_node_is_usable() {
    let namespace = TestNamespace::new("quorate-apart");
    prepare(&namespace, &NODES[..3]);
    let apart = "affinity: {podAntiAffinity: {requiredDuringSchedulingIgnoredDuringExecution: \
                 [{labelSelector: {matchLabels: {quorate.dev/cluster: demo}}, topologyKey: kubernetes.io/hostname}]}}";
    let template = format!("podTemplate: {{spec: {{{ON_ADDED_NODES}, {apart}}}}}");
    namespace.apply("demo", &format!("size: 3\ndrainPolicy: Replace\n{LOCAL}\n{template}"));
    namespace.wait_ready("demo", 3);
    let (names, pods, old) = (namespace.names(), namespace.pod_uids(), member_on(&namespace, "node2"));

    // No other node has room, and the member's own node would not take its successor.
    namespace.kubectl.must(&["cordon", "node2"], "");
    wait_for_progress(&namespace, &["node2 is being drained", "cannot be scheduled"]);
    assert!(!namespace.evict(&old).ok && names.iter().all(|name| namespace.pod_ready(name)));
    namespace.kubectl.must(&["uncordon", "node2"], "");
    namespace.wait_ready("demo", 3);
    assert_eq!((namespace.names(), namespace.pod_uids()), (names, pods), "a canceled drain changes nothing");

    namespace.quorate(&["replace", &old]);
    wait_for_progress(&namespace, &["removing it first", "anti-affinity"]);
    wait_until_replaced(&namespace, &[old]);
    assert_eq!(sorted_nodes(&namespace.status("demo")), NODES[..3]);

    // A Pod that is deleted cannot return to its cordoned node.
    let old = member_on(&namespace, "node3");
    namespace.kubectl.must(&["cordon", "node3"], "");
    namespace.delete_pod(&old);
    wait_for_progress(&namespace, &[&format!("waiting for {old} to become healthy"), "the new member"]);
    assert!(namespace.pvcs().contains(&old), "its data stays until a successor has a node");
    namespace.kubectl.must(&["uncordon", "node6"], "");
    wait_until_replaced(&namespace, &[old]);
}
