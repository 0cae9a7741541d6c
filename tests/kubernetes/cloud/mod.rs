//! Kubernetes as clouds run it: nodes in zones, attachable disks, enforced NetworkPolicies and a DNS cache of 30 s.

mod disks;
mod network;
mod production;
mod resize;

use std::{io::ErrorKind, net::TcpStream};

use quorate_test::{
    SECONDS,
    kubernetes::{
        machines::{NODES, ON_ADDED_NODES, disks, leading_node, nodes, placement, prepare},
        namespace::TestNamespace,
    },
    scenario::run_strictly,
    tag,
};

use crate::{
    nodes::{follow, reported},
    portable::{
        restore_after_loss,
        site::{SECURE, Site},
    },
};

const DENY_ALL: &str = "
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {name: deny-all}
spec: {podSelector: {}, policyTypes: [Ingress, Egress]}
";

/// Returns a site on the added nodes, with attachable disks that have no fault.
fn site(prefix: &str, open: &[&str]) -> Site {
    let namespace = TestNamespace::new(prefix);
    disks(&["reset"]);
    prepare(&namespace, open);
    Site::new(namespace, Some("disk"), ON_ADDED_NODES)
}

fn recorder_node(site: &Site) -> String {
    let args =
        ["get", "pods", "--selector=quorate.dev/records", "--output=jsonpath={.items[0].spec.nodeName}"];
    site.namespace.kubectl.must(&args, "")
}

#[tag(soak, nodes)]
#[test]
fn every_operation_a_drain_and_a_dead_node_under_a_default_deny_policy() {
    let mut site = site("quorate-cloud", &NODES);
    let kubectl = &site.namespace.kubectl;
    let example =
        include_str!("../../../examples/kubernetes/network-policy.yaml").replace("etcd-demo", kubectl.name());
    for policy in [DENY_ALL, &example] {
        kubectl.must(&["apply", "--filename", "-"], policy);
    }
    disks(&["delay", "3"]);
    run_strictly(&mut site, &[]);

    // The Pods on the drained node keep their disks, and move within their zone.
    site.apply_recorded();
    let (namespace, names) = (&site.namespace, site.namespace.names());
    // The policy admits only other members to the peer port, and drops everything else.
    let peer = format!("{}:2380", namespace.address(&names[0])).parse().unwrap();
    assert_eq!(TcpStream::connect_timeout(&peer, SECONDS(3)).unwrap_err().kind(), ErrorKind::TimedOut);
    let drained = recorder_node(&site);
    namespace
        .kubectl
        .must(&["drain", &drained, "--ignore-daemonsets", "--delete-emptydir-data", "--timeout=5m"], "");
    namespace.wait("demo", "the node is empty", |status| !placement(status).contains(&drained));
    site.wait_for_backups();
    namespace.kubectl.must(&["uncordon", &drained], "");

    let dead = leading_node(namespace);
    site.put("before", "kept");
    nodes(&["off", &dead]);
    follow(namespace, &reported(namespace, "Degraded", "True HostsUnhealthy", "out-of-service"));
    namespace.wait("demo", "the member has moved", |status| !placement(status).contains(&dead));
    site.wait_for_backups();
    assert_eq!((namespace.names(), site.get("before").as_deref()), (names, Some("kept")));

    restore_after_loss(&mut site, |_| {});
}

#[tag(soak, nodes)]
#[test]
fn the_store_follows_a_restore_that_cannot_run_beside_the_recorder() {
    let mut site = site("quorate-store", &NODES);
    site.apply_recorded();
    let mut holder = String::new();
    restore_after_loss(&mut site, |site| {
        holder = recorder_node(site);
        site.namespace.kubectl.must(&["cordon", &holder], "");
    });
    let used = recorder_node(&site);
    assert_ne!(used, holder);

    // The restored member still mounts the store, and has to release it for a backup that cannot run on its node.
    let kubectl = &site.namespace.kubectl;
    kubectl.must(&["uncordon", &holder], "");
    kubectl.must(&["cordon", &used], "");
    site.apply(&SECURE);
    assert!(
        site.namespace
            .quorate(&["backup", "demo", "--claim=backups"])
            .contains("verified  yes")
    );
}
