//! Specs that cannot work: a condition reports the problem, and the cluster recovers once the spec is fixed.

use std::time::Duration;

use quorate_plan::status::ClusterStatus;
use quorate_test::{etcd::EXTREME_OPTIONS, kubernetes::namespace::TestNamespace, tag};

use crate::{nodes::reported, storage};

/// How long after applying a spec the test corrects it, as an administrator would. At the late correction, the kubelet is
/// already backing off.
const EARLY_CORRECTION: Duration = Duration::from_secs(15);
const LATE_CORRECTION: Duration = Duration::from_secs(45);

/// Applies a wrong spec to a cluster that has never started, and waits until a condition contains all of `expected`.
/// Returns when the spec is as old as `noticed`.
fn assert_reported(namespace: &TestNamespace, wrong: &str, expected: &[&str], noticed: Duration) {
    namespace.apply("demo", wrong);
    let reported = namespace.wait("demo", &format!("{expected:?} in a condition"), |status| {
        let is_reported = status
            .conditions
            .iter()
            .any(|condition| expected.iter().all(|fragment| condition.message.contains(fragment)));
        is_reported && !status.is("Ready") && !status.is("Available")
    });
    println!("{expected:?}: reported after {:.1} s", reported.as_secs_f64());

    std::thread::sleep(noticed.saturating_sub(reported));
}

/// Applies the corrected spec, and checks that the cluster starts.
fn assert_recovers(namespace: &TestNamespace, right: &str) {
    namespace.apply("demo", right);
    let recovered = namespace.wait_ready("demo", 3);
    println!("recovered after {:.1} s", recovered.as_secs_f64());

    namespace.wait_for_pvcs();
    assert_eq!(namespace.pvcs().len(), 3, "a failed attempt must leave no PVC behind");
}

/// Each mistake shows only after the operator has replaced the previous one.
#[tag(slow)]
#[test]
fn a_new_cluster_reports_one_mistake_after_another_and_then_starts() {
    let namespace = TestNamespace::new("quorate-mistakes");

    let refused = "size: 3\npodTemplate: {spec: {containers: [{name: ectd}]}}";
    let expected = ["Pod cannot be created", "image: Required value"];
    assert_reported(&namespace, refused, &expected, EARLY_CORRECTION);

    let unschedulable = "size: 3\npodTemplate: {spec: {nodeSelector: {disk: made-of-cheese}}}";
    assert_reported(&namespace, unschedulable, &["scheduled"], EARLY_CORRECTION);

    let no_image = "size: 3\nimage: localhost:1/etcd:v0.0.0";
    assert_reported(&namespace, no_image, &["localhost:1/etcd:v0.0.0"], LATE_CORRECTION);

    assert_recovers(&namespace, "size: 3");
}

#[tag(soak)]
#[test]
fn a_version_that_has_no_image() {
    let namespace = TestNamespace::new("quorate-version");

    assert_reported(&namespace, "size: 3\nversion: 3.6.99", &["v3.6.99"], LATE_CORRECTION);
    assert_recovers(&namespace, "size: 3\nversion: 3.6.18");
}

#[tag(soak)]
#[test]
fn a_storage_class_that_does_not_exist() {
    let namespace = TestNamespace::new("quorate-class");

    assert_reported(&namespace, &storage::spec("no-such-class", "1Gi"), &["unbound"], EARLY_CORRECTION);
    assert_recovers(&namespace, &storage::spec("standard", "1Gi"));
}

#[tag(soak)]
#[test]
fn a_pod_template_that_is_invalid() {
    let namespace = TestNamespace::new("quorate-template");
    let wrong =
        "size: 3\npodTemplate: {spec: {containers: [{name: etcd, resources: {requests: {cpu: plenty}}}]}}";
    let expected = ["Pod cannot be created", r#"requests.cpu: "plenty" is not a quantity"#];

    assert_reported(&namespace, wrong, &expected, EARLY_CORRECTION);
    assert_recovers(&namespace, "size: 3");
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

#[tag(soak)]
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

#[tag(soak)]
#[test]
fn a_denied_object_stalls_the_cluster() {
    let namespace = TestNamespace::new("quorate-denied");
    namespace.kubectl.must(&["create", "quota", "none", "--hard=services=0"], "");

    namespace.apply("demo", "size: 3");
    wait_stalled(&namespace, "exceeded quota");

    namespace.kubectl.must(&["delete", "quota", "none"], "");
    namespace.wait_applied();
}

#[tag(soak, alone)]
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

#[tag(soak)]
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

#[tag(soak)]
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
