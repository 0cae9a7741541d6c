//! Hibernation (`spec.asleep`), and changes made while the cluster is asleep.

use quorate_pki::Certificate;
use quorate_test::kubernetes::namespace::{TestNamespace, secret};

use crate::{migration::adoption::etcdctl, tls::eventually};

#[test]
fn a_cluster_wakes_up_with_its_data_and_the_current_dns_names_and_labels() {
    let namespace = TestNamespace::new("quorate-sleep");
    let apply = |asleep: bool, team: &str| {
        let pvc = format!(
            "metadata: {{labels: {{team: {team}}}}}, spec: {{resources: {{requests: {{storage: 1Gi}}}}}}"
        );
        let service = "services: {client: {spec: {type: LoadBalancer}}}";
        let tls = format!("tls: {{client: {{extraNames: [{team}.example.org]}}}}");
        namespace.apply(
            "demo",
            &format!(
                "size: 3\nasleep: {asleep}\n{tls}\n{service}\nstorage: {{volumeClaimTemplate: {{{pvc}}}}}"
            ),
        );
    };
    apply(false, "red");
    namespace.wait_ready("demo", 3);
    let names = namespace.names();
    etcdctl(&namespace, &["put", "kept", "yes"]);
    apply(true, "blue");
    eventually("no Pod is left", || namespace.pods().is_empty() && namespace.status("demo").is("Asleep"));
    let address = r#"{"status":{"loadBalancer":{"ingress":[{"hostname":"balancer.example.org"}]}}}"#;
    namespace
        .kubectl
        .must(&["patch", "service", "demo", "--subresource=status", "--patch", address], "");
    apply(false, "blue");
    namespace.wait_ready("demo", 3);
    assert_eq!(
        (namespace.names(), &*etcdctl(&namespace, &["get", "kept", "--print-value-only"])),
        (names.clone(), "yes")
    );
    assert_eq!(
        namespace
            .kubectl
            .must(&["get", "pvc", "--selector=team=blue", "--output=name"], "")
            .lines()
            .count(),
        3
    );
    let data = secret(&namespace, &format!("{}-tls", names[0])).unwrap();
    let mut presented = Certificate::read(&data["server.crt"]).unwrap().names;
    presented.retain(|name| name.ends_with("example.org"));
    assert_eq!(presented, ["blue.example.org", "balancer.example.org"]);
}
