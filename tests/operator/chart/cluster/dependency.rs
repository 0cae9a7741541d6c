//! The chart as a dependency of the chart in `tests/operator/chart/cluster/parent`.

use quorate_test::{
    tag,
    tree::{Objects, objects, only, output_text, run, tool},
};
use serde_json::{Value, json};

use super::{CHART, helm, names, objects::assert_valid};

/// Renders the parent's release `shop`. The dependency is packaged, as it is after `helm dependency update`.
fn render(values: &Value) -> Result<Objects, String> {
    let directory = tempfile::tempdir().unwrap();
    let parent = directory.path().to_str().unwrap();
    output_text(&run("cp".as_ref(), &["-R", "tests/operator/chart/cluster/parent/.", parent])).unwrap();
    output_text(&run(&tool("helm"), &["package", CHART, "--destination", &format!("{parent}/charts")]))
        .unwrap();
    helm(&["template", "shop", parent, "--no-hooks"], values).map(|text| objects(&text))
}

#[tag(go_tools)]
#[test]
fn each_alias_is_a_cluster_of_its_own() {
    let users = json!({"app": {"spec": {"access": [{"prefix": "/", "may": "Read"}]}}});
    let all = render(
        &json!({"lockStore": {"enabled": true, "spec": {"auth": {"mode": "Enabled"}}, "users": users}}),
    )
    .unwrap();
    let expected = [
        "ConfigMap/shop",
        "EtcdCluster/shop-etcd",
        "EtcdCluster/shop-lockstore",
        "EtcdUser/shop-etcd-app",
        "EtcdUser/shop-lockstore-app",
        "PersistentVolumeClaim/shop-etcd-backups",
    ];
    assert_eq!(names(&all), expected);
    assert_eq!(assert_valid(&all), 4);
}

#[tag(go_tools)]
#[test]
fn enabled_works_with_and_without_a_condition() {
    assert_eq!(names(&render(&json!({"etcd": {"enabled": false}})).unwrap()), [""; 0]);
}

#[tag(go_tools)]
#[test]
fn the_named_templates_follow_the_values() {
    let data = |values: Value| only(&render(&json!({"etcd": values})).unwrap(), "ConfigMap")["data"].clone();
    let defaults = json!({
        "name": "shop-etcd",
        "endpoint": "https://shop-etcd.prod.svc:2384",
        "scheme": "https",
        "hostPort": "shop-etcd.prod.svc:2384",
        "clientSecret": "shop-etcd-client",
        "userName": "shop-etcd-app",
        "userSecret": "shop-etcd-app-etcd",
    });
    assert_eq!(data(json!({})), defaults);
    let values = json!({
        "fullnameOverride": "kv",
        "spec": {"tls": {"client": {"mode": "Disabled"}}},
        "users": {"app": {"name": "patroni", "spec": {"secret": {"name": "dcs"}}}},
    });
    let changed = json!({
        "name": "kv",
        "endpoint": "http://kv.prod.svc:2379",
        "scheme": "http",
        "hostPort": "kv.prod.svc:2379",
        "clientSecret": "kv-client",
        "userName": "patroni",
        "userSecret": "dcs",
    });
    assert_eq!(data(values), changed);
}

#[tag(go_tools)]
#[test]
fn the_parent_cannot_refer_to_a_missing_user() {
    for user in [json!({"enabled": false}), Value::Null] {
        let error = render(&json!({"etcd": {"users": {"app": user}}})).unwrap_err();
        assert!(error.contains("the chart etcd has no enabled user \"app\""), "{user}: {error}");
    }
}
