//! The operator's chart on a real Kubernetes cluster, while an etcd cluster keeps serving. Each test removes the operator
//! of `deploy/quorate.yaml` for its duration, so each test runs alone.

pub mod cluster_snapshot;
pub mod release;

use quorate_test::{
    kubectl::{Namespace, TIMEOUT_FLAG},
    kubernetes::reader::workstation,
    tag,
};

use self::release::{Release, RemovedOperator};

pub const USER_CRD: &str = "crd/etcdusers.quorate.dev";
pub const BACKUP_CRD: &str = "crd/etcdbackups.quorate.dev";

/// Returns the name and UID of each Pod of the cluster `demo`, sorted by name.
pub fn pods(namespace: &Namespace) -> Vec<String> {
    let path = "jsonpath={range .items[*]}{.metadata.name} {.metadata.uid}{\"\\n\"}{end}";
    let list =
        ["get", "pods", "--selector=quorate.dev/cluster=demo", "--sort-by=.metadata.name", "--output", path];
    namespace.must(&list, "").lines().map(str::to_owned).collect()
}

/// Returns the name in a line from `pods`.
pub fn name(pod: &str) -> &str {
    pod.split(' ').next().unwrap()
}

/// Runs etcdctl in a member's Pod, retrying in case a leader election is in progress.
pub fn etcdctl(namespace: &Namespace, pod: &str, arguments: &[&str]) -> String {
    let exec = ["exec", name(pod), "--container=etcd", "--", "/usr/local/bin/etcdctl"];
    namespace.eventually(&[&exec[..], arguments].concat())
}

/// Waits until the first Pod is recreated and the cluster is ready, and asserts that the other Pods are
/// unchanged.
pub fn wait_recreated(clusters: &Namespace, before: &[String]) -> Vec<String> {
    clusters.eventually(&["get", "pod", name(&before[0])]);
    // The cluster's status may be stale, so wait for the Pod first.
    clusters.must(&["wait", "pod", name(&before[0]), "--for=condition=Ready", TIMEOUT_FLAG], "");
    clusters.must(&["wait", "etcd/demo", "--for=condition=Ready", TIMEOUT_FLAG], "");
    let after = pods(clusters);
    assert_eq!(after[1..], before[1..], "the healthy members must not be restarted");
    assert!(after[0] != before[0] && name(&after[0]) == name(&before[0]), "{after:?}");
    after
}

#[tag(soak, uninstalls)]
#[test]
fn a_chart_from_git_is_installed_upgraded_rolled_back_and_reinstalled() {
    let (clusters, _other) = (Namespace::create("quorate-helm-git"), RemovedOperator::remove());
    let (release, copy) = (Release::new(release::helm()), release::chart_without_links());
    let chart = copy.path().to_str().unwrap();
    clusters.must(&["delete", BACKUP_CRD, USER_CRD], "");
    release.run(&[
        "install",
        "quorate",
        chart,
        "--create-namespace",
        "--take-ownership",
        "--force-conflicts",
        "--set=replicas=1",
    ]);
    clusters.must(&["get", BACKUP_CRD, USER_CRD], "");
    clusters.must(&["apply", "--filename", "-"], include_str!("../../../../examples/demo.yaml"));
    clusters.must(&["wait", "etcd/demo", "--for=condition=Ready", TIMEOUT_FLAG], "");
    let before = pods(&clusters);
    etcdctl(&clusters, &before[0], &["put", "kept", "through it all"]);

    let spec = || {
        clusters.must(
            &["get", "deployment/quorate", "--namespace", release.namespace(), "--output=jsonpath={.spec}"],
            "",
        )
    };
    let installed = spec();
    let alone = format!("--set=replicas=2,log.format=json,watchNamespaces={{{}}}", clusters.name());
    release.run(&["upgrade", "quorate", chart, &alone]);
    assert_ne!(spec(), installed);
    release.run(&["rollback", "quorate"]);
    assert_eq!((spec(), pods(&clusters)), (installed, before.clone()));
    clusters.must(&["delete", "pod", name(&before[0]), TIMEOUT_FLAG], "");
    let before = wait_recreated(&clusters, &before);

    release.run(&["uninstall", "quorate"]);
    clusters.must(&["delete", "pod", name(&before[0]), TIMEOUT_FLAG], "");
    release.run(&["install", "quorate", chart]);
    let after = wait_recreated(&clusters, &before);
    assert!(etcdctl(&clusters, &after[0], &["get", "kept"]).contains("through it all"));
    drop(clusters);
    follow_the_notes_and_the_guides(&release);
}

fn follow_the_notes_and_the_guides(release: &Release) {
    const UPGRADE: &str = "guides/upgrade#upgrade-quorate";
    const UNINSTALL: &str = "guides/delete#uninstall-the-operator";
    let (home, terminal) = (Namespace::create("quorate-notes"), workstation());
    terminal.set("quorate-system", release.namespace());
    // The notes use the namespace of the context.
    terminal.sh("kubectl config view --minify --flatten >kubeconfig");
    terminal.export("KUBECONFIG", terminal.path("kubeconfig").to_str().unwrap());
    terminal.sh(&format!("kubectl config set-context --current --namespace={}", home.name()));
    terminal.paste_notes(&terminal.step(UPGRADE, "helm upgrade"));
    assert_eq!(home.must(&["get", "etcdcluster/demo", "--output=jsonpath={.spec.size}"], ""), "5");

    terminal.new_shell();
    terminal.run("guides/teams#all-namespace-administrators");
    let _crds =
        ["ServiceMonitor", "PodMonitor", "PrometheusRule"].map(|kind| MonitoringCrd::create(&home, kind));
    terminal.run("guides/monitoring#with-the-prometheus-operator");
    let created =
        terminal.sh("kubectl get servicemonitors,podmonitors,prometheusrules -n quorate-system -o name");
    assert!(
        ["servicemonitor.", "podmonitor.", "prometheusrule."]
            .iter()
            .all(|kind| created.contains(kind)),
        "{created}"
    );
    terminal.step(UNINSTALL, "helm uninstall");
    terminal.step(UPGRADE, "kubectl apply");
    terminal.step(UNINSTALL, "kubectl delete -f");
    home.must(&["get", "etcdcluster/demo"], "");

    terminal.step(UPGRADE, "kubectl apply");
    home.must(&["delete", "etcdcluster/demo", "--cascade=foreground", TIMEOUT_FLAG], "");
    // Deleting the CRDs must not take any other cluster along.
    let left = || home.must(&["get", "etcdclusters,etcdmembers", "--all-namespaces", "--output=name"], "");
    crate::migration::adoption::until("no cluster is left", left, |names| names.trim().is_empty());
    terminal.step(UNINSTALL, "kubectl delete -f");
    terminal.step(UNINSTALL, "kubectl delete crd");
    assert!(!home.must(&["get", "crds", "--output=name"], "").contains("quorate.dev"));
}

/// Stands for a CRD of the Prometheus Operator until it is dropped.
struct MonitoringCrd<'a>(&'a Namespace, String);

impl<'a> MonitoringCrd<'a> {
    fn create(kubectl: &'a Namespace, kind: &str) -> Self {
        let plural = format!("{}s", kind.to_lowercase());
        let name = format!("{plural}.monitoring.coreos.com");
        let schema = serde_json::json!({"type": "object", "x-kubernetes-preserve-unknown-fields": true});
        let crd = serde_json::json!({
            "apiVersion": "apiextensions.k8s.io/v1",
            "kind": "CustomResourceDefinition",
            "metadata": {"name": name},
            "spec": {
                "group": "monitoring.coreos.com",
                "scope": "Namespaced",
                "names": {"kind": kind, "plural": plural},
                "versions": [{"name": "v1", "served": true, "storage": true, "schema": {"openAPIV3Schema": schema}}],
            },
        });
        kubectl.must(&["create", "--filename", "-"], &crd.to_string());
        kubectl.eventually(&["get", &name]);
        Self(kubectl, name)
    }
}

impl Drop for MonitoringCrd<'_> {
    fn drop(&mut self) {
        self.0.run(&["delete", "crd", &self.1, TIMEOUT_FLAG], "");
    }
}
