//! What an idle cluster costs. The operator's counters cover all its clusters, so the test has an operator of its own.

use std::time::Duration;

use quorate_test::{
    SECONDS,
    kubernetes::operator::{call_count, calls_in, increases, mutating},
    tag,
};

use super::{scenario::Scenario, script::Script};

/// A new cluster is idle after this time: its last status update may be delayed by a few seconds, and the
/// database sizes are written a minute after that.
const IDLE: Duration = Duration::from_secs(85);

#[tag(soak, no_operator)]
#[test]
fn an_idle_cluster_is_observed_without_a_write() {
    let scenario = Scenario::new("quorate-idle");
    let operator = scenario.candidate(Script::default(), Some("idle"));
    scenario.namespace.wait_ready("demo", 3);
    std::thread::sleep(IDLE);
    let before = operator.metrics();
    std::thread::sleep(SECONDS(60));
    let after = operator.metrics();
    assert!(
        call_count(&after, "status") > call_count(&before, "status"),
        "the operator must observe the members"
    );
    assert_eq!(
        call_count(&after, "ready"),
        call_count(&before, "ready"),
        "only the kubelet may check readiness"
    );
    let calls = increases(&calls_in(&before), &calls_in(&after));
    assert_eq!(mutating(&calls), 0, "{calls:?}");
}
