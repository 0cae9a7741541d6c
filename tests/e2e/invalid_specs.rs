//! Specs that cannot work: a condition reports the problem, and the cluster recovers once the spec is fixed.

use std::time::Duration;

use crate::{namespace::TestNamespace, storage};

/// The time within which a condition must report the problem.
const CONDITION_TIMEOUT: Duration = Duration::from_secs(30);
/// How long after applying a spec the test corrects it. At the late correction, the kubelet is already
/// backing off.
const LATE_CORRECTION: Duration = Duration::from_secs(45);
const EARLY_CORRECTION: Duration = Duration::from_secs(15);
/// The time within which the cluster must be ready after the correction.
const READY_TIMEOUT: Duration = Duration::from_secs(30);

/// Applies a wrong spec, waits until a condition contains `expected`, and checks that the cluster recovers with
/// the corrected spec.
fn assert_reported_and_recovers(
    prefix: &str,
    wrong: &str,
    expected: &[&str],
    right: &str,
    noticed: Duration,
) {
    let namespace = TestNamespace::new(prefix);
    namespace.apply("demo", wrong);
    let reported =
        namespace.wait("demo", &format!("{expected:?} in a condition"), CONDITION_TIMEOUT, |status| {
            let output = status
                .conditions
                .iter()
                .any(|condition| expected.iter().all(|fragment| condition.message.contains(fragment)));
            output && !status.is("Ready") && !status.is("Available")
        });
    // Simulate the time that an administrator takes to notice and fix the mistake.
    std::thread::sleep(noticed.saturating_sub(reported));
    namespace.apply("demo", right);
    let recovered = namespace
        .wait("demo", "recovered", READY_TIMEOUT, |status| status.is("Ready") && status.ready_members == 3);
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

#[test]
fn a_version_that_has_no_image() {
    let (wrong, right) = ("size: 3\nversion: 3.6.99", "size: 3\nversion: 3.6.16");
    assert_reported_and_recovers("quorate-version", wrong, &["v3.6.99"], right, LATE_CORRECTION);
}

#[test]
fn a_storage_class_that_does_not_exist() {
    let [wrong, right] = ["no-such-class", "standard"].map(|class| storage::spec(class, "1Gi"));
    assert_reported_and_recovers("quorate-class", &wrong, &["unbound"], &right, EARLY_CORRECTION);
}

#[test]
fn a_pod_that_cannot_be_scheduled() {
    assert_reported_and_recovers(
        "quorate-unschedulable",
        "size: 3\npodTemplate: {spec: {nodeSelector: {disk: made-of-cheese}}}",
        &["scheduled"],
        "size: 3",
        EARLY_CORRECTION,
    );
}

#[test]
fn a_pod_template_that_is_invalid() {
    assert_reported_and_recovers(
        "quorate-template",
        "size: 3\npodTemplate: {spec: {containers: [{name: etcd, resources: {requests: {cpu: plenty}}}]}}",
        &["Pod cannot be created", "quantities"],
        "size: 3",
        EARLY_CORRECTION,
    );
}

/// One more than the number of clusters that the operator reconciles concurrently.
const STUCK: usize = 17;

#[test]
fn clusters_that_are_stuck_do_not_block_other_clusters() {
    let namespace = TestNamespace::with_cluster("quorate-stuck", 3);
    let stuck: Vec<_> = (1..=STUCK).map(|number| format!("stuck-{number}")).collect();
    for name in &stuck {
        let nowhere =
            "size: 3\nstorage: {emptyDir: {}}\npodTemplate: {spec: {nodeSelector: {disk: made-of-cheese}}}";
        namespace.apply(name, nowhere);
    }
    for name in &stuck {
        namespace.wait(name, "the unschedulable Pod is reported", CONDITION_TIMEOUT, |status| {
            status.conditions.iter().any(|condition| condition.message.contains("scheduled"))
        });
    }
    namespace.scale(5);
    let noticed = namespace.wait("demo", "scaling starts", Duration::from_secs(2), |status| {
        status.operation.as_ref().is_some_and(|operation| operation.member.is_some())
    });
    namespace.wait_ready("demo", 5);
    println!("with {STUCK} stuck clusters, scaling started after {:.1} s", noticed.as_secs_f64());
}
