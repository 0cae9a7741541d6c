//! The chart `etcd-cluster` as a dependency of an application's chart: install, upgrade, roll back, uninstall and
//! reinstall.

use std::collections::BTreeSet;

use quorate_kubernetes::labels;
use quorate_test::{
    kubectl::Namespace,
    kubernetes::namespace::{TestNamespace, secret},
    tag,
    tree::{output_text, run, tool},
};
use serde_json::Value;

use crate::migration::adoption::until;

const CLUSTER: &str = "shop-etcd";

/// The release `shop` of the chart in `tests/operator/chart/cluster/parent`.
struct Release {
    namespace: TestNamespace,
    chart: tempfile::TempDir,
}

impl Release {
    fn new() -> Self {
        let chart = tempfile::tempdir().unwrap();
        let parent = chart.path().to_str().unwrap();
        output_text(&run("cp".as_ref(), &["-R", "tests/operator/chart/cluster/parent/.", parent])).unwrap();
        let package = ["package", "charts/etcd-cluster", "--destination", &format!("{parent}/charts")];
        output_text(&run(&tool("helm"), &package)).unwrap();
        Self { namespace: TestNamespace::new("quorate-cluster-chart"), chart }
    }

    fn helm(&self, arguments: &[&str]) {
        let rest = ["--namespace", self.namespace.kubectl.name(), "--timeout=300s"];
        if let Err(error) = output_text(&run(&tool("helm"), &[arguments, &rest].concat())) {
            let state = self.namespace.describe(CLUSTER, &self.namespace.status(CLUSTER));
            panic!("helm {arguments:?}: {error}\n{state}");
        }
    }

    /// Installs or upgrades the release, and waits until the cluster and its users are ready.
    fn deploy(&self, values: &[&str]) {
        let upgrade = ["upgrade", "--install", "shop", self.chart.path().to_str().unwrap(), "--wait"];
        self.helm(&[&upgrade, values].concat());
        let reason = || self.get(&["etcduser/shop-etcd-app"], "{.status.conditions[*].reason}");
        until("the user is granted access", reason, |reason| reason == "Granted");
    }

    /// Runs the parent's test Pod, which connects with what the named templates return, and returns its output.
    fn etcdctl(&self) -> String {
        self.helm(&["test", "shop"]);
        self.namespace.kubectl.must(&["logs", "shop-test"], "")
    }

    fn get(&self, description: &[&str], path: &str) -> String {
        self.namespace
            .kubectl
            .must(&[&["get", &format!("--output=jsonpath={path}")], description].concat(), "")
    }

    /// Returns what a change of the spec or a restart of a member would change.
    fn generation_and_pods(&self) -> [String; 2] {
        let pods = "{range .items[*]}{.metadata.uid}/{.status.containerStatuses[0].restartCount} {end}";
        [
            self.get(&["etcd", CLUSTER], "{.metadata.generation}"),
            self.get(&["pods", "--selector=quorate.dev/cluster"], pods),
        ]
    }

    /// Returns the names of the PVCs that are not being deleted.
    fn pvcs(&self) -> BTreeSet<String> {
        let all = self.get(&["pvc"], "{range .items[*]}{.metadata.name}{.metadata.deletionTimestamp} {end}");
        all.split_whitespace().map(str::to_owned).collect()
    }
}

/// Asserts that the application of a protected release survives `helm uninstall`. The policies apply to all namespaces, so
/// this is a part of the test that installs them.
pub(super) fn assert_a_refused_uninstall_deletes_nothing() {
    let release = Release::new();
    let (namespace, kubectl) = (&release.namespace, &release.namespace.kubectl);
    let protected = r#"--set-json=etcd.commonLabels={"quorate.dev/protected": "true"}"#;
    let guest = r#"--set-json=etcd.users.guest={"spec": {"access": [{"prefix": "/guest/", "may": "Read"}]}}"#;
    release.deploy(&[protected, guest]);
    let objects = [
        "configmap/shop",
        "etcduser/shop-etcd-app",
        "secret/shop-etcd-app-etcd",
        "secret/shop-etcd-guest-etcd",
    ];
    let uids = || release.get(&objects, "{.items[*].metadata.uid}");
    let before = uids();
    let refusal =
        output_text(&run(&tool("helm"), &["uninstall", "shop", "--namespace", kubectl.name()])).unwrap_err();
    assert!(refusal.contains("the EtcdCluster shop-etcd is protected"), "{refusal}");
    assert!(release.etcdctl().contains("OK"));
    release.helm(&["rollback", "shop", "1"]);
    assert_eq!(uids(), before);

    // Helm's `--wait` fails if an object stops being ready just as the wait ends, and the revocation starts only now.
    release.helm(&["upgrade", "shop", release.chart.path().to_str().unwrap(), protected]);
    until("a removed user is revoked", || secret(namespace, "shop-etcd-guest-etcd").is_none(), |gone| *gone);

    // A GitOps prune runs no hook.
    kubectl.must(&["label", "etcduser/shop-etcd-app", "quorate.dev/protected-with=shop-etcd"], "");
    let prune = || kubectl.run(&["delete", "etcduser/shop-etcd-app", "--dry-run=server"], "");
    assert!(prune().err.contains("the EtcdCluster shop-etcd is protected"));
    kubectl.must(&["label", "etcdcluster", CLUSTER, "quorate.dev/protected-"], "");
    until("the protection ends", || prune().ok, |allowed| *allowed);
    release.helm(&["uninstall", "shop", "--wait"]);
    let left = ["etcdclusters,etcdusers,configmaps", "--selector=app.kubernetes.io/instance=shop"];
    assert_eq!(release.get(&left, "{.items[*].metadata.name}"), "");
}

/// Like [`assert_a_refused_uninstall_deletes_nothing`], this needs the policies.
pub(super) fn assert_a_failed_first_installation_can_be_repeated() {
    let namespace = TestNamespace::new("quorate-first-install");
    let install = |class: &str, timeout: &str| {
        let claim = format!(
            r#"{{"storageClassName": "{class}", "resources": {{"requests": {{"storage": "1Gi"}}}}}}"#
        );
        let arguments = [
            &["upgrade", "--install", "demo", "charts/etcd-cluster", "--rollback-on-failure", timeout][..],
            &["--namespace", namespace.kubectl.name(), "--set=spec.bootstrap.adopt=true"],
            &[r#"--set-json=commonLabels={"quorate.dev/protected": "true"}"#],
            &[&format!("--set-json=spec.storage.volumeClaimTemplate.spec={claim}")],
        ];
        output_text(&run(&tool("helm"), &arguments.concat()))
    };
    let delete = || namespace.kubectl.run(&["delete", "etcdcluster/demo", "--dry-run=server"], "");

    let failure = install("missing", "--timeout=30s").unwrap_err();
    assert!(failure.contains("has been uninstalled"), "{failure}");
    install("standard", "--timeout=300s").unwrap();
    assert!(delete().err.contains("is protected"));

    // A cluster that has not formed is protected while it waits beside the former PVCs.
    namespace.kubectl.unprotect_clusters();
    namespace
        .kubectl
        .must(&["delete", "etcdcluster/demo", "--cascade=foreground"], "");
    namespace.apply_spec("demo", "size: 3");
    namespace
        .kubectl
        .must(&["label", "etcdcluster/demo", "quorate.dev/protected=true"], "");
    crate::helpers::wait_for(&namespace, "SpecApplied", &["VolumesLeft"]);
    assert!(delete().err.contains("is protected"));
}

#[tag(soak)]
#[test]
fn an_upgrade_adds_the_hook_for_a_cluster_that_was_labeled_with_kubectl() {
    let namespace = Namespace::create("quorate-chart-hook");
    let helm = |arguments: &[&str]| {
        output_text(&run(&tool("helm"), &[arguments, &["--namespace", namespace.name()]].concat())).unwrap()
    };
    let has_hook_after_upgrade = || {
        helm(&["upgrade", "--install", "demo", "charts/etcd-cluster", "--set=spec.paused=true"]);
        helm(&["get", "hooks", "demo"]).contains("pre-delete")
    };
    assert!(!has_hook_after_upgrade());

    namespace.must(&["label", "etcdcluster/demo", "quorate.dev/protected=true"], "");
    assert!(has_hook_after_upgrade());

    namespace.must(&["label", "etcdcluster/demo", "quorate.dev/protected-"], "");
    assert!(!has_hook_after_upgrade());
}

#[tag(soak)]
#[test]
fn a_release_is_upgraded_without_restarts_and_keeps_its_data_when_uninstalled() {
    let release = Release::new();
    let (namespace, kubectl) = (&release.namespace, &release.namespace.kubectl);
    release.deploy(&[]);
    let status = namespace.status(CLUSTER);
    assert!(status.ready_members == 3, "helm must not return before the members are ready: {status:?}");
    assert!(release.etcdctl().contains("OK"));

    let named: Value = serde_json::from_str(&release.get(&["configmap/shop"], "{.data}")).unwrap();
    let user = secret(namespace, named["userSecret"].as_str().unwrap()).unwrap();
    for (template, key) in [("endpoint", "endpoints"), ("hostPort", "hosts"), ("userName", "username")] {
        assert_eq!(named[template], user[key], "the template {template} must match the Secret");
    }
    assert!(secret(namespace, named["clientSecret"].as_str().unwrap()).is_some());
    let backup = namespace.quorate(&["backup", CLUSTER]);
    assert!(backup.contains("verified  yes"), "{backup}");

    let before = release.generation_and_pods();
    assert_eq!(before[1].split_whitespace().count(), 3, "{before:?}");
    release.deploy(&[]);
    let guest = r#"--set-json=etcd.users.guest={"spec": {"access": [{"prefix": "/guest/", "may": "Read"}]}}"#;
    release.deploy(&["--set=etcd.commonLabels.team=storage", guest]);
    assert!(secret(namespace, "shop-etcd-guest-etcd").is_some());
    // The annotation is what an operator that had a registry mirror leaves behind.
    let mirror = format!(r#"{}={{"repository":"mirror.invalid/etcd"}}"#, labels::IMAGE_PULL);
    kubectl.must(&["annotate", "etcdmembers", "--all", &mirror], "");
    let annotations = || release.get(&["etcdmembers"], "{.items[*].metadata.annotations}");
    until("the former mirror is removed", annotations, |all| !all.contains(labels::IMAGE_PULL));
    namespace.wait_ready(CLUSTER, 3);
    assert_eq!(release.generation_and_pods(), before, "the spec and the members must be unchanged");

    let pvcs = release.pvcs();
    assert!(pvcs.len() == 4 && pvcs.contains("shop-etcd-backups"), "{pvcs:?}");
    release.helm(&["uninstall", "shop", "--wait"]);
    let left = || {
        let resources = release.get(&["etcdclusters,etcdusers,etcdmembers"], "{.items[*].metadata.name}");
        resources
            + &release.get(
                &["pods,services,secrets", "--selector=quorate.dev/cluster"],
                "{.items[*].metadata.name}",
            )
    };
    let kept_with_the_data = "shop-etcd-client shop-etcd-client-ca shop-etcd-peer-ca";
    until("the cluster is deleted", left, |names| names == kept_with_the_data);
    until("the user's Secret is deleted", || secret(namespace, "shop-etcd-app-etcd").is_none(), |gone| *gone);
    assert_eq!(release.pvcs(), pvcs, "the data and the backups must be kept");

    release.deploy(&["--set=etcd.spec.bootstrap.adopt=true", "--set=etcdctl={get,/app/greeting}"]);
    assert_eq!(namespace.status(CLUSTER).cluster_id, status.cluster_id);
    assert!(release.etcdctl().contains("hello"));
}

#[tag(soak)]
#[test]
fn the_status_names_what_a_rollback_leaves_in_place() {
    let release = Release::new();
    let deploy = |values: &[&str]| {
        release.helm(&[&["upgrade", "--install", CLUSTER, "charts/etcd-cluster", "--wait"], values].concat());
    };
    let reports = |kind: &str, text: &str| {
        release.namespace.wait(CLUSTER, text, |status| {
            status.condition(kind).is_some_and(|condition| condition.message.contains(text))
        });
    };
    deploy(&["--set=spec.version=3.7.5,spec.tls.peer.mode=Disabled,spec.tls.client.mode=Disabled"]);
    deploy(&["--reset-values"]);
    reports("SpecApplied", "etcd stays at 3.7.5");
    reports("SpecApplied", "client TLS stays disabled");
    deploy(&["--set=spec.auth.mode=Disabled"]);
    deploy(&["--set=spec.auth.mode=Enabled"]);
    reports("AuthReady", "authentication is enabled");

    release.helm(&["rollback", CLUSTER, "2", "--wait"]);
    reports("SpecApplied", "authentication stays enabled");
    release.helm(&["rollback", CLUSTER, "3", "--wait"]);
    reports("AuthReady", "authentication is disabled");

    release.namespace.quorate(&["scale", CLUSTER, "5"]);
    deploy(&["--reuse-values", "--force-conflicts"]);
    assert_eq!(release.get(&["etcd", CLUSTER], "{.spec.size}"), "3");
}
