//! The operator's rights are those that it uses: what it did in all tests before, by the API server's audit log.
//!
//! `QUORATE_AUDIT_LOG` is the path of that log.

#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    clippy::indexing_slicing,
    reason = "a panic is how a test says that it failed"
)]

use std::collections::BTreeSet;

use quorate::yaml;
use serde_json::Value;

/// The namespace of the operator.
const NAMESPACE: &str = "quorate-system";

/// API group, resource with its subresource, and verb.
type Right = (String, String, String);

/// What the manifest grants by all roles of a kind.
fn granted(kind: &str) -> BTreeSet<Right> {
    let manifest = include_str!("../../deploy/quorate.yaml");
    let texts = |list: &Value| -> Vec<String> {
        list.as_array().unwrap().iter().map(|one| one.as_str().unwrap().to_owned()).collect()
    };
    let mut all = BTreeSet::new();
    for document in yaml::documents(manifest) {
        let object: Value = yaml::from_str(&document).unwrap();
        if object["kind"] != kind {
            continue;
        }
        for rule in object["rules"].as_array().unwrap() {
            for group in texts(&rule["apiGroups"]) {
                for resource in texts(&rule["resources"]) {
                    all.extend(
                        texts(&rule["verbs"]).into_iter().map(|verb| (group.clone(), resource.clone(), verb)),
                    );
                }
            }
        }
    }
    assert!(!all.is_empty(), "the manifest has no {kind}");
    all
}

/// What one line of the log says was done, and in which namespace; nothing for requests that are not for resources.
fn used(event: &Value) -> Vec<(Right, String)> {
    let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
    let object = &event["objectRef"];
    if object["resource"].is_null() {
        return Vec::new();
    }
    let resource = match text(&object["subresource"]) {
        none if none.is_empty() => text(&object["resource"]),
        sub => format!("{}/{sub}", text(&object["resource"])),
    };
    let right = |verb: &str| (text(&object["apiGroup"]), resource.clone(), verb.to_owned());
    let mut verbs = vec![text(&event["verb"])];
    // An apply of what is not there yet is a patch that needs the right to create.
    if verbs[0] == "patch" && event["responseStatus"]["code"] == 201 {
        verbs.push("create".to_owned());
    }
    verbs.iter().map(|verb| (right(verb), text(&object["namespace"]))).collect()
}

/// The permissions that the operator has used, by the audit log.
struct Requests {
    own_namespace: BTreeSet<Right>,
    elsewhere: BTreeSet<Right>,
    refused: BTreeSet<Right>,
}

fn requests() -> Requests {
    let path =
        std::env::var_os("QUORATE_AUDIT_LOG").expect("set QUORATE_AUDIT_LOG to the API server's audit log");
    let log = std::fs::read_to_string(&path).unwrap();
    let (mut own, mut wide, mut refused) = (BTreeSet::new(), BTreeSet::new(), BTreeSet::new());
    for line in log.lines() {
        // The last line may be being written.
        let Ok(event) = serde_json::from_str::<Value>(line) else { continue };
        let allowed = event["annotations"]["authorization.k8s.io/decision"] == "allow";
        for (right, namespace) in used(&event) {
            match (allowed, namespace == NAMESPACE) {
                (false, _) => refused.insert(right),
                (true, true) => own.insert(right),
                (true, false) => wide.insert(right),
            };
        }
    }
    Requests { own_namespace: own, elsewhere: wide, refused }
}

#[test]
fn every_permission_that_is_used_is_granted() {
    let Requests { own_namespace, elsewhere, refused } = requests();
    assert!(refused.is_empty(), "the operator asked for what it may not do: {refused:#?}");
    assert!(!elsewhere.is_empty(), "the audit log has no request of the operator");
    // Events about the election go to its own namespace, with the cluster-wide permission.
    let role = granted("Role");
    let beyond: Vec<_> =
        own_namespace.difference(&role).filter(|(group, ..)| group != "events.k8s.io").collect();
    assert!(beyond.is_empty(), "in its own namespace: {beyond:#?}");
    let all = granted("ClusterRole");
    assert!(elsewhere.is_subset(&all), "not allowed by the manifest: {:#?}", elsewhere.difference(&all));
}

/// This holds only after every test in `tests/e2e` has run on the same cluster.
#[test]
fn every_permission_that_is_granted_is_used() {
    let Requests { own_namespace, elsewhere, .. } = requests();
    assert!(granted("Role").is_subset(&own_namespace), "used in its own namespace: {own_namespace:#?}");
    // OwnerReferencesPermissionEnforcement asks for these two where an owner waits for an object; no request shows it.
    let asked_about = |(_, resource, _): &&Right| {
        ["etcdclusters/finalizers", "etcdmembers/finalizers"].contains(&resource.as_str())
    };
    let all = granted("ClusterRole");
    let unused: Vec<_> = all.difference(&elsewhere).filter(|right| !asked_about(right)).collect();
    assert!(unused.is_empty(), "granted and never used in any test: {unused:#?}");
}
