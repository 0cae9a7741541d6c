//! Sends the field `testOnly` through the manifest reader, the CRDs and the Kubernetes objects.
#![cfg(debug_assertions)]

use serde_json::{Value, json};

use super::*;
use crate::{EtcdCluster, crds, manifest};

/// Returns a manifest with more fields for the cluster's spec, a user's spec and the EtcdHosts document.
fn text(cluster: &str, user: &str, hosts: &str) -> String {
    let head = "apiVersion: quorate.dev/v1alpha1\nmetadata: {name: demo}";
    format!(
        "{head}\nkind: EtcdCluster\nspec: {{size: 3, {cluster}}}\n---\n\
         {head}\nkind: EtcdUser\nspec: {{cluster: demo, access: [{{prefix: /a, may: Read}}], {user}}}\n---\n\
         {head}\nkind: EtcdHosts\n{hosts}"
    )
}

#[test]
fn the_manifest_reader_returns_the_added_fields_of_every_document() {
    let hosts = "[{name: a, address: 10.0.0.1}, {name: b, address: 10.0.0.2, testOnly: host}]";
    for hosts in
        [format!("testOnly: all\nhosts: {hosts}"), format!("spec: {{testOnly: all, hosts: {hosts}}}")]
    {
        let cluster = "testOnly: top, storage: null, tls: {peer: {mode: Disabled, testOnly: nested}}";
        let (released, added) = manifest::read_extended(&text(cluster, "testOnly: user", &hosts)).unwrap();
        assert_eq!(json!(released.spec), json!({ "size": 3, "tls": { "peer": { "mode": "Disabled" } } }));
        let expected = json!({
            "spec": { "testOnly": "top", "tls": { "peer": { "testOnly": "nested" } } },
            "users": { "demo": { "testOnly": "user" } },
            "hostSettings": { "testOnly": "all" },
            "hosts": { "b": { "testOnly": "host" } },
        });
        assert_eq!(json!(added), expected);
    }
    let unset = text("tls: {peer: {}}", "", "hosts: [{name: a, address: 10.0.0.1}]");
    assert_eq!(json!(manifest::read_extended(&unset).unwrap().1), json!({}));
}

#[test]
fn a_field_that_neither_struct_has_is_unknown_and_an_added_field_is_checked() {
    for (text, expected) in [
        (text("testOnly: a, tls: {peer: {testOnli: a}}", "", ""), "spec.tls.peer.testOnli is not a field"),
        (text("tls: {testOnli: a}", "", ""), "testOnly"),
        (text("testOnly: a, auth: {testOnly: a}", "", ""), "spec.auth.testOnly is not a field"),
        (
            text("tls: {peer: {testOnly: [a]}}", "", ""),
            "line 4, column 40: spec.tls.peer.testOnly: expected a",
        ),
        (text("testOnly: invalid", "", ""), "line 4, column 27: spec.testOnly: "),
        (text("", "testOnly: a, typo: 1", ""), "unknown field spec.typo"),
        (
            text("", "", "testOnly: a\nhosts: [{name: a, address: 10.0.0.1, typo: 1}]"),
            "hosts.0.typo: unknown",
        ),
    ] {
        let error = manifest::read_extended(&text).unwrap_err().to_string();
        assert!(error.contains(expected), "{error}");
    }
}

#[test]
fn the_crds_have_both_the_added_and_the_released_fields() {
    let property = |crd: &Value, path: &str| {
        let path: String = path.split('.').map(|name| format!("/properties/{name}")).collect();
        crd.pointer(&format!("/spec/versions/0/schema/openAPIV3Schema{path}")).cloned()
    };
    let all = crds::all_crds().unwrap().map(|crd| json!(crd));
    let string = Some(json!({ "type": "string", "nullable": true }));
    let [backup, cluster, member, user] = &all;
    for crd in &all {
        assert_eq!(property(crd, "spec.testOnly"), string);
    }
    for crd in [backup, member, user] {
        assert_eq!(property(crd, "status.testOnly"), string);
    }
    assert!(
        property(cluster, "status.decision.rule").is_some() && property(cluster, "status.leader").is_some()
    );
    assert_eq!(property(cluster, "spec.bootstrap.from.testOnly"), string);
    assert!(property(cluster, "spec.bootstrap.from.at").is_some());
    assert_eq!(property(member, "spec.storage.testOnly"), None, "the copy accepts any field");
}

#[test]
fn an_object_keeps_its_added_fields_and_omits_those_that_are_unset() {
    let mut document = json!({
        "apiVersion": "quorate.dev/v1alpha1", "kind": "EtcdCluster", "metadata": { "name": "demo" },
        "spec": { "size": 3, "tls": { "peer": { "mode": "Disabled" } } },
    });
    let parse = |document: &Value| Extended::<EtcdCluster, Cluster>::deserialize(document).unwrap();
    let plain = parse(&document);
    assert_eq!(serde_json::to_string(&plain).unwrap(), serde_json::to_string(&plain.released).unwrap());
    document["spec"]["tls"]["peer"]["testOnly"] = json!("nested");
    document["spec"]["storage"] = json!({ "testOnly": "alone" });
    assert_eq!(json!(parse(&document)), document);
}
