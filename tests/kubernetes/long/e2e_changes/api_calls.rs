//! The number of writes that the operator sends to the API server. The counters cover all clusters, so these
//! tests run alone.

use std::time::Duration;

use quorate_test::{
    SECONDS,
    kubernetes::{
        namespace::{IN_PLAIN_TEXT, TestNamespace, until_all_gone},
        operator,
    },
};

/// A new cluster is idle after this time: its last status update may be delayed by a few seconds, and the
/// database sizes are written a minute after that.
const IDLE: Duration = Duration::from_secs(85);

#[test]
fn creating_a_cluster_takes_at_most_30_writes() {
    for spec in ["size: 3".to_owned(), format!("size: 3\n{IN_PLAIN_TEXT}")] {
        until_all_gone();
        let namespace = TestNamespace::new("quorate-calls");
        let before = operator::calls(&namespace.kubectl);
        namespace.apply_spec("demo", &spec);
        namespace.wait_ready("demo", 3);
        let calls = operator::increases(&before, &operator::calls(&namespace.kubectl));
        assert!(operator::mutating(&calls) <= 30, "{spec}: {calls:?}");
    }
}

#[test]
fn an_idle_cluster_is_observed_without_a_write() {
    let namespace = TestNamespace::with_cluster("quorate-idle", 3);
    std::thread::sleep(IDLE);
    until_all_gone();
    let before = operator::calls(&namespace.kubectl);
    let call_count = |call| operator::call_count(&namespace.kubectl, call);
    let (status, ready) = (call_count("status"), call_count("ready"));
    std::thread::sleep(SECONDS(60));
    assert!(call_count("status") > status, "the operator must observe the members");
    assert_eq!(call_count("ready"), ready, "only the kubelet may check readiness");
    let calls = operator::increases(&before, &operator::calls(&namespace.kubectl));
    assert_eq!(operator::mutating(&calls), 0, "{calls:?}");
}
