//! Peers that cannot reach each other, because of a DNS cache or a NetworkPolicy.

use quorate_test::{
    SECONDS,
    kubernetes::{
        disruption::{Disruption, disrupt},
        namespace::TestNamespace,
    },
    load::RATE,
};

use crate::{load_report::planned, long::e2e_nodes::reported};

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

#[test]
fn a_dns_cache_interrupts_no_client() {
    let namespace = TestNamespace::with_cluster("quorate-dns", 3);
    for how in [Disruption::Evictions, Disruption::RollingRestart] {
        let load = namespace.load(RATE);
        for pinned in disrupt(&namespace, how) {
            planned(&format!("{how:?}, pinned to a follower"), &pinned.finish());
        }
        planned(&format!("{how:?}"), &load.finish());
    }
}

#[test]
fn a_bootstrap_that_a_policy_blocks_stops_and_names_the_peer_port() {
    let namespace = TestNamespace::new("quorate-blocked");
    namespace.kubectl.must(&["apply", "--filename", "-"], OPERATOR_ONLY);
    namespace.apply("demo", "size: 3");
    let message = reported(&namespace, "Progressing", "True Bootstrap", "there is no further attempt");
    assert!(message.contains("NetworkPolicies") && message.contains(":2380"), "{message}");
    let names = namespace.names();

    namespace.kubectl.must(&["delete", "networkpolicy", "operator-only"], "");
    namespace.wait("demo", "the second attempt forms the cluster", SECONDS(60), |status| status.is("Ready"));
    assert_eq!(namespace.names(), names);
    assert_eq!(namespace.members().iter().map(|member| member.spec.serial).max(), Some(6));
}
