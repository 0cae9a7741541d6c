//! Tests of chart output for which a golden file would only duplicate another file.

use std::{collections::BTreeMap, path::Path};

use quorate_api as api;
use quorate_test::{
    tag,
    tree::{Objects, objects, only, output_text, read, run, tool},
};
use quorate_util::yaml;
use serde_json::{Value, json};

fn render(helm: &Path, values: &[&str]) -> Result<Objects, String> {
    let mut arguments = vec!["template", "quorate", "charts/quorate", "--namespace", "quorate-system"];
    for value in values {
        arguments.extend(["--set", value]);
    }
    output_text(&run(helm, &arguments)).map(|text| objects(&text))
}

#[tag(go_tools)]
#[test]
fn helm_lint_passes() {
    let helm = tool("helm");
    output_text(&run(&helm, &["lint", "--strict", "charts/quorate"])).unwrap();
}

#[tag(go_tools)]
#[test]
fn the_crds_match_the_types_and_have_the_keep_policy() {
    let helm = tool("helm");
    let all = render(&helm, &[]).unwrap();
    for crd in api::crds::all_crds().unwrap() {
        let name = crd.metadata.name.clone().unwrap();
        let mut expected = serde_json::to_value(&crd).unwrap();
        expected["metadata"]["annotations"] = json!({"helm.sh/resource-policy": "keep"});
        let key = ("CustomResourceDefinition".to_owned(), String::new(), name);
        assert!(all[&key] == expected, "{}", key.2);
    }
}

#[tag(go_tools)]
#[test]
fn common_metadata_reaches_every_object_and_overrides_nothing() {
    let values = [
        "commonLabels.team=a",
        r"commonLabels.app\.kubernetes\.io/instance=other",
        "commonAnnotations.cost=$1",
    ];
    for (key, object) in render(&tool("helm"), &values).unwrap() {
        let metadata = &object["metadata"];
        assert_eq!(metadata["labels"]["team"], "a", "{key:?}");
        assert_eq!(metadata["annotations"]["cost"], "$1", "{key:?}");
        assert_ne!(metadata["labels"]["app.kubernetes.io/instance"], "other", "{key:?}");
    }
}

#[tag(go_tools)]
#[test]
fn the_crds_are_never_left_out_silently() {
    let links = output_text(&run("find".as_ref(), &["charts", "-type", "l"])).unwrap();
    assert_eq!(links, "", "Flux drops symbolic links");
    let copy = tempfile::tempdir().unwrap();
    let chart = copy.path().to_str().unwrap();
    output_text(&run("cp".as_ref(), &["-R", "charts/quorate/.", chart])).unwrap();
    std::fs::remove_dir_all(copy.path().join("files/crds")).unwrap();
    let error = output_text(&run(&tool("helm"), &["template", "quorate", chart])).unwrap_err();
    assert!(error.contains("has no CRDs"), "{error}");
}

#[tag(go_tools)]
#[test]
fn alerts_and_dashboard_match_their_source_files() {
    let helm = tool("helm");
    let on = ["metrics.prometheusRule.enabled=true", "metrics.dashboard.enabled=true"];
    let all = render(&helm, &on).unwrap();
    let rules: Value = yaml::from_str(&read("charts/quorate/files/rules.yaml")).unwrap();
    let rule = only(&all, "PrometheusRule");
    assert!(rules["groups"].as_array().is_some_and(|groups| !groups.is_empty()));
    assert_eq!(rule["spec"], rules);
    let weekly = render(&helm, &[on[0], "metrics.prometheusRule.backupMaxAgeHours=170"]).unwrap();
    assert!(
        only(&weekly, "PrometheusRule")
            .to_string()
            .contains("success_timestamp_seconds) > 170 * 3600")
    );
    let linked =
        render(&helm, &[on[0], "metrics.prometheusRule.runbookBaseUrl=https://example.com/q/"]).unwrap();
    let links = rules
        .to_string()
        .replace("\"docs/runbooks/", "\"https://example.com/q/docs/runbooks/");
    assert!(
        links.contains("example.com/q/")
            && only(&linked, "PrometheusRule")["spec"] == links.parse::<Value>().unwrap()
    );
    let map = only(&all, "ConfigMap");
    assert_eq!(map["metadata"]["labels"]["grafana_dashboard"], "1");
    let shown: Value = serde_json::from_str(map["data"]["quorate.json"].as_str().unwrap()).unwrap();
    let file: Value = serde_json::from_str(&read("charts/quorate/files/dashboard.json")).unwrap();
    assert_eq!(shown, file);
}

#[tag(go_tools)]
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
    // In the second round, every release watches the namespace of the first release.
    for watched in ["null", "{quorate-system,team-a}"] {
        let mut taken = BTreeMap::new();
        for (name, namespace) in releases {
            let values = format!("crds.install=false,deletionProtection=true,watchNamespaces={watched}");
            let render = ["template", name, "charts/quorate", "--namespace", namespace, "--set", &values];
            let all = objects(&output_text(&run(&helm, &render)).unwrap());
            let container = &only(&all, "Deployment")["spec"]["template"]["spec"]["containers"][0];
            let mut env = container["env"].as_array().unwrap().iter();
            let lease =
                env.find(|variable| variable["name"] == "QUORATE_LEASE_NAME").unwrap()["value"].clone();
            let lease = ("Lease".to_owned(), namespace.to_owned(), lease.as_str().unwrap().to_owned());
            for object in all.into_keys().chain([lease]) {
                let before = taken.insert(object.clone(), (name, namespace));
                assert_eq!(before, None, "{object:?} is also created by release {name} in {namespace}");
            }
        }
        let role = ("ClusterRole".to_owned(), String::new(), "quorate-reads".to_owned());
        assert_eq!(taken[&role], releases[0], "the default release uses the names in deploy/quorate.yaml");
    }
}

#[tag(go_tools)]
#[test]
fn the_operator_accepts_the_mirror_and_needs_none() {
    let helm = tool("helm");
    let arguments = |values: &str| -> Vec<String> {
        let all = render(&helm, &["crds.install=false", values]).unwrap();
        let container = &only(&all, "Deployment")["spec"]["template"]["spec"]["containers"][0];
        serde_json::from_value(container["args"].clone()).unwrap()
    };
    // The values that `--reuse-values` takes from an earlier version have no etcdImage.
    assert_eq!(arguments("etcdImage=null"), ["operator"]);
    let set =
        arguments("etcdImage.repository=mirror.example:5000/etcd,etcdImage.pullSecrets[0].name=registry");
    assert_eq!(set[1..], ["--etcd-repository=mirror.example:5000/etcd", "--image-pull-secret=registry"]);
    let words = ["quorate"]
        .into_iter()
        .chain(set.iter().map(String::as_str))
        .chain(["--image=quorate"]);
    quorate::command().try_get_matches_from(words).unwrap();
}

#[tag(go_tools)]
#[test]
fn the_notes_list_the_next_steps() {
    let helm = tool("helm");
    let notes = |more: &[&str]| {
        let install = ["install", "demo", "charts/quorate", "--dry-run=client", "--namespace", "etcd"];
        output_text(&run(&helm, &[&install[..], more].concat())).unwrap()
    };
    let output = notes(&[]);
    for fragment in [
        "manages EtcdClusters in all namespaces",
        "--namespace etcd rollout status deployment/demo-quorate",
        "helm test demo --namespace etcd",
        "kubectl wait etcdcluster/demo",
        "its own EtcdUser",
    ] {
        assert!(output.contains(fragment), "{fragment}: {output}");
    }
    let output = notes(&["--set", "watchNamespaces={team-a},crds.keep=false"]);
    for fragment in ["in team-a.", "kubectl apply --namespace team-a", "deletes the CRDs"] {
        assert!(output.contains(fragment), "{fragment}: {output}");
    }
    assert!(!output.contains("helm test"), "{output}");
}

#[tag(go_tools)]
#[test]
fn deletion_protection_is_on_wherever_the_release_can_install_it() {
    let helm = tool("helm");
    let confined = "crds.install=false,rbac.clusterReads=false,watchNamespaces={a}";
    for (values, expected) in [
        ("replicas=2", 4),
        ("deletionProtection=false", 0),
        ("crds.keep=false", 3),
        (confined, 0),
        (&format!("{confined},deletionProtection=true"), 4),
    ] {
        let all = render(&helm, &[values]).unwrap();
        let policies = all.keys().filter(|(kind, ..)| kind == "ValidatingAdmissionPolicy");
        assert_eq!(policies.count(), expected, "{values}");
    }
}

#[tag(go_tools)]
#[test]
fn invalid_values_are_rejected_by_name() {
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
        ("etcdImage.repository=mirror.example/etcd:v3.6.18", "repository"),
        ("etcdImage.repository=https://mirror.example/etcd", "repository"),
        ("etcdImage.pullSecrets[0].name=prod/registry", "pullSecrets"),
        ("crds.keep=null", "keep"),
        ("metrics=null", "metrics"),
        ("metrics.serviceMonitor.enabled=true,metrics.service.enabled=false", "metrics.service.enabled"),
    ];
    for (value, named) in refused {
        let error = render(&helm, &[value]).expect_err(value);
        assert!(error.contains(named), "{value}: {error}");
    }
}
