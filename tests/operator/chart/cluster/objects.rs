//! The objects and notes of a release.

use kube_cel::{Validator, compile_schema};
use quorate_api::crds;
use quorate_test::{
    pages::{Page, with_sample_values},
    schema, tag,
    tree::{self, Objects, only, read},
};
use quorate_util::yaml;
use serde_json::{Value, json};

use super::{CHART, helm, names, render};

/// Asserts that an API server would accept the custom resources, and returns how many there are.
pub fn assert_valid(objects: &Objects) -> usize {
    let mut count = 0;
    for crd in crds::all_crds().unwrap() {
        let mut known = json!(crd.spec.versions[0].schema.as_ref().unwrap().open_api_v3_schema);
        let rules = compile_schema(&known);
        for (name, kind) in [("apiVersion", "string"), ("kind", "string"), ("metadata", "object")] {
            known["properties"][name] = json!({ "type": kind });
        }
        for (key, object) in objects.iter().filter(|((kind, ..), _)| *kind == crd.spec.names.kind) {
            count += 1;
            assert_eq!(schema::check(&known, "", object), [""; 0], "{key:?}");
            let verdict = Validator::new().validate_compiled(&rules, object, None);
            assert!(verdict.is_ok(), "{key:?}: {verdict:?}");
        }
    }
    count
}

fn full() -> Value {
    yaml::from_str(&read("tests/operator/chart/cluster/values/full.yaml")).unwrap()
}

#[tag(go_tools)]
#[test]
fn helm_lint_passes() {
    helm(&["lint", "--strict", CHART], &full()).unwrap();
}

#[tag(go_tools)]
#[test]
fn the_resources_are_valid_for_the_crds() {
    assert_eq!(assert_valid(&render(&json!({})).unwrap()), 1);
    assert_eq!(assert_valid(&render(&full()).unwrap()), 3);
}

#[tag(go_tools)]
#[test]
fn the_values_in_the_manual_are_valid() {
    let mut count = 0;
    for page in ["docs/guides/helm.md", "docs/guides/migrate.md"] {
        for block in Page::read(page)
            .blocks()
            .iter()
            .filter(|block| block.text.starts_with("# values.yaml"))
        {
            let values: Value = yaml::from_str(&block.text).unwrap();
            // The values of a parent chart are below the alias.
            let objects = render(values.get("etcd").unwrap_or(&values)).unwrap();
            assert_eq!(assert_valid(&objects), 2, "{page}:{}", block.line);
            count += 1;
        }
    }
    assert_eq!(count, 3);
}

#[tag(go_tools)]
#[test]
fn the_production_values_create_the_objects_of_the_production_example() {
    let example = |name: &str| with_sample_values(&read(&format!("examples/{name}.yaml")));
    let expected = tree::objects(&example("kubernetes/production"));

    let values: Value = yaml::from_str(&example("helm/production-values")).unwrap();
    let mut actual = render(&values).unwrap();
    assert_eq!(assert_valid(&actual), 2);
    actual.extend(tree::objects(&example("helm/production-objects")));

    assert_eq!(names(&actual), names(&expected));
    for kind in ["EtcdCluster", "EtcdUser"] {
        assert_eq!(only(&actual, kind)["spec"], only(&expected, kind)["spec"], "{kind}");
    }
    for kind in ["NetworkPolicy", "PriorityClass"] {
        assert_eq!(only(&actual, kind), only(&expected, kind));
    }
}

#[tag(go_tools)]
#[test]
fn the_backup_volume_is_also_the_default_source_of_a_new_cluster() {
    let source = |from: Value| {
        let backup = json!({"schedule": "0 3 * * *", "store": {"path": "etcd"}});
        let spec = json!({"backup": backup, "bootstrap": {"adopt": true, "from": from}});
        let objects = render(&json!({"spec": spec, "backupVolume": {"enabled": true}})).unwrap();
        assert_valid(&objects);
        only(&objects, "EtcdCluster")["spec"]["bootstrap"]["from"]["store"].clone()
    };
    assert_eq!(source(json!({"optional": true})), json!({"claimName": "demo-backups", "path": "etcd"}));
    assert_eq!(source(json!({"store": {"url": "s3://other"}})), json!({"url": "s3://other"}));
}

#[tag(go_tools)]
#[test]
fn a_disabled_release_has_no_objects() {
    let mut values = full();
    values["enabled"] = false.into();
    assert_eq!(names(&render(&values).unwrap()), [""; 0]);
}

#[tag(go_tools)]
#[test]
fn fields_that_the_chart_does_not_know_are_passed_through() {
    let future = json!({"flag": false, "zero": 0, "empty": {}, "none": [], "large": 8_589_934_592_u64});
    let values = json!({
        "spec": {"size": 5, "auth": {"mode": "Enabled"}, "future": future},
        "users": {"app": {"spec": {"access": [], "future": future}}},
    });
    let all = render(&values).unwrap();
    assert_eq!(only(&all, "EtcdCluster")["spec"], values["spec"]);
    assert_eq!(only(&all, "EtcdUser")["spec"], json!({"cluster": "demo", "access": [], "future": future}));
}

#[tag(go_tools)]
#[test]
fn string_values_are_not_converted() {
    let texts = [
        "{{ fail \"evaluated\" }}",
        "a\n---\napiVersion: v1\nkind: Secret\nmetadata: {name: injected}\n",
        "\"'`$(id) \\ # : &a *a !!str %s",
        " leading and trailing ",
        "trailing lines\n\n",
        "\ttab \u{1b}[31m 键",
        "true",
        "no",
        "null",
        "0123",
        "1e3",
        "",
    ];
    let map: Value = texts
        .iter()
        .enumerate()
        .map(|(index, text)| (format!("k{index}"), *text))
        .collect();
    let access: Value = texts.iter().map(|text| json!({"prefix": text, "may": "Read"})).collect();
    let relabelings: Value = texts.iter().map(|text| json!({"replacement": text})).collect();
    let values = json!({
        "spec": {"size": 3, "auth": {"mode": "Enabled"}, "etcd": {"extraEnv": map}},
        "users": {"app": {"name": "123", "spec": {"access": access}}},
        "metrics": {"podMonitor": {"enabled": true, "metricRelabelings": relabelings}},
        "fullnameOverride": "true",
        "commonAnnotations": map,
    });
    let all = render(&values).unwrap();
    assert_eq!(names(&all), ["EtcdCluster/true", "EtcdUser/123", "PodMonitor/true"]);
    assert_eq!(only(&all, "EtcdCluster")["spec"], values["spec"]);
    assert_eq!(only(&all, "EtcdUser")["spec"], json!({"cluster": "true", "access": access}));
    assert_eq!(only(&all, "PodMonitor")["spec"]["podMetricsEndpoints"][0]["metricRelabelings"], relabelings);
    for object in all.values() {
        assert_eq!(object["metadata"]["annotations"], map);
    }
}

#[tag(go_tools)]
#[test]
fn the_backup_volume_is_kept_whatever_the_annotations_say() {
    let mut values = full();
    values["commonAnnotations"] = json!({"helm.sh/resource-policy": "delete"});
    let all = render(&values).unwrap();
    let pvc = &only(&all, "PersistentVolumeClaim")["metadata"];
    assert_eq!(pvc["annotations"]["helm.sh/resource-policy"], "keep");
    assert_eq!(only(&all, "EtcdCluster")["spec"]["backup"]["store"]["claimName"], pvc["name"]);
}

#[tag(go_tools)]
#[test]
fn a_hook_protects_the_release_and_leaves_each_user_removable() {
    let values = json!({
        "commonLabels": {"quorate.dev/protected": "true"},
        "spec": {"auth": {"mode": "Enabled"}},
        "users": {"app": {"spec": {"access": []}}},
    });
    let all = quorate_test::tree::objects(&helm(&["template", "demo", CHART], &values).unwrap());
    let hook = &only(&all, "ConfigMap")["metadata"];
    assert_eq!(hook["annotations"]["helm.sh/hook"], "pre-delete");
    assert_eq!(hook["annotations"]["helm.sh/hook-delete-policy"], "before-hook-creation,hook-succeeded");
    assert_eq!(hook["labels"]["quorate.dev/protected-with"], "demo");
    assert!(only(&all, "EtcdUser")["metadata"]["labels"]["quorate.dev/protected-with"].is_null());
}

/// Argo CD adds a finalizer to every Application that has a `pre-delete` hook.
#[tag(go_tools)]
#[test]
fn an_unprotected_cluster_has_no_hook() {
    let as_argo_cd = ["template", "demo", CHART, "--api-versions=quorate.dev/v1alpha1/EtcdCluster"];
    for values in [json!({}), full(), json!({"commonLabels": {"quorate.dev/protected": "false"}})] {
        let output = helm(&as_argo_cd, &values).unwrap();
        assert!(!output.contains("helm.sh/hook"), "{output}");
    }
}

#[tag(go_tools)]
#[test]
fn the_pod_monitor_scrapes_as_that_of_the_operator_does() {
    let values = json!({"metrics": {"podMonitor": {"enabled": true}}});
    let operator = helm(&["template", "quorate", "charts/quorate", "--set=crds.install=false"], &values);
    let (ours, theirs) = (render(&values).unwrap(), quorate_test::tree::objects(&operator.unwrap()));
    let endpoints = |all: &Objects| only(all, "PodMonitor")["spec"]["podMetricsEndpoints"].clone();
    assert_eq!(endpoints(&ours), endpoints(&theirs));
}

#[tag(go_tools)]
#[test]
fn the_notes_name_the_credentials_and_the_risks() {
    let notes = |values: Value| {
        let output = helm(&["install", "demo", CHART, "--dry-run=client"], &values).unwrap();
        output.split_once("NOTES:").unwrap().1.to_owned()
    };
    let safe = notes(full());
    for text in [
        "prod etcdcluster/orders",
        "https://orders.prod.svc:2384",
        "Secret cilium-etcd-secrets",
        "keeps its PVCs",
    ] {
        assert!(safe.contains(text), "{text}: {safe}");
    }
    assert!(!safe.contains("Warning") && !safe.contains("No backups"), "{safe}");
    for (values, text) in [
        (json!({"spec": {"deletionPolicy": "Delete"}}), "together with its data"),
        (json!({"spec": {"storage": {"emptyDir": {}}}}), "together with its data"),
        (json!({"spec": {"tls": {"client": {"serverOnly": true}}}}), "password is in the Secret demo-login"),
    ] {
        let risky = notes(values);
        assert!(risky.contains(text) && risky.contains("No backups"), "{text}: {risky}");
    }
}
