//! Further cases of [`crate::tls`].

use quorate_test::kubernetes::{
    clients::{self, Direction},
    namespace::TestNamespace,
};

use quorate_test::tag;

use crate::{
    load_report::planned,
    tls::{DISABLED, TLS_MIGRATION_TIMEOUT},
};

/// TLS only.
const MANAGED: &str = "size: 3\ntls: {peer: {mode: Managed}, client: {mode: Managed}}";

#[tag(gate)]
#[test]
fn a_cluster_moves_to_tls_and_back_under_load() {
    let namespace = TestNamespace::with_cluster("quorate-tls-moves", 3);
    let names = namespace.names();
    // An existing cluster keeps its TLS mode when the `tls` field is removed from its spec.
    namespace.apply_spec("demo", "size: 3");
    namespace.wait("demo", "a spec without tls", |status| {
        status.observed_generation == Some(2) && status.is("SpecApplied") && status.is("Ready")
    });
    assert!(
        namespace
            .status("demo")
            .members
            .iter()
            .all(|member| member.client_url.starts_with("http://"))
    );
    let dir = tempfile::tempdir().unwrap();
    for (description, to, spec, scheme, ports) in [
        ("to TLS", Direction::Tls, MANAGED, "https://", "client:2379:client-tls client-tls:2384:client-tls "),
        ("to plain text", Direction::PlainText, DISABLED, "http://", "client:2379:client "),
    ] {
        // The clients must switch ports, because no port is open on all members for the whole migration.
        let load = clients::load(&namespace, 50, to, &dir);
        namespace.apply("demo", spec);
        if to == Direction::Tls {
            clients::fetch(&namespace, dir.path());
        }
        let elapsed = namespace.wait_up_to("demo", description, TLS_MIGRATION_TIMEOUT, |status| {
            status.updated_members == 3
                && status.is("Ready")
                && status.is("SpecApplied")
                && status.members.len() == 3
                && status.members.iter().all(|member| member.peer_url.starts_with(scheme))
                && status.members.iter().all(|member| member.client_url.starts_with(scheme))
        });
        println!("{description}: {:.1} s", elapsed.as_secs_f64());
        planned(description, &load.finish());
        let path = "jsonpath={range .spec.ports[*]}{.name}:{.port}:{.targetPort} {end}";
        assert_eq!(namespace.kubectl.must(&["get", "service", "demo", "--output", path], ""), ports);
    }
    assert_eq!(namespace.names(), names, "no member may be replaced");
}
