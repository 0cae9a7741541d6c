//! An EtcdCluster with deeply nested JSON affects no other cluster.

use quorate_test::{
    etcd::wait_until,
    kubectl::Namespace,
    nested_json::{RAW_VALUE_KEY, raw_value_chain},
    tag,
};
use serde_json::json;

use crate::operator_faults::{operator::Operator, proxy::Proxy, script::Script};

/// Creates a paused cluster, which has no members.
fn create(namespace: &Namespace, name: &str, pod_spec: &str) {
    let manifest = format!(
        r#"{{"apiVersion": "quorate.dev/v1alpha1", "kind": "EtcdCluster", "metadata": {{"name": "{name}"}},
            "spec": {{"size": 3, "paused": true, "podTemplate": {{"spec": {pod_spec}}}}}}}"#
    );
    namespace.must(&["create", "--filename=-"], &manifest);
}

/// Waits until the cluster has a status, and returns the messages of its conditions.
fn messages(namespace: &Namespace, name: &str) -> String {
    let read =
        || namespace.must(&["get", "etcd", name, "--output=jsonpath={.status.conditions[*].message}"], "");
    wait_until(&format!("{name} has a status"), || !read().is_empty());
    read()
}

#[tag(gate, no_operator)]
#[test]
fn nested_json_in_a_list_or_an_event_stops_no_other_cluster() {
    let namespace = Namespace::create("quorate-nested");
    let deep = format!("{}1{}", r#"{"a": "#.repeat(200), "}".repeat(200));
    let chained = json!({ "a": { RAW_VALUE_KEY: raw_value_chain() } }).to_string();
    let create_all = |way: &str| {
        create(&namespace, &format!("{way}-deep"), &deep);
        create(&namespace, &format!("{way}-chained"), &chained);
        create(&namespace, &format!("{way}-valid"), "{}");
    };
    let assert_all_are_reported = |way: &str| {
        assert!(messages(&namespace, &format!("{way}-deep")).contains("nested more than 120 levels"));
        for name in ["chained", "valid"] {
            assert!(!messages(&namespace, &format!("{way}-{name}")).contains("nested"));
        }
    };

    create_all("listed");
    let proxy = Proxy::start();
    let mut operator = Operator::start(&proxy, &[namespace.name()], Script::default(), None);
    assert_all_are_reported("listed");

    create_all("watched");
    assert_all_are_reported("watched");
    assert_eq!(operator.exit_status(), None);
}
