//! Rolling restarts that the user requests.

use jiff::Timestamp;
use quorate_test::{etcd::wait_until, kubernetes::namespace::TestNamespace, load::RATE};

use super::rolling_change::ROLLOUT_TIMEOUT;
use crate::load_report::planned;

/// Restarts all members of a ready cluster under load. `spec` is its current spec, which has no `etcd` field. The test in
/// [`super::update_in_place`] provides the cluster.
pub fn members_restart_one_at_a_time(namespace: &TestNamespace, spec: &str) {
    let previous = namespace.pod_uids();
    let load = namespace.load(RATE);

    let now = format!("quorate.dev/restartedAt={}", Timestamp::now());
    namespace.kubectl.must(&["annotate", "etcd", "demo", &now], "");
    let elapsed = namespace.wait_up_to("demo", "all restarted", ROLLOUT_TIMEOUT, |status| {
        status.is("Ready") && namespace.pod_uids().iter().all(|uid| uid.is_some() && !previous.contains(uid))
    });
    println!("quorate.dev/restartedAt: {:.1} s", elapsed.as_secs_f64());

    let outcome = load.finish();
    planned("all restarted", &outcome);
    outcome.assert_drained(3);

    restarts_skip_the_initial_check_unless_it_is_required(namespace, spec);
}

/// Expects a cluster whose members have all been restarted.
fn restarts_skip_the_initial_check_unless_it_is_required(namespace: &TestNamespace, spec: &str) {
    let was_checked = |name: &str| {
        namespace
            .kubectl
            .must(&["logs", name, "--container=etcd"], "")
            .contains("starting initial corruption check")
    };
    assert!(!namespace.names().iter().any(|name| was_checked(name)));

    let pods = namespace.pod_uids();
    namespace.apply("demo", &format!("{spec}\netcd: {{initialCorruptionCheck: true}}"));
    namespace.wait_applied();
    assert_eq!(namespace.pod_uids(), pods, "the edit restarts no member");

    // A start skips the check unless both peers respond within a second, and the DNS cache may still have their old addresses.
    let follower = namespace.follower();
    wait_until("a planned restart runs the check", || {
        namespace.quorate(&["restart", &follower, "--wait"]);
        was_checked(&follower)
    });
}
