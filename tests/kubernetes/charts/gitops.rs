//! Flux and Helm deploy a cluster as `docs/guides/gitops.md` describes, learn of a failed change, and revert it.
//!
//! Their timeouts are longer than those of the tests, so only `Stalled` can end a wait for a cluster that is not ready.

use std::{fs, thread};

use quorate_plan::status::{
    ConditionType::{Asleep, Ready, SpecApplied, Stalled},
    Reason,
};
use quorate_test::{
    kubernetes::{PVC, namespace::TestNamespace},
    pages::Page,
    tag,
    tree::{self, output_text, run, tool},
};
use quorate_util::yaml;
use serde_json::{Value, json};

use super::flux::{Flux, condition};
use crate::migration::adoption::{etcdctl, until};

/// Returns the guide's YAML block that contains `text`.
fn from_guide(namespace: &TestNamespace, text: &str) -> Value {
    let blocks = Page::read("docs/guides/gitops.md").blocks();
    let block = blocks
        .iter()
        .find(|block| block.info == "yaml" && block.text.contains(text))
        .unwrap();
    yaml::from_str(&block.text.replace("etcd-demo", namespace.kubectl.name())).unwrap()
}

/// Returns the example's cluster with a PVC as its backup store, and that PVC.
fn example() -> (Value, Value) {
    let mut cluster: Value = yaml::from_str(&tree::read("examples/gitops/cluster.yaml")).unwrap();
    let store = json!({"claimName": "backups"});
    cluster["spec"]["backup"]["store"] = store.clone();
    cluster["spec"]["bootstrap"]["from"]["store"] = store;
    cluster["spec"]["podTemplate"] = pod_template(None);

    (cluster, yaml::from_str(PVC).unwrap())
}

/// Returns a template with a small CPU request, whose Pods need the Secret `secret`.
fn pod_template(secret: Option<&str>) -> Value {
    let mut etcd = json!({"name": "etcd", "resources": {"requests": {"cpu": "30m"}}});
    if let Some(name) = secret {
        etcd["envFrom"] = json!([{"secretRef": {"name": name}}]);
    }
    json!({"spec": {"containers": [etcd]}})
}

/// Returns etcd options that the CRD accepts, and that fail their trial.
fn wrong_options() -> Value {
    json!({"extraArgs": {"max-txn-ops": "many"}})
}

fn with(object: &Value, change: impl FnOnce(&mut Value)) -> Value {
    let mut changed = object.clone();
    change(&mut changed);
    changed
}

fn metadata(namespace: &TestNamespace, field: &str) -> String {
    let path = format!("--output=jsonpath={{.metadata.{field}}}");
    namespace
        .kubectl
        .must(&["get", "etcd", "demo", "--ignore-not-found", &path], "")
}

fn create_secret(namespace: &TestNamespace, name: &str) {
    namespace
        .kubectl
        .must(&["create", "secret", "generic", name, "--from-literal=password=late"], "");
}

/// Creates the Secret `late` once the operator has rejected an edit for its absence.
fn create_late_secret(namespace: &TestNamespace) {
    namespace.wait("demo", "the Secret is missed", |status| {
        let applied = status.get(SpecApplied);
        applied.is_some_and(|applied| applied.message.contains("Secret late"))
    });
    create_secret(namespace, "late");
}

fn is_ready(status: &Value) -> bool {
    condition(status, "Ready")["status"] == "True"
}

fn has_revision(status: &Value, field: &str, commit: &str) -> bool {
    status[field].as_str().is_some_and(|revision| revision.ends_with(commit))
}

/// Commits objects, and waits until the Kustomization has applied them and is ready.
fn deploy(flux: &Flux<'_>, objects: &[&Value]) {
    let commit = flux.commit(objects);
    flux.wait("kustomization", "the commit is healthy", |status| {
        is_ready(status) && has_revision(status, "lastAppliedRevision", &commit)
    });
}

/// Commits objects, and returns the error that the Kustomization reports.
fn fail_to_deploy(flux: &Flux<'_>, objects: &[&Value]) -> String {
    let commit = flux.commit(objects);
    let status = flux.wait("kustomization", "the commit has failed", |status| {
        condition(status, "Ready")["status"] == "False"
            && has_revision(status, "lastAttemptedRevision", &commit)
    });
    condition(&status, "Ready")["message"].to_string()
}

#[tag(soak, flux)]
#[test]
fn a_kustomization_reports_a_rejected_commit_and_applies_its_revert() {
    let namespace = TestNamespace::new("quorate-kustomization");
    let flux = Flux::start(&namespace);
    let (cluster, pvc) = example();
    let mut kustomization = from_guide(&namespace, "kind: Kustomization");
    flux.commit(&[&pvc, &cluster]);
    flux.apply(&kustomization);
    deploy(&flux, &[&pvc, &cluster]);
    assert!(namespace.status("demo").holds(Ready), "Flux must wait until the cluster is ready");
    let pods = namespace.pod_uids();

    let rejected = with(&cluster, |cluster| cluster["spec"]["etcd"] = wrong_options());
    let error = fail_to_deploy(&flux, &[&pvc, &rejected]);
    assert!(error.contains("stalled resources") && error.contains("EtcdCluster"), "{error}");
    let status = namespace.status("demo");
    assert!(status.get(Ready).unwrap().message.contains("max-txn-ops"), "{status:?}");

    deploy(&flux, &[&pvc, &cluster]);
    assert_eq!(namespace.status("demo").get(Stalled), None);
    assert_eq!(namespace.pod_uids(), pods);

    kustomization["spec"]["healthCheckExprs"] =
        from_guide(&namespace, "healthCheckExprs")["healthCheckExprs"].take();
    flux.apply(&kustomization);
    fail_to_deploy(&flux, &[&pvc, &rejected]);
    deploy(&flux, &[&pvc, &with(&cluster, |cluster| cluster["spec"]["asleep"] = json!(true))]);
    assert!(namespace.status("demo").holds(Asleep));
    deploy(&flux, &[&pvc, &cluster]);
    assert!(namespace.status("demo").holds(Ready));
}

#[tag(soak, flux)]
#[test]
fn a_kustomization_keeps_the_requests_of_the_command_and_a_forced_recreation_keeps_the_data() {
    let namespace = TestNamespace::new("quorate-force");
    let flux = Flux::start(&namespace);
    let (cluster, pvc) = example();
    let mut kustomization = from_guide(&namespace, "kind: Kustomization");
    kustomization["spec"]["force"] = json!(true);
    flux.commit(&[&pvc, &cluster]);
    flux.apply(&kustomization);
    deploy(&flux, &[&pvc, &cluster]);
    etcdctl(&namespace, &["put", "kept", "yes"]);
    let cluster_id = namespace.status("demo").cluster_id;

    let kubectl = &namespace.kubectl;
    kubectl.must(&["label", "etcd", "demo", "plain=yes"], "");
    kubectl.must(&["label", "etcd", "demo", "managed=yes", "--field-manager=flux-client-side-apply"], "");
    let pods = namespace.pod_uids();
    namespace.quorate(&["restart", "--all"]);
    deploy(&flux, &[&pvc, &cluster]);
    assert_eq!(metadata(&namespace, "labels.plain"), "");
    assert_eq!(metadata(&namespace, "labels.managed"), "yes");
    let is_new = |uid: &Option<String>| uid.is_some() && !pods.contains(uid);
    until("every member has restarted", || namespace.pod_uids(), |uids| uids.iter().all(is_new));
    namespace.wait_ready("demo", 3);

    fail_to_deploy(&flux, &[&pvc, &with(&cluster, |cluster| cluster["spec"]["size"] = json!(-1))]);
    assert_eq!(metadata(&namespace, "uid"), "", "the guide warns that Flux deletes the cluster");

    deploy(&flux, &[&pvc, &cluster]);
    assert_eq!(namespace.status("demo").cluster_id, cluster_id);
    assert_eq!(etcdctl(&namespace, &["get", "kept", "--print-value-only"]), "yes");
}

#[tag(soak, flux)]
#[test]
fn a_helm_release_survives_a_retry_and_a_late_secret_and_rolls_a_rejected_edit_back() {
    let namespace = TestNamespace::new("quorate-helm-release");
    let flux = Flux::start(&namespace);
    let mut release = from_guide(&namespace, "kind: HelmRelease");
    release["spec"]["values"]["spec"]["podTemplate"] = pod_template(None);
    release["spec"]["values"]["spec"]["auth"] = json!({"mode": "Disabled"});

    // The first installation times out, because a user is not ready without its password.
    flux.apply(&with(&release, |release| {
        let user =
            json!({"access": [{"prefix": "/app/", "may": "Read"}], "password": {"secretName": "password"}});
        release["spec"]["values"]["users"] = json!({"app": {"spec": user}});
        release["spec"]["timeout"] = json!("90s");
    }));
    namespace.wait_ready("demo", 3);
    etcdctl(&namespace, &["put", "kept", "yes"]);
    let first = metadata(&namespace, "uid");
    until("the cluster is recreated", || metadata(&namespace, "uid"), |uid| !uid.is_empty() && *uid != first);
    create_secret(&namespace, "password");
    flux.wait("helmrelease", "the retry has succeeded", is_ready);
    assert_eq!(etcdctl(&namespace, &["get", "kept", "--print-value-only"]), "yes");

    release["spec"]["values"]["spec"]["podTemplate"] = pod_template(Some("late"));
    flux.apply(&release);
    create_late_secret(&namespace);
    flux.wait("helmrelease", "the upgrade has succeeded", is_ready);

    flux.apply(&with(&release, |release| release["spec"]["values"]["spec"]["etcd"] = wrong_options()));
    let status = flux.wait("helmrelease", "the upgrade is rolled back", |status| {
        condition(status, "Remediated")["status"] == "True"
    });
    assert!(condition(&status, "Released")["message"].to_string().contains("stalled"), "{status}");
    assert!(namespace.status("demo").holds(Ready));

    flux.apply(&release);
    flux.wait("helmrelease", "the revert has succeeded", is_ready);
}

/// Runs `helm upgrade --install --wait` for a cluster with this spec.
fn helm_upgrade(namespace: &str, spec: &Value) -> Result<String, String> {
    let values = tempfile::NamedTempFile::new().unwrap();
    fs::write(&values, json!({"spec": spec}).to_string()).unwrap();

    let upgrade = ["upgrade", "--install", "demo", "charts/etcd-cluster", "--wait", "--timeout=240s"];
    let rest = ["--namespace", namespace, "--values", values.path().to_str().unwrap()];
    output_text(&run(&tool("helm"), &[&upgrade[..], &rest].concat()))
}

#[track_caller]
fn assert_stalled(result: Result<String, String>, cause: &str) {
    let error = result.unwrap_err();
    assert!(error.contains("status: Failed") && error.contains(cause), "{error}");
    assert!(!error.contains("deadline exceeded"), "{error}");
}

#[tag(soak, flux)]
#[test]
fn helm_waits_for_a_late_secret_and_fails_for_a_stalled_cluster() {
    let namespace = TestNamespace::new("quorate-helm-wait");
    let name = namespace.kubectl.name();
    let spec = json!({"size": 3, "podTemplate": pod_template(None)});

    // The CRD accepts this date, which fails every reconcile pass.
    let source = json!({"store": {"claimName": "backups"}, "at": "2026-02-31T00:00:00Z"});
    let invalid = with(&spec, |spec| spec["bootstrap"] = json!({"from": source}));
    assert_stalled(helm_upgrade(name, &invalid), "spec.bootstrap.from.at");

    helm_upgrade(name, &spec).unwrap();
    assert!(namespace.status("demo").holds(Ready), "Helm must wait until the cluster is ready");

    let rejected = with(&spec, |spec| spec["etcd"] = wrong_options());
    assert_stalled(helm_upgrade(name, &rejected), "max-txn-ops");

    let needs_secret = with(&spec, |spec| spec["podTemplate"] = pod_template(Some("late")));
    thread::scope(|scope| {
        scope.spawn(|| helm_upgrade(name, &needs_secret).unwrap());
        create_late_secret(&namespace);
    });

    output_text(&run(&tool("helm"), &["uninstall", "demo", "--wait", "--namespace", name])).unwrap();
    assert_stalled(helm_upgrade(name, &spec), "spec.bootstrap.adopt");
    assert_eq!(namespace.status("demo").reason(Ready), Some(Reason::VolumesLeft));
}
