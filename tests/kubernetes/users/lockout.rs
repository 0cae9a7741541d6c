//! Authentication that cannot be enabled in a cluster that serves.

use quorate_test::tag;

use crate::{
    helpers::{cluster, linger, wait_for},
    tls::DISABLED,
};

#[tag(gate)]
#[test]
fn a_serving_cluster_keeps_its_endpoints_until_authentication_is_enabled() {
    let home = cluster("quorate-no-login", DISABLED);
    let endpoints = home.endpoints("demo");
    let pods = home.pod_uids();
    home.kubectl
        .must(&["create", "secret", "generic", "demo-login", "--from-literal=owner=another"], "");

    home.apply("demo", &format!("{DISABLED}\nauth: {{mode: Enabled}}\netcd: {{snapshotCount: 5000}}"));
    wait_for(&home, "Progressing", &["False", "authentication is not enabled yet"]);
    linger();
    assert_eq!(home.pod_uids(), pods, "the update waits");

    let member = home.follower();
    let before = home.pod_uid(&member);
    home.delete_pod(&member);
    home.wait("demo", "the new Pod is in service", |_| {
        home.pod_uid(&member) != before && home.pod_ready(&member) && endpoints().len() == 3
    });

    home.kubectl.must(&["delete", "secret", "demo-login"], "");
    home.wait("demo", "authentication and the update", |status| {
        assert!(!endpoints().is_empty(), "{status:?}");
        status.is("Ready") && status.is("AuthReady")
    });
}
