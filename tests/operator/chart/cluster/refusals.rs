//! Invalid values are rejected with a message that names them.

use serde_json::json;

use quorate_test::tag;

use super::{CHART, helm, render};

#[tag(go_tools)]
#[test]
fn invalid_values_are_rejected_by_name() {
    let access = json!([{"prefix": "/a/", "may": "Read"}]);
    let user = json!({"spec": {"access": access}});
    let named = json!({"name": "same", "spec": {"access": access}});
    let sharing = json!({"spec": {"access": access, "secret": {"name": "same"}}});
    let (long, volume) = ("a".repeat(60), json!({"enabled": true}));
    let refused = [
        // A value of Bitnami's chart.
        (json!({"replicaCount": 3}), "replicaCount"),
        // A null would otherwise delete the cluster.
        (json!({"enabled": null}), "enabled"),
        (json!({"enabled": "false"}), "enabled"),
        (json!({"spec": null}), "spec"),
        (json!({"fullnameOverride": "a\nb: c"}), "fullnameOverride"),
        (json!({"fullnameOverride": "a".repeat(41)}), "fullnameOverride"),
        (json!({"users": [user]}), "users"),
        (json!({"users": {"My App": user}}), "My App"),
        (json!({"users": {"app": {"access": access}}}), "access"),
        (json!({"users": {"app": {"name": "a: b", "spec": {"access": access}}}}), "name"),
        (json!({"users": {"app": {"spec": {"access": access, "cluster": "other"}}}}), "remove cluster"),
        (json!({"users": {long: user}}), "longer than 63 characters"),
        (json!({"users": {"a": named, "b": named}}), "users.a and users.b both have the name same"),
        (json!({"users": {"a": sharing, "b": sharing}}), "users.a and users.b both have the Secret same"),
        (json!({"users": {"app": user}}), "requires spec.auth.mode"),
        (json!({"backupVolume": volume}), "requires spec.backup.schedule"),
        (
            json!({"backupVolume": volume, "spec": {"backup": {"schedule": "@daily", "store": {"url": "s3://a"}}}}),
            "both name a backup store",
        ),
        (json!({"backupVolume": {"size": "10 GB"}}), "size"),
        (json!({"metrics": {"podMonitor": {"interval": "30s\na: b"}}}), "interval"),
        (json!({"commonLabels": {"a": 1}}), "commonLabels"),
    ];
    for (values, named) in refused {
        let error = render(&values).expect_err(named);
        assert!(error.contains(named), "{values}: {error}");
    }
}

#[tag(go_tools)]
#[test]
fn a_release_name_that_is_not_a_valid_cluster_name_needs_an_override() {
    for release in ["1st", "a.b", &"a".repeat(41)] {
        let error = helm(&["template", release, CHART], &json!({})).unwrap_err();
        assert!(error.contains("set fullnameOverride"), "{release}: {error}");
    }
    helm(&["template", "1st", CHART], &json!({"fullnameOverride": "first"})).unwrap();
}
