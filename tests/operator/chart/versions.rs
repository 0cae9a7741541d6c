//! Checks that the chart, the manifests and the manual agree with the versions in Cargo.toml.

use quorate_test::tree::{objects, only, read};
use quorate_util::yaml;
use serde_json::Value;

const VERSION: &str = env!("CARGO_PKG_VERSION");

#[test]
fn chart_and_manifests_have_the_crate_version() {
    let chart: Value = yaml::from_str(&read("charts/quorate/Chart.yaml")).unwrap();
    assert_eq!((chart["version"].as_str(), chart["appVersion"].as_str()), (Some(VERSION), Some(VERSION)));
    let values: Value = yaml::from_str(&read("charts/quorate/values.yaml")).unwrap();
    assert_eq!(values["image"]["tag"], "", "the tag must default to the chart's version");
    for manifest in ["deploy/quorate.yaml", "deploy/base/operator.yaml"] {
        let all = objects(&read(manifest));
        let container = &only(&all, "Deployment")["spec"]["template"]["spec"]["containers"][0];
        let image = format!("quorate:{VERSION}");
        assert_eq!(container["image"], image, "{manifest}");
        // Members get their guard from the same image.
        let env = container["env"]
            .as_array()
            .unwrap()
            .iter()
            .find(|variable| variable["name"] == "QUORATE_IMAGE");
        assert_eq!(env.unwrap()["value"], image, "{manifest}");
    }
}

#[test]
fn the_quick_start_builds_and_loads_the_default_image() {
    let all = objects(&read("deploy/quorate.yaml"));
    let container = &only(&all, "Deployment")["spec"]["template"]["spec"]["containers"][0];
    let image = container["image"].as_str().unwrap();
    assert_eq!(container["imagePullPolicy"], "IfNotPresent", "the image is in no registry");

    for page in ["README.md", "docs/getting-started/kubernetes.md"] {
        for command in ["PROFILE=dev -t", "kind load docker-image"] {
            assert!(read(page).contains(&format!("{command} {image}")), "{page}: {command}");
        }
    }
    assert!(read("docs/getting-started/kubernetes.md").contains(&format!("minikube image load {image}")));
}

#[test]
fn both_charts_have_the_same_versions() {
    let [operator, cluster] = ["quorate", "etcd-cluster"]
        .map(|chart| yaml::from_str::<Value>(&read(&format!("charts/{chart}/Chart.yaml"))).unwrap());
    for field in ["version", "appVersion", "kubeVersion"] {
        assert_eq!(cluster[field], operator[field], "{field}");
    }
    assert!(read("docs/guides/helm.md").contains(&format!("version: {VERSION}")));
}

#[test]
fn chart_manual_and_types_agree_on_the_kubernetes_version() {
    let chart: Value = yaml::from_str(&read("charts/quorate/Chart.yaml")).unwrap();
    let oldest = chart["kubeVersion"].as_str().unwrap().strip_prefix(">=").unwrap();
    let oldest = oldest.strip_suffix(".0-0").unwrap();
    assert!(read("docs/getting-started/kubernetes.md").contains(&format!("Kubernetes {oldest} or newer")));
    assert!(read("Cargo.toml").contains(&format!("\"v{}\"", oldest.replace('.', "_"))));
}
