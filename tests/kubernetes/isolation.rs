//! [Isolation](quorate_test::scenario::isolation) on Kubernetes, and the security settings, which fail closed instead.

use k8s_openapi::api::core::v1::Pod;
use kube::api::ListParams;
use quorate_plan::status::ClusterStatus;
use quorate_test::{
    kubectl::{Namespace, TIMEOUT_FLAG},
    kubernetes::namespace::TestNamespace,
    scenario::isolation::{
        Cluster, Isolated, MISTYPED_KEY, PASSWORD, enables_authentication_despite_a_long_password,
        kubernetes::{APPLY, endpoints},
        stores,
    },
    tag,
};
use serde_json::json;

fn kubernetes() -> TestNamespace {
    TestNamespace::new("quorate-isolation")
}

/// Requests a backup, and waits until it has the condition `outcome`.
fn back_up(kubectl: &Namespace, name: &str, outcome: &str) {
    let spec = "{cluster: demo, store: {claimName: backups}}";
    kubectl.must(
        &APPLY,
        &format!(
            "apiVersion: quorate.dev/v1alpha1\nkind: EtcdBackup\nmetadata: {{name: {name}}}\nspec: {spec}"
        ),
    );
    kubectl.must(&["wait", "etcdbackup", name, &format!("--for=condition={outcome}"), TIMEOUT_FLAG], "");
}

#[tag(slow)]
#[test]
fn a_mistyped_recipient_and_invalid_templates_stop_only_their_features() {
    let mut cluster = Cluster::healthy(kubernetes());
    let pods = cluster.platform.pod_uids();

    // The API server checks the length of a key, but not its checksum.
    let backup =
        cluster.backup(&format!("schedule: '* * * * *', encryption: {{recipients: [{MISTYPED_KEY}q]}}"));
    cluster.edit(&[
        &backup,
        "podTemplate: {spec: {nodeSelektor: {a: b}}}",
        "services: {client: {spec: {tpye: NodePort}}}",
        "bootstrap: {from: {store: {claimName: backups}, at: '2026-02-31T00:00:00Z'}}",
    ]);
    for condition in ["SpecApplied", "BackedUp", "Recording"] {
        cluster.reports(condition, "recipient 1");
    }
    for expected in ["nodeSelektor", "tpye", "spec.bootstrap.from.at"] {
        cluster.reports("SpecApplied", expected);
    }

    cluster.platform.kubectl.must(&["delete", "service", "demo"], "");
    cluster.wait("the Service is recreated", |_| endpoints(&cluster.platform) == 3);
    assert_eq!(cluster.platform.pod_uids(), pods, "a member was restarted");

    cluster.survives();

    let kubectl = &cluster.platform.kubectl;
    back_up(kubectl, "refused", "Failed");
    assert_eq!(kubectl.must(&["get", "pods", "--selector=quorate.dev/records", "--output=name"], ""), "");

    recovers_with_a_backup(&mut cluster);
}

/// `BackedUp` reports a failed backup until a later backup succeeds.
fn recovers_with_a_backup(cluster: &mut Cluster<TestNamespace>) {
    cluster.edit(&[]);
    cluster.wait("the spec is applied", |status| status.is("SpecApplied") && status.is("Ready"));

    back_up(&cluster.platform.kubectl, "taken", "Complete");
    cluster.recovers();
}

#[tag(gate, slow)]
#[test]
fn faults_of_a_password_the_backups_and_the_peer_service() {
    let mut cluster = Cluster::healthy(kubernetes());
    reports_invalid_backup_template(&mut cluster);

    cluster.platform.kubectl.must(&["delete", "secret", "own"], "");
    cluster.reports("AuthReady", "cannot read the passwords").serves();
    cluster.platform.store_password(PASSWORD);
    cluster.stops_reporting("AuthReady").reports_long_password();
    cluster.reports_broken_backups("{url: 's3://backups/etcd', secretName: away}");

    cluster.survives();

    cluster.platform.store_password(PASSWORD);
    recovers_with_a_backup(&mut cluster);

    stays_in_service_without_reconciliation(&mut cluster);
}

/// The template stops the backups as a mistyped recipient does, whose test also restarts the members.
fn reports_invalid_backup_template(cluster: &mut Cluster<TestNamespace>) {
    cluster
        .edit_backup("schedule: '@daily', podTemplate: {spec: {nodeSelektor: {a: b}}}")
        .reports("BackedUp", "nodeSelektor")
        .reports("Recording", "nodeSelektor")
        .recovers();
}

/// The operator must not change a peer Service that another object controls, so each reconcile pass fails.
fn stays_in_service_without_reconciliation(cluster: &mut Cluster<TestNamespace>) {
    let kubectl = &cluster.platform.kubectl;
    let uid = kubectl.must(&["get", "secret", "own", "--output=jsonpath={.metadata.uid}"], "");
    let owner =
        json!({ "apiVersion": "v1", "kind": "Secret", "name": "own", "uid": uid, "controller": true });
    let patch = json!({ "metadata": { "ownerReferences": [owner] } }).to_string();
    kubectl.must(&["patch", "service", "demo-peers", "--type=merge", "--patch", &patch], "");

    cluster.reports("Ready", "Service demo-peers").survives_restarts();
}

#[tag(soak)]
#[test]
fn a_new_cluster_enables_authentication_despite_a_password_that_is_too_long() {
    enables_authentication_despite_a_long_password(kubernetes());
}

#[tag(soak)]
#[test]
fn a_read_only_store() {
    stores::a_read_only_store(kubernetes());
}

#[tag(soak)]
#[test]
fn an_unreadable_and_then_slow_store() {
    stores::an_unreadable_and_then_slow_store(kubernetes());
}

#[tag(soak)]
#[test]
fn a_store_with_a_copy_of_itself() {
    stores::a_store_with_a_copy_of_itself(kubernetes());
}

/// Applies a new cluster, and expects it not to serve until `is_final`, which must prove that the operator has gone as far as
/// it ever would. A reconcile pass acts and sets the readiness gates before it publishes its status.
fn assert_fails_closed(namespace: &TestNamespace, spec: &str, is_final: impl Fn(&ClusterStatus) -> bool) {
    namespace.apply("demo", &format!("size: 3\n{spec}"));

    namespace.wait("demo", "the operator can go no further", |status| {
        assert!(!status.is("Ready"), "the cluster is ready");
        assert!(!has_readiness_gate_set(namespace), "clients are routed to a member");
        assert_eq!(endpoints(namespace), 0, "the client Service has endpoints");
        is_final(status)
    });
}

/// A gate is set before the Service gets the endpoint.
fn has_readiness_gate_set(namespace: &TestNamespace) -> bool {
    let pods = namespace.wait_for(namespace.api::<Pod>().list(&ListParams::default())).unwrap();
    pods.into_iter()
        .filter_map(|pod| pod.status?.conditions)
        .flatten()
        .any(|condition| condition.type_ == "quorate.dev/in-service")
}

/// Returns whether the message of one condition has all these parts.
fn has_message(status: &ClusterStatus, parts: &[&str]) -> bool {
    status
        .conditions
        .iter()
        .any(|condition| parts.iter().all(|part| condition.message.contains(part)))
}

#[tag(gate)]
#[test]
fn a_missing_certificate_fails_closed() {
    let namespace = kubernetes();
    let tls = "tls: {client: {mode: Secret, secretName: missing}}";

    // The Secret is reported earlier, while the operator still creates the peer CA.
    assert_fails_closed(&namespace, tls, |status| {
        assert!(namespace.members().is_empty(), "a member was created");
        has_message(status, &["cannot create members yet", "Secret missing is missing"])
    });
}

#[tag(gate)]
#[test]
fn a_bootstrap_source_that_is_down_fails_closed() {
    let mut namespace = kubernetes();
    namespace.prepare();
    let from = "bootstrap: {from: {store: {url: 's3://backups/etcd', secretName: away}, optional: true}}";

    // The operator gives this reason after it has failed to read the store, which is when it would start empty.
    assert_fails_closed(&namespace, from, |status| {
        assert!(namespace.members().is_empty(), "a member was created");
        has_message(status, &["no response from http://127.0.0.1:1", "retrying"])
    });
}

#[tag(gate)]
#[test]
fn authentication_that_cannot_be_enabled_fails_closed() {
    let namespace = kubernetes();
    namespace
        .kubectl
        .must(&["create", "secret", "generic", "demo-login", "--from-literal=owner=another"], "");

    // Only authentication keeps the members of a formed cluster out of the Service.
    assert_fails_closed(&namespace, "auth: {mode: Enabled}", |status| {
        let has_formed = status.cluster_id.is_some() && status.ready_members == 3;
        has_formed && has_message(status, &["Secret demo-login"])
    });

    namespace.kubectl.must(&["delete", "secret", "demo-login"], "");
    namespace
        .wait("demo", "the cluster serves", |status| status.is("AuthReady") && endpoints(&namespace) == 3);
}
