//! Specs that cannot work: a condition reports the problem, and the cluster recovers once the spec is fixed.

use std::time::Duration;

use quorate_test::kubernetes::namespace::TestNamespace;

/// How long after applying a spec the test corrects it. At the late correction, the kubelet is already
/// backing off.
pub const LATE_CORRECTION: Duration = Duration::from_secs(45);

/// Applies a wrong spec, waits until a condition contains `expected`, and checks that the cluster recovers with
/// the corrected spec.
pub fn assert_reported_and_recovers(
    prefix: &str,
    wrong: &str,
    expected: &[&str],
    right: &str,
    noticed: Duration,
) {
    let namespace = TestNamespace::new(prefix);
    namespace.apply("demo", wrong);
    let reported = namespace.wait("demo", &format!("{expected:?} in a condition"), |status| {
        let output = status
            .conditions
            .iter()
            .any(|condition| expected.iter().all(|fragment| condition.message.contains(fragment)));
        output && !status.is("Ready") && !status.is("Available")
    });
    // Simulate the time that an administrator takes to notice and fix the mistake.
    std::thread::sleep(noticed.saturating_sub(reported));
    namespace.apply("demo", right);
    let recovered =
        namespace.wait("demo", "recovered", |status| status.is("Ready") && status.ready_members == 3);
    println!(
        "{prefix}: reported after {:.1} s, recovered after {:.1} s",
        reported.as_secs_f64(),
        recovered.as_secs_f64()
    );
    namespace.wait_for_pvcs();
    assert_eq!(namespace.pvcs().len(), 3, "the failed attempt must leave no PVC behind");
}

#[test]
fn an_image_that_cannot_be_pulled() {
    assert_reported_and_recovers(
        "quorate-image",
        "size: 3\nimage: localhost:1/etcd:v0.0.0",
        &["localhost:1/etcd:v0.0.0"],
        "size: 3",
        LATE_CORRECTION,
    );
}
