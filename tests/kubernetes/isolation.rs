//! The isolation table on Kubernetes.

use quorate_test::{
    kubectl::{Namespace, TIMEOUT_FLAG},
    kubernetes::namespace::TestNamespace,
    scenario::isolation::{
        Cluster, Isolated, MISTYPED_KEY, enables_authentication_despite_a_long_password,
        kubernetes::{APPLY, endpoints},
    },
    tag,
};

pub fn kubernetes() -> TestNamespace {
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

#[test]
fn a_mistyped_recipient_stops_only_the_backups() {
    let mut cluster = Cluster::healthy(kubernetes());
    // The API server checks the length of a key, but not its checksum.
    cluster.edit_backup(&format!("schedule: '* * * * *', encryption: {{recipients: [{MISTYPED_KEY}q]}}"));
    for condition in ["SpecApplied", "BackedUp", "Recording"] {
        cluster.reports(condition, "recipient 1");
    }
    let kubectl = &cluster.survives().platform.kubectl;
    back_up(kubectl, "refused", "Failed");
    assert_eq!(kubectl.must(&["get", "pods", "--selector=quorate.dev/records", "--output=name"], ""), "");
    // `BackedUp` reports the failed backup until a later backup succeeds.
    cluster
        .edit(&[], "")
        .wait("the spec is applied", |status| status.is("SpecApplied") && status.is("Ready"));
    back_up(&cluster.platform.kubectl, "taken", "Complete");
    cluster.recovers();
}

quorate_test::test_isolation!(kubernetes());
quorate_test::test_stores!(kubernetes());

#[tag(gate)]
#[test]
fn a_new_cluster_enables_authentication_despite_a_password_that_is_too_long() {
    enables_authentication_despite_a_long_password(kubernetes());
}

#[tag(gate)]
#[test]
fn an_object_store_that_is_down() {
    let mut cluster = Cluster::healthy(kubernetes());
    cluster.edit_backup("schedule: '@daily', store: {url: 's3://backups/etcd', secretName: away}");
    cluster.reports("Recording", "").survives();
}

#[tag(gate)]
#[test]
fn a_backup_pod_template_that_is_invalid() {
    let mut cluster = Cluster::healthy(kubernetes());
    cluster.edit_backup("schedule: '@daily', podTemplate: {spec: {nodeSelektor: {a: b}}}");
    cluster
        .reports("BackedUp", "nodeSelektor")
        .reports("Recording", "nodeSelektor")
        .survives()
        .recovers();
}

#[tag(gate)]
#[test]
fn a_password_secret_that_is_missing() {
    let mut cluster = Cluster::healthy(kubernetes());
    cluster.platform.kubectl.must(&["delete", "secret", "own"], "");
    cluster.reports("AuthReady", "cannot read the passwords").survives();
}

#[tag(gate)]
#[test]
fn templates_and_a_bootstrap_source_that_are_invalid() {
    let mut cluster = Cluster::healthy(kubernetes());
    let pods = cluster.platform.pod_uids();
    let fields = [
        "podTemplate: {spec: {nodeSelektor: {a: b}}}",
        "services: {client: {spec: {tpye: NodePort}}}",
        "bootstrap: {from: {store: {claimName: backups}, at: '2026-02-31T00:00:00Z'}}",
    ];
    cluster.edit(&fields, "");
    for expected in ["nodeSelektor", "tpye", "spec.bootstrap.from.at"] {
        cluster.reports("SpecApplied", expected);
    }
    cluster.platform.kubectl.must(&["delete", "service", "demo"], "");
    cluster.wait("the Service is recreated", |_| endpoints(&cluster.platform) == 3);
    assert_eq!(cluster.platform.pod_uids(), pods, "a member was restarted");
    cluster.survives().recovers();
}

#[tag(gate)]
#[test]
fn members_stay_in_service_while_the_cluster_cannot_be_reconciled() {
    let mut cluster = Cluster::healthy(kubernetes());
    // The operator must not change a peer Service that another object controls.
    let kubectl = &cluster.platform.kubectl;
    let uid = kubectl.must(&["get", "secret", "own", "--output=jsonpath={.metadata.uid}"], "");
    let owner = serde_json::json!({ "apiVersion": "v1", "kind": "Secret", "name": "own", "uid": uid, "controller": true });
    let patch = serde_json::json!({ "metadata": { "ownerReferences": [owner] } }).to_string();
    kubectl.must(&["patch", "service", "demo-peers", "--type=merge", "--patch", &patch], "");
    cluster.reports("Ready", "Service demo-peers").survives_restarts();
}

/// Applies a new cluster that must not serve, and waits until a condition says why.
fn assert_fails_closed(namespace: &TestNamespace, spec: &str, expected: &str) {
    namespace.apply("demo", &format!("size: 3\n{spec}"));
    namespace.wait("demo", expected, |status| {
        assert!(!status.is("Ready") && endpoints(namespace) == 0, "the cluster serves");
        status.conditions.iter().any(|condition| condition.message.contains(expected))
    });
}

#[tag(gate)]
#[test]
fn a_missing_certificate_fails_closed() {
    let tls = "tls: {client: {mode: Secret, secretName: missing}}";
    assert_fails_closed(&kubernetes(), tls, "Secret missing is missing");
}

#[tag(gate)]
#[test]
fn a_bootstrap_source_that_is_down_fails_closed() {
    let mut namespace = kubernetes();
    namespace.prepare();
    let from = "bootstrap: {from: {store: {url: 's3://backups/etcd', secretName: away}, optional: true}}";
    assert_fails_closed(&namespace, from, "127.0.0.1:1");
}

#[tag(gate)]
#[test]
fn authentication_that_cannot_be_enabled_fails_closed() {
    let namespace = kubernetes();
    namespace
        .kubectl
        .must(&["create", "secret", "generic", "demo-login", "--from-literal=owner=another"], "");
    assert_fails_closed(&namespace, "auth: {mode: Enabled}", "Secret demo-login");
    namespace.wait("demo", "the members run", |status| status.ready_members == 3);
    let gates = "--output=jsonpath={.items[*].status.conditions[?(@.type=='quorate.dev/in-service')].status}";
    assert_eq!(
        namespace.kubectl.must(&["get", "pods", gates], "").trim(),
        "",
        "clients are routed to a member"
    );
    namespace.kubectl.must(&["delete", "secret", "demo-login"], "");
    namespace
        .wait("demo", "the cluster serves", |status| status.is("AuthReady") && endpoints(&namespace) == 3);
}
