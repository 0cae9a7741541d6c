//! What the chart renders where a golden file would only repeat another file.

use std::{collections::BTreeMap, path::Path};

use quorate::{api, yaml};
use serde_json::{Value, json};

use crate::common::tree::{Objects, objects, only, read, run, said, tool};

fn render(helm: &Path, values: &[&str]) -> Result<Objects, String> {
    let mut arguments = vec!["template", "quorate", "charts/quorate", "--namespace", "quorate-system"];
    for value in values {
        arguments.extend(["--set", value]);
    }
    said(&run(helm, &arguments)).map(|text| objects(&text))
}

#[test]
fn lint_has_nothing_to_say() {
    let helm = tool("helm");
    said(&run(&helm, &["lint", "--strict", "charts/quorate"])).unwrap();
}

#[test]
fn the_definitions_are_kept_and_otherwise_those_of_the_types() {
    let helm = tool("helm");
    let all = render(&helm, &[]).unwrap();
    for definition in api::crds::definitions().unwrap() {
        let name = definition.metadata.name.clone().unwrap();
        let mut wanted = serde_json::to_value(&definition).unwrap();
        wanted["metadata"]["annotations"] = json!({"helm.sh/resource-policy": "keep"});
        let key = ("CustomResourceDefinition".to_owned(), String::new(), name);
        assert!(all[&key] == wanted, "{}", key.2);
    }
}

#[test]
fn alerts_and_dashboard_are_the_files_to_the_letter() {
    let helm = tool("helm");
    let on = ["metrics.prometheusRule.enabled=true", "metrics.dashboard.enabled=true"];
    let all = render(&helm, &on).unwrap();
    let rules: Value = yaml::from_str(&read("charts/quorate/files/rules.yaml")).unwrap();
    let rule = only(&all, "PrometheusRule");
    assert!(rules["groups"].as_array().is_some_and(|groups| !groups.is_empty()));
    assert_eq!(rule["spec"], rules);
    let weekly = render(&helm, &[on[0], "metrics.prometheusRule.backupMaxAgeHours=170"]).unwrap();
    assert!(only(&weekly, "PrometheusRule").to_string().contains("success_timestamp_seconds) > 170 * 3600"));
    let map = only(&all, "ConfigMap");
    assert_eq!(map["metadata"]["labels"]["grafana_dashboard"], "1");
    let shown: Value = serde_json::from_str(map["data"]["quorate.json"].as_str().unwrap()).unwrap();
    let file: Value = serde_json::from_str(&read("charts/quorate/files/dashboard.json")).unwrap();
    assert_eq!(shown, file);
}

#[test]
fn releases_share_no_object_wherever_they_are_installed() {
    let helm = tool("helm");
    let releases = [
        ("quorate", "quorate-system"),
        ("quorate", "quorate-other"),
        ("quorate", "quorate"),
        ("quorate", "etcd"),
        ("quorate", "etcd-prod"),
        ("prod", "etcd"),
        ("prod", "quorate-system"),
    ];
    // The namespace of the first is watched by its own operator, and by the others.
    for watched in ["null", "{quorate-system,team-a}"] {
        let mut taken = BTreeMap::new();
        for (name, namespace) in releases {
            let values = format!("crds.install=false,watchNamespaces={watched}");
            let render = ["template", name, "charts/quorate", "--namespace", namespace, "--set", &values];
            let all = objects(&said(&run(&helm, &render)).unwrap());
            let container = &only(&all, "Deployment")["spec"]["template"]["spec"]["containers"][0];
            let mut env = container["env"].as_array().unwrap().iter();
            let lease = env.find(|one| one["name"] == "QUORATE_LEASE_NAME").unwrap()["value"].clone();
            let lease = ("Lease".to_owned(), namespace.to_owned(), lease.as_str().unwrap().to_owned());
            for object in all.into_keys().chain([lease]) {
                let before = taken.insert(object.clone(), (name, namespace));
                assert_eq!(before, None, "{object:?} is made by {name} in {namespace} too");
            }
        }
        let role = ("ClusterRole".to_owned(), String::new(), "quorate-reads".to_owned());
        assert_eq!(taken[&role], releases[0], "it is called as in the manifest");
    }
}

#[test]
fn the_notes_tell_the_next_steps() {
    let helm = tool("helm");
    let notes = |more: &[&str]| {
        let install = ["install", "demo", "charts/quorate", "--dry-run=client", "--namespace", "etcd"];
        said(&run(&helm, &[&install[..], more].concat())).unwrap()
    };
    let told = notes(&[]);
    for words in [
        "looks after EtcdClusters in all namespaces",
        "--namespace etcd rollout status deployment/demo-quorate",
        "helm test demo --namespace etcd",
        "kubectl get etcd --watch",
    ] {
        assert!(told.contains(words), "{words}: {told}");
    }
    let told = notes(&["--set", "watchNamespaces={team-a},crds.keep=false"]);
    for words in ["in team-a.", "kubectl apply --namespace team-a", "deletes the definitions"] {
        assert!(told.contains(words), "{words}: {told}");
    }
    assert!(!told.contains("helm test"), "{told}");
}

#[test]
fn values_that_do_not_fit_are_refused_with_their_name() {
    let helm = tool("helm");
    let refused = [
        ("replica=3", "replica"),
        ("image.repo=quorate", "repo"),
        ("replicas=-1", "replicas"),
        ("log.format=xml", "format"),
        ("image.digest=latest", "digest"),
        ("watchNamespaces={Team A}", "watchNamespaces"),
        ("metrics.serviceMonitor.interval=often", "interval"),
        ("networkPolicy.egress.apiServerPorts={https}", "apiServerPorts"),
        ("podLabels.a.b=1", "podLabels"),
        ("fullnameOverride=Etcd Operator", "fullnameOverride"),
        ("image.repository=Quorate", "repository"),
        ("crds.keep=null", "keep"),
        ("metrics=null", "metrics"),
        ("metrics.serviceMonitor.enabled=true,metrics.service.enabled=false", "metrics.service.enabled"),
    ];
    for (value, named) in refused {
        let complaint = render(&helm, &[value]).expect_err(value);
        assert!(complaint.contains(named), "{value}: {complaint}");
    }
}
