//! How deployment tools judge the health of a cluster.

use std::{fs, process::Command};

use quorate_test::{hosts::succeeded, kubernetes::namespace::TestNamespace, tree};

const CHART: &str = "apiVersion: v2\nname: tiny\nversion: 1.0.0\n";
const CLUSTER: &str = "apiVersion: quorate.dev/v1alpha1
kind: EtcdCluster
metadata: {name: '{{ .Release.Name }}'}
spec:
  size: 3
  podTemplate: {spec: {nodeSelector: {kubernetes.io/os: '{{ .Values.os }}'}}}
";

#[test]
fn helm_waits_until_a_cluster_is_ready() {
    let helm = succeeded(Command::new(tree::path("scripts/install-tool")).arg("helm").output().unwrap());
    let (namespace, chart) = (TestNamespace::new("quorate-gitops"), tempfile::tempdir().unwrap());
    fs::create_dir(chart.path().join("templates")).unwrap();
    fs::write(chart.path().join("Chart.yaml"), CHART).unwrap();
    fs::write(chart.path().join("templates/cluster.yaml"), CLUSTER).unwrap();
    let install = |name: &str, os: &str, timeout: &str| {
        let mut command = Command::new(helm.trim());
        command
            .args(["install", name])
            .arg(chart.path())
            .args(["--namespace", namespace.kubectl.name()]);
        command
            .args(["--set", &format!("os={os}"), "--wait", "--timeout", timeout])
            .output()
            .unwrap()
    };

    let unplaced = install("unplaced", "no-node-has-this", "10s");
    let stderr = String::from_utf8_lossy(&unplaced.stderr);
    assert!(!unplaced.status.success() && stderr.contains("InProgress"), "{unplaced:?}");

    succeeded(install("good", "linux", "240s"));
    assert!(namespace.status("good").is("Ready"), "helm must not return before the cluster is ready");
}
