//! Peers that cannot reach each other, because of a DNS cache or a NetworkPolicy.

use std::net::UdpSocket;

use quorate_test::{
    HANG_TIMEOUT,
    kubernetes::{
        disruption::{Disruption, disrupt},
        namespace::TestNamespace,
    },
    load::RATE,
    tag,
};

use crate::{load_report::planned, nodes::reported};

const OPERATOR_ONLY: &str = "
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {name: operator-only}
spec:
  podSelector: {}
  ingress: [{from: [{namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: quorate-system}}}]}]
";

const NO_DNS: &str = "
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {name: no-dns}
spec: {podSelector: {}, policyTypes: [Egress], egress: [{to: [{podSelector: {}}]}]}
";

#[tag(soak, nodes)]
#[test]
fn a_member_that_cannot_resolve_its_peers_names_dns() {
    let namespace = TestNamespace::with_cluster("quorate-no-dns", 3);
    let names = namespace.names();
    namespace.kubectl.must(&["apply", "--filename", "-"], NO_DNS);
    namespace.delete_pod(&namespace.follower());
    reported(&namespace, "Degraded", "True MembersUnhealthy", "cannot resolve the names of its peers");

    namespace.kubectl.must(&["delete", "networkpolicy", "no-dns"], "");
    namespace.wait_ready("demo", 3);
    assert_eq!(namespace.names(), names);
}

/// Returns for how many seconds the test cluster's DNS server caches the address of the client Service.
fn cached_for(namespace: &TestNamespace) -> u32 {
    // The header of a query with one question, the name, and the type A in the class IN (RFC 1035).
    let mut query = vec![0, 1, 1, 0, 0, 1, 0, 0, 0, 0, 0, 0];
    for label in ["demo", namespace.kubectl.name(), "svc", "cluster", "local", ""] {
        query.push(label.len().try_into().unwrap());
        query.extend(label.bytes());
    }
    query.extend([0, 1, 0, 1]);
    let (socket, mut answer) = (UdpSocket::bind("10.96.0.10:0").unwrap(), [0; 512]);
    socket.set_read_timeout(Some(HANG_TIMEOUT)).unwrap();
    socket.send_to(&query, "10.96.0.10:53").unwrap();
    let length = socket.recv(&mut answer).unwrap();
    let [.., a, b, c, d, 0, 4, _, _, _, _] = answer[..length] else {
        panic!("the answer has no address")
    };
    u32::from_be_bytes([a, b, c, d])
}

#[tag(soak, nodes)]
#[test]
fn a_dns_cache_interrupts_no_client() {
    let namespace = TestNamespace::with_cluster("quorate-dns", 3);
    assert_eq!(cached_for(&namespace), 30);
    for how in [Disruption::Evictions, Disruption::RollingRestart] {
        let load = namespace.load(RATE);
        for pinned in disrupt(&namespace, how) {
            planned(&format!("{how:?}, pinned to a follower"), &pinned.finish());
        }
        planned(&format!("{how:?}"), &load.finish());
    }
}

#[tag(soak, nodes)]
#[test]
fn a_bootstrap_that_a_policy_blocks_stops_and_names_the_peer_port() {
    let namespace = TestNamespace::new("quorate-blocked");
    namespace.kubectl.must(&["apply", "--filename", "-"], OPERATOR_ONLY);
    namespace.apply("demo", "size: 3");
    let message = reported(&namespace, "Progressing", "True Bootstrap", "there is no further attempt");
    assert!(message.contains("NetworkPolicies") && message.contains(":2380"), "{message}");
    let names = namespace.names();

    namespace.kubectl.must(&["delete", "networkpolicy", "operator-only"], "");
    namespace.wait("demo", "the second attempt forms the cluster", |status| status.is("Ready"));
    assert_eq!(namespace.names(), names);
    assert_eq!(namespace.members().iter().map(|member| member.spec.serial).max(), Some(6));
}
