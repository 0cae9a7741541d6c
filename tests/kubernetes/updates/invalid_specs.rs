//! Specs that cannot work: a condition reports the problem, and the cluster recovers once the spec is fixed.

use std::time::Duration;

use quorate_plan::status::ClusterStatus;
use quorate_test::{etcd::EXTREME_OPTIONS, kubernetes::namespace::TestNamespace, tag};

use crate::{nodes::reported, storage};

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

const EARLY_CORRECTION: Duration = Duration::from_secs(15);

#[tag(gate)]
#[test]
fn a_version_that_has_no_image() {
    let (wrong, right) = ("size: 3\nversion: 3.6.99", "size: 3\nversion: 3.6.18");
    assert_reported_and_recovers("quorate-version", wrong, &["v3.6.99"], right, LATE_CORRECTION);
}

#[tag(gate)]
#[test]
fn a_storage_class_that_does_not_exist() {
    let [wrong, right] = ["no-such-class", "standard"].map(|class| storage::spec(class, "1Gi"));
    assert_reported_and_recovers("quorate-class", &wrong, &["unbound"], &right, EARLY_CORRECTION);
}

#[tag(gate)]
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

#[tag(gate)]
#[test]
fn a_pod_template_that_is_invalid() {
    assert_reported_and_recovers(
        "quorate-template",
        "size: 3\npodTemplate: {spec: {containers: [{name: etcd, resources: {requests: {cpu: plenty}}}]}}",
        &["Pod cannot be created", r#"requests.cpu: "plenty" is not a quantity"#],
        "size: 3",
        EARLY_CORRECTION,
    );
}

#[tag(gate)]
#[test]
fn a_pod_that_the_api_server_refuses() {
    assert_reported_and_recovers(
        "quorate-container",
        "size: 3\npodTemplate: {spec: {containers: [{name: ectd}]}}",
        &["Pod cannot be created", "image: Required value"],
        "size: 3",
        EARLY_CORRECTION,
    );
}

/// Waits until the current generation of the cluster is stalled, and `Ready` has the `cause`.
fn wait_stalled(namespace: &TestNamespace, cause: &str) {
    let generation = namespace
        .kubectl
        .must(&["get", "etcdcluster", "demo", "-o=jsonpath={.metadata.generation}"], "");
    let elapsed = namespace.wait("demo", cause, |status| {
        status.is("Stalled")
            && status.observed_generation == generation.trim().parse().ok()
            && status.condition("Ready").is_some_and(|ready| ready.message.contains(cause))
    });

    println!("stalled after {:.0} s: {cause}", elapsed.as_secs_f64());
    assert!(!namespace.status("demo").is("SpecApplied"));
}

#[tag(gate)]
#[test]
fn an_object_that_the_api_server_calls_invalid_stalls_the_cluster() {
    let namespace = TestNamespace::new("quorate-invalid");

    namespace.apply("demo", "size: 3\npodTemplate: {spec: {containers: [{name: ectd}]}}");
    wait_stalled(&namespace, "image: Required value");

    namespace.apply("demo", "size: 3\nservices: {client: {spec: {type: Loadbalancer}}}");
    wait_stalled(&namespace, "Unsupported value");

    namespace.apply("demo", "size: 3");
    namespace.wait_applied();
    assert!(namespace.status("demo").condition("Stalled").is_none());
}

#[tag(gate)]
#[test]
fn a_denied_object_stalls_the_cluster() {
    let namespace = TestNamespace::new("quorate-denied");
    namespace.kubectl.must(&["create", "quota", "none", "--hard=services=0"], "");

    namespace.apply("demo", "size: 3");
    wait_stalled(&namespace, "exceeded quota");

    namespace.kubectl.must(&["delete", "quota", "none"], "");
    namespace.wait_applied();
}

#[tag(gate, alone)]
#[test]
fn extreme_options_can_be_reverted() {
    let namespace = TestNamespace::with_cluster("quorate-extreme", 3);

    for options in EXTREME_OPTIONS {
        namespace.apply("demo", &format!("size: 3\netcd: {{{options}}}"));
        namespace.wait_applied();
    }

    namespace.apply("demo", "size: 3");
    namespace.wait_applied();
}

/// One more than the number of clusters that the operator reconciles concurrently.
const STUCK: usize = 17;

#[tag(gate)]
#[test]
fn clusters_that_are_stuck_do_not_block_other_clusters() {
    let namespace = TestNamespace::with_cluster("quorate-stuck", 3);
    let stuck: Vec<_> = (1..=STUCK).map(|number| format!("stuck-{number}")).collect();
    for name in &stuck {
        let nowhere =
            "size: 3\nstorage: {emptyDir: {}}\npodTemplate: {spec: {nodeSelector: {disk: made-of-cheese}}}";
        namespace.apply(name, nowhere);
    }
    let is_stuck = |status: &ClusterStatus| {
        status.ready_members == 0
            && status
                .conditions
                .iter()
                .any(|condition| condition.message.contains("scheduled"))
    };
    for name in &stuck {
        namespace.wait(name, "the unschedulable Pod is reported", is_stuck);
    }
    namespace.scale(5);
    namespace.wait_ready("demo", 5);
    for name in &stuck {
        let status = namespace.status(name);
        assert!(is_stuck(&status), "{name} is no longer stuck: {status:?}");
    }
}

#[tag(gate)]
#[test]
fn etcd_variables_from_a_secret_are_reported_as_ignored() {
    let namespace = TestNamespace::new("quorate-env-from");
    namespace
        .kubectl
        .must(&["create", "secret", "generic", "settings", "--from-literal=ETCD_ROOT_PASSWORD=hunter2"], "");

    let container = "{name: etcd, envFrom: [{secretRef: {name: settings}}]}";
    namespace.apply("demo", &format!("size: 3\npodTemplate: {{spec: {{containers: [{container}]}}}}"));

    let message = reported(&namespace, "SpecApplied", "True Applied", "ETCD_ROOT_PASSWORD");
    assert!(message.contains("spec.etcd") && !message.contains("hunter2"), "{message}");
}
