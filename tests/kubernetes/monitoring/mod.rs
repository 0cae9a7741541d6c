//! The operator's per-cluster and per-member metrics, on which the alerts and the dashboard depend.

mod prometheus;

use std::time::{Duration, Instant};

use quorate_test::{
    kubectl::{TIMEOUT_FLAG, WAIT_TIMEOUT},
    kubernetes::{namespace::TestNamespace, operator},
};

/// Expects a ready cluster of three members, and deletes it. The test in [`crate::commands`] provides that cluster.
pub fn each_cluster_and_member_has_metrics_until_it_is_deleted(namespace: &TestNamespace) {
    let of_cluster = format!(r#"etcd_namespace="{}",etcd_cluster="demo""#, namespace.kubectl.name());
    let scrape = || operator::metrics(&namespace.kubectl);
    let text = scrape();
    let mut expected = vec![
        format!("quorate_cluster_size_wanted{{{of_cluster}}} 3\n"),
        format!("quorate_cluster_has_leader{{{of_cluster}}} 1\n"),
        format!("quorate_cluster_condition{{{of_cluster},condition=\"QuorumLost\"}} 0\n"),
    ];
    for name in namespace.names() {
        expected.push(format!("quorate_member_ready{{{of_cluster},etcd_member=\"{name}\"}} 1\n"));
        expected.push(format!("quorate_member_db_size_bytes{{{of_cluster},etcd_member=\"{name}\"}} "));
    }
    for line in expected {
        assert!(text.contains(&line), "{line} is not in\n{text}");
    }
    namespace.kubectl.must(&["delete", "etcd", "demo", TIMEOUT_FLAG], "");
    let start = Instant::now();
    while scrape().contains(&of_cluster) {
        assert!(start.elapsed() < WAIT_TIMEOUT, "the operator still exports metrics of the deleted cluster");
        std::thread::sleep(Duration::from_millis(500));
    }
}
