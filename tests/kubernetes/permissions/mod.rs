//! Compares the operator's RBAC permissions with the requests that it has made, according to the API server's audit log.
//!
//! `QUORATE_AUDIT_LOG` is the path of that log.

mod unused;

use std::collections::BTreeSet;

use quorate_test::tag;
use quorate_util::yaml;
use serde_json::Value;

/// The namespace of the operator.
const NAMESPACE: &str = "quorate-system";

/// API group, resource with its subresource, and verb.
pub type Permission = (String, String, String);

/// Returns the permissions that the manifest's roles of this kind grant to the operator.
pub fn granted(kind: &str) -> BTreeSet<Permission> {
    let manifest = include_str!("../../../deploy/quorate.yaml");
    let texts = |list: &Value| -> Vec<String> {
        list.as_array()
            .unwrap()
            .iter()
            .map(|item| item.as_str().unwrap().to_owned())
            .collect()
    };
    let mut all = BTreeSet::new();
    for document in yaml::documents(manifest) {
        let object: Value = yaml::from_str(&document).unwrap();
        let is_for_users = ["quorate-view", "quorate-edit", "quorate-lease"]
            .iter()
            .any(|name| object["metadata"]["name"] == *name);
        if object["kind"] != kind || is_for_users {
            continue;
        }
        for rule in object["rules"].as_array().unwrap() {
            for group in texts(&rule["apiGroups"]) {
                for resource in texts(&rule["resources"]) {
                    all.extend(
                        texts(&rule["verbs"])
                            .into_iter()
                            .map(|verb| (group.clone(), resource.clone(), verb)),
                    );
                }
            }
        }
    }
    assert!(!all.is_empty(), "the manifest has no {kind}");
    all
}

/// Returns the permissions that an audit event used, each with its namespace. Non-resource requests use none.
fn used(event: &Value) -> Vec<(Permission, String)> {
    let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
    let object = &event["objectRef"];
    if object["resource"].is_null() {
        return Vec::new();
    }
    let resource = match text(&object["subresource"]) {
        none if none.is_empty() => text(&object["resource"]),
        sub => format!("{}/{sub}", text(&object["resource"])),
    };
    let permission = |verb: &str| (text(&object["apiGroup"]), resource.clone(), verb.to_owned());
    let mut verbs = vec![text(&event["verb"])];
    // A server-side apply that creates an object is logged as a patch, but also needs the create permission.
    if verbs[0] == "patch" && event["responseStatus"]["code"] == 201 {
        verbs.push("create".to_owned());
    }
    verbs
        .iter()
        .map(|verb| (permission(verb), text(&object["namespace"])))
        .collect()
}

/// The permissions that the operator has used, according to the audit log.
pub struct Requests {
    pub own_namespace: BTreeSet<Permission>,
    pub other_namespaces: BTreeSet<Permission>,
    pub refused: BTreeSet<Permission>,
}

pub fn requests() -> Requests {
    let path =
        std::env::var_os("QUORATE_AUDIT_LOG").expect("set QUORATE_AUDIT_LOG to the API server's audit log");
    let log = std::fs::read_to_string(&path).unwrap();
    let (mut own, mut wide, mut refused) = (BTreeSet::new(), BTreeSet::new(), BTreeSet::new());
    for line in log.lines() {
        // The last line may be incomplete.
        let Ok(event) = serde_json::from_str::<Value>(line) else {
            continue;
        };
        let allowed = event["annotations"]["authorization.k8s.io/decision"] == "allow";
        for (permission, namespace) in used(&event) {
            match (allowed, namespace == NAMESPACE) {
                (false, _) => refused.insert(permission),
                (true, true) => own.insert(permission),
                (true, false) => wide.insert(permission),
            };
        }
    }
    Requests { own_namespace: own, other_namespaces: wide, refused }
}

#[tag(audit_log)]
#[test]
fn every_permission_that_is_used_is_granted() {
    let Requests { own_namespace, other_namespaces: elsewhere, refused } = requests();
    assert!(refused.is_empty(), "the API server denied these requests of the operator: {refused:#?}");
    assert!(!elsewhere.is_empty(), "the audit log has no request from the operator");
    // Leader election Events are written to the operator's namespace with the cluster-wide permission.
    let role = granted("Role");
    let beyond: Vec<_> = own_namespace
        .difference(&role)
        .filter(|(group, ..)| group != "events.k8s.io")
        .collect();
    assert!(beyond.is_empty(), "used in the operator's namespace but not granted by its Role: {beyond:#?}");
    let all = granted("ClusterRole");
    assert!(elsewhere.is_subset(&all), "not allowed by the manifest: {:#?}", elsewhere.difference(&all));
}
